//! Errors that the faults of a run have caused for the command, and the names of those errors.
//!
//! A node's error has a known text. A broken or silent connection has none, so each client reports
//! it with the word of its operating system, of gRPC or of HTTP. Names are compared without case
//! and separators, so that `DEADLINE_EXCEEDED` and `DeadlineExceeded` are the same.

use std::time::Duration;

use crate::kubernetes::request::has_server_failed;
use crate::record::{FaultRecord, RunRecord};
use kvraft_chaos::client::ClientFaultKind as Kind;
use kvraft_control::call_record::CallRecord;

/// Time that a program needs to clean up and exit.
pub const EXIT_TIME: Duration = Duration::from_secs(2);

/// Time after which a call without an answer fails with etcd's timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

const BROKEN_CONNECTION: [&str; 17] = [
    "brokenpipe",
    "cannotconnect",
    "connectionaborted",
    "connectionclosed",
    "connectionerror",
    "connectionfailed",
    "connectionrefused",
    "connectionreset",
    "disconnected",
    "econnrefused",
    "econnreset",
    "emptyreply",
    "failedtoconnect",
    "sockethangup",
    "transportisclosing",
    "unavailable",
    "unexpectedeof",
];

const NO_ANSWER: [&str; 8] = [
    "connectiontimeout",
    "deadlineexceeded",
    "noquorum",
    "outcomeunknown",
    "readtimeout",
    "timedout",
    "timeouterror",
    "timeoutexception",
];

const COMPACTION: &str = "compacted";

/// Names of the errors at which the command can have ended.
#[derive(Default)]
pub struct InjectedErrors {
    words: Vec<&'static str>,
    /// Texts that a node or the relay has sent. No test's source quotes them by chance.
    texts: Vec<String>,
}

impl InjectedErrors {
    /// `usual` is the command's time without faults. All of that may still follow an error, in
    /// further tests or in a teardown. A program that runs for longer has outlived the error.
    pub fn of(run: &RunRecord, usual: Duration) -> InjectedErrors {
        let has_ended_within =
            |time: Duration, since: u64| run.lasted <= run.offset(since) + time + EXIT_TIME;
        let mut errors = InjectedErrors::default();
        for fault in run.faults.iter().filter(|fault| hits_the_command(run, fault)) {
            let Some((began, ended)) = fault.span else { continue };
            let effects = Effects::of(fault);
            if !has_ended_within(usual + effects.latest_error, ended) {
                continue;
            }
            if effects.fails_calls {
                errors.words.extend(BROKEN_CONNECTION);
            }
            if effects.silences_calls || (effects.delays && has_ended_within(Duration::ZERO, ended))
            {
                errors.words.extend(NO_ANSWER);
            }
            if fault.of_client.as_ref().is_some_and(|spec| spec.kind == Kind::CompactWatch) {
                errors.words.push(COMPACTION);
            }
            let later = own_calls(run).filter(|call| call.ended_micros >= began);
            let refused = later.filter(|call| !repeats_a_lost_write(run, call));
            // An API server answers 404 and 409 all the time, whatever the faults.
            let refused =
                refused.filter(|call| !call.is_to_api_server() || has_server_failed(call));
            let texts = refused.filter_map(|call| call.error.as_deref());
            errors.texts.extend(texts.map(|text| squashed(text.trim_start_matches("etcdserver:"))));
        }
        errors.texts.retain(|text| !text.is_empty());
        errors.texts.sort();
        errors.texts.dedup();
        errors
    }

    pub fn are_named_in(&self, text: &str) -> bool {
        let squashed = squashed(text);
        self.words.iter().any(|word| squashed.contains(word)) || self.are_quoted_in(text)
    }

    /// Returns true if `text` contains what a node or the relay has sent.
    pub fn are_quoted_in(&self, text: &str) -> bool {
        let squashed = squashed(text);
        self.texts.iter().any(|sent| squashed.contains(sent))
    }
}

/// Effects of a fault that a correct client passes on to its caller.
#[derive(Default)]
struct Effects {
    /// Calls fail, or their connection breaks.
    fails_calls: bool,
    /// Calls get no answer.
    silences_calls: bool,
    /// A client may wait for as long as the fault lasts.
    delays: bool,
    /// Time from the end of the fault until its last error.
    latest_error: Duration,
}

impl Effects {
    fn of(fault: &FaultRecord) -> Effects {
        let failing = Effects { fails_calls: true, ..Effects::default() };
        let Some(spec) = &fault.of_client else {
            return Effects { silences_calls: true, ..failing };
        };
        match spec.kind {
            Kind::Cut | Kind::Delay { .. } | Kind::Rate { .. } => {
                Effects { silences_calls: true, ..failing }
            }
            Kind::LoseRequest { reset: false }
            | Kind::LoseResponse { reset: false }
            | Kind::HoldWrite { .. } => {
                Effects { silences_calls: true, latest_error: REQUEST_TIMEOUT, ..failing }
            }
            Kind::Reset | Kind::Refuse | Kind::RestartServer => Effects { delays: true, ..failing },
            Kind::StallWatch
            | Kind::LagWatch { .. }
            | Kind::DelayWatch { .. }
            | Kind::CompactWatch
            | Kind::ExpireLeases => Effects { delays: true, ..Effects::default() },
            Kind::RevokeLeases => Effects::default(),
            _ => failing,
        }
    }
}

fn hits_the_command(run: &RunRecord, fault: &FaultRecord) -> bool {
    let is_of_other = fault.of_client.as_ref().is_some_and(|it| run.services.contains(&it.client));
    fault.fired && !fault.is_of_service && !is_of_other
}

/// Returns the calls of the command's clients.
pub fn own_calls(run: &RunRecord) -> impl Iterator<Item = &CallRecord> + Clone {
    run.calls.iter().filter(|call| !run.services.contains(&call.client))
}

/// An error such as "already exists" for such a call comes from the retry, and not from the fault.
fn repeats_a_lost_write(run: &RunRecord, call: &CallRecord) -> bool {
    let mut lost = run.calls.iter().filter(|it| it.is_lost && it.began_micros < call.began_micros);
    call.error.is_some()
        && call.fault.is_none()
        && lost.any(|it| it.fingerprint == call.fingerprint)
}

fn squashed(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}
