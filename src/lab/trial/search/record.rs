//! Record of one run of a program. Times are Unix microseconds.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::program_link::is_successful;
use crate::search::kubernetes::record::KubernetesRecord;
use crate::search::kubernetes::resource::Resource;
use crate::suite::{FirstFailure, ResultsError, TestFailure, TestId, TestResult};
use kvraft_chaos::client::{ClientFault, ClientFaultKind, ClientFaultSpec};
use kvraft_control::call_record::{CallRecord, unix_micros};
use kvraft_text::units::short_duration;

const MAX_LINES: usize = 5_000;
const MAX_WHOLE_OUTPUT_BYTES: usize = 64 << 20;

/// Time in which the record learns of a change, or of a line of output.
const NOTICE_MICROS: u64 = 100_000;

#[derive(Clone, Default)]
pub struct RunRecord {
    pub began_micros: u64,
    pub lasted: Duration,
    /// `None` if the program was stopped at the time limit.
    pub exit_code: Option<i32>,
    /// Results that the runner has written. `None` if the exit code is the only result.
    pub results: Option<Result<Vec<TestResult>, ResultsError>>,
    pub first_failure: FirstFailure,
    /// True if a hook could hold the test, and its own process is the program under test.
    pub is_hooked: bool,
    /// True if the search has stopped the run before its end.
    pub is_cut: bool,
    /// True if the command has passed, and the exit code is that of the final check.
    pub has_reached_final_check: bool,
    pub services: Vec<String>,
    /// Other clients that have a process to themselves, which a fault can pause.
    pub with_own_process: BTreeSet<String>,
    /// Named clients that have connected, or else those that have used the API server.
    pub clients: Vec<String>,
    /// Calls in the order of their end.
    pub calls: Vec<CallRecord>,
    /// Changes by any client, in the order of their revisions.
    pub changes: Vec<Change>,
    /// Changes after the command's end. They count only for the end state.
    pub late_changes: Vec<Change>,
    /// True if some changes are missing.
    pub lacks_changes: bool,
    /// Last lines of both output streams.
    pub output: VecDeque<OutputLine>,
    pub dropped_lines: u64,
    /// All lines of the command, until its results have been read.
    pub whole_output: String,
    /// Exits of services that no fault of their processes has caused.
    pub service_exits: Vec<ServiceExit>,
    /// Steps, ends of faults, and elections.
    pub events: Vec<(u64, String)>,
    pub faults: Vec<FaultRecord>,
    /// Descriptions of what the record lacks.
    pub omissions: Vec<String>,
    /// Set if the program has used an API server. The calls are then the requests to it, and the
    /// changes lack its housekeeping.
    pub kubernetes: Option<KubernetesRecord>,
}

#[derive(Clone)]
pub struct OutputLine {
    pub micros: u64,
    /// `None` for the command and the final check.
    pub service: Option<String>,
    pub text: String,
}

impl fmt::Display for OutputLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.service {
            Some(service) => write!(f, "[{service}] {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

#[derive(Clone)]
pub struct ServiceExit {
    pub service: String,
    pub code: i32,
    pub micros: u64,
}

impl fmt::Display for ServiceExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "service {} exited with code {}", self.service, self.code)
    }
}

#[derive(Clone, Default)]
pub struct Change {
    pub micros: u64,
    pub revision: i64,
    pub key: String,
    pub value_hash: u64,
    pub lease: i64,
    pub is_create: bool,
    pub is_delete: bool,
}

impl Change {
    /// Describes the change of an object, as in "the deletion of default/web".
    pub(crate) fn describe(&self, resource: &Resource) -> String {
        let what = match self {
            Change { is_create: true, .. } => "the creation",
            Change { is_delete: true, .. } => "the deletion",
            _ => "an update",
        };
        format!("{what} of {}", resource.object_of(&self.key))
    }
}

#[derive(Clone, Default, Serialize)]
pub struct FaultRecord {
    pub what: String,
    pub fired: bool,
    /// Start and end, if the fault began.
    #[serde(skip)]
    pub span: Option<(u64, u64)>,
    /// `None` for a fault of nodes or of a service.
    #[serde(skip)]
    pub of_client: Option<ClientFaultSpec>,
    #[serde(skip)]
    pub is_of_service: bool,
}

impl FaultRecord {
    pub(crate) fn of_client(fault: &ClientFault) -> FaultRecord {
        let ended = fault.ended_millis.map_or_else(unix_micros, |millis| millis * 1000);
        FaultRecord {
            what: fault.to_string(),
            fired: fault.fired > 0,
            span: Some((fault.since_millis * 1000, ended)),
            of_client: Some(fault.spec.clone()),
            is_of_service: false,
        }
    }

    pub(crate) fn is(&self, kind: ClientFaultKind) -> bool {
        self.of_client.as_ref().is_some_and(|spec| spec.kind == kind)
    }

    pub(crate) fn is_half_open(&self) -> bool {
        self.is(ClientFaultKind::HalfOpen)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Passed,
    Failed,
    Hung,
    NeverConnected,
    /// The program succeeded, but a fault missed it.
    NotFired,
}

impl Outcome {
    pub fn is_failure(self) -> bool {
        matches!(self, Outcome::Failed | Outcome::Hung)
    }
}

impl RunRecord {
    pub fn outcome(&self) -> Outcome {
        match self.exit_code {
            None => Outcome::Hung,
            _ if !self.has_passed() => Outcome::Failed,
            _ if self.clients.is_empty() => Outcome::NeverConnected,
            _ if self.faults.iter().any(|fault| !fault.fired) => Outcome::NotFired,
            _ => Outcome::Passed,
        }
    }

    /// Returns true if the exit code and the runner's results agree that nothing has failed.
    pub fn has_passed(&self) -> bool {
        self.exit_code == Some(0)
            && self.results_error().is_none()
            && self.failed_tests().next().is_none()
    }

    pub fn results_error(&self) -> Option<&ResultsError> {
        self.results.as_ref()?.as_ref().err()
    }

    pub fn failed_tests(&self) -> impl Iterator<Item = (&TestId, &TestFailure)> {
        let results = self.results.iter().flatten().flatten();
        results.filter_map(|result| Some((&result.id, result.failure.as_ref()?)))
    }

    pub fn has_fired(&self) -> bool {
        self.faults.iter().any(|fault| fault.fired)
    }

    /// Returns the last line that a service has written before it exited.
    pub fn last_line_before(&self, exit: &ServiceExit) -> Option<&str> {
        let own = self.output.iter().filter(|it| it.service.as_ref() == Some(&exit.service));
        let mut earlier = own.filter(|line| line.micros < exit.micros + NOTICE_MICROS);
        earlier.rfind(|line| !line.text.is_empty()).map(|line| line.text.as_str())
    }

    /// Separates what the services did after the command had ended and the faults were healed. It
    /// cannot have caused the command's result, and would hide that a service had fallen behind.
    pub(crate) fn cut_at_the_end(&mut self) {
        let end = self.ended_micros();
        let late_calls = self.calls.extract_if(.., |call| call.began_micros > end);
        // The change that a later call makes may arrive just as soon as one from before the end.
        let noticed = late_calls.map(|call| call.began_micros).fold(end + NOTICE_MICROS, u64::min);
        let last_seen = self.calls.iter().map(|call| call.revision).max().unwrap_or_default();
        let is_in_time = |change: &Change| change.revision <= last_seen || change.micros < noticed;
        self.late_changes = self.changes.split_off(self.changes.partition_point(is_in_time));
    }

    /// Returns the run as if the command had exited at its first failure, if the runner has said
    /// when that was.
    pub(crate) fn until_first_failure(&self) -> Option<RunRecord> {
        let micros = self.first_failure.micros.filter(|_| !self.has_reached_final_check)?;
        let mut run = RunRecord { lasted: self.offset(micros), exit_code: Some(1), ..self.clone() };
        // The relay may learn only later that a client has stopped waiting for a call.
        run.calls.retain(|it| it.ended_micros <= micros || !is_successful(it));
        run.cut_at_the_end();
        Some(run)
    }

    /// Returns the duration of the run without the time for which its failed test was held.
    pub fn own_time(&self) -> Duration {
        self.first_failure.micros.map_or(self.lasted, |micros| self.offset(micros))
    }

    pub fn ending(&self) -> Ending {
        Ending { outcome: self.outcome(), exit_code: self.exit_code, lasted: self.own_time() }
    }

    pub fn add_line(&mut self, service: Option<String>, text: String) {
        if service.is_none() && self.whole_output.len() < MAX_WHOLE_OUTPUT_BYTES {
            self.whole_output.extend([&text, "\n"]);
        }
        self.output.push_back(OutputLine { micros: unix_micros(), service, text });
        if self.output.len() > MAX_LINES {
            self.output.pop_front();
            self.dropped_lines += 1;
        }
    }

    pub(crate) fn note_dropped_lines(&mut self) {
        if self.dropped_lines > 0 {
            self.omissions.push(format!("the first {} lines of output", self.dropped_lines));
        }
    }

    /// Returns the last `count` lines of a service, or else of the command.
    pub fn last_lines(&self, service: Option<&str>, count: usize) -> Vec<String> {
        let lines = self.output.iter().filter(|line| line.service.as_deref() == service);
        let mut last: Vec<_> = lines.rev().take(count).map(ToString::to_string).collect();
        last.reverse();
        last
    }

    pub fn ended_micros(&self) -> u64 {
        self.began_micros + self.lasted.as_micros() as u64
    }

    /// Returns the time at which a fault first affected the program.
    pub fn first_hit(&self) -> Option<u64> {
        let hit = |fault: &FaultRecord| {
            let (began, _) = fault.span.filter(|_| fault.fired)?;
            // A fault with a count waits for its call.
            let counted = fault.of_client.as_ref().filter(|spec| spec.count.is_some());
            let mut calls = self.calls.iter().filter(|call| call.fault.is_some());
            let call = counted.and_then(|spec| calls.find(|call| call.client == spec.client));
            Some(call.map_or(began, |call| call.began_micros))
        };
        self.faults.iter().filter_map(hit).min()
    }

    /// Returns the time from which no fault has kept a client from working.
    pub fn undisturbed_since(&self) -> u64 {
        // A new connection gets past a half-open one.
        let blocking = self.faults.iter().filter(|fault| !fault.is_half_open());
        blocking.filter_map(|fault| Some(fault.span?.1)).max().unwrap_or_default()
    }

    /// Returns the time from the program's start until `micros`.
    pub fn offset(&self, micros: u64) -> Duration {
        Duration::from_micros(micros.saturating_sub(self.began_micros))
    }
}

/// Returns the calls in the relay's recording. Its last line may be incomplete.
pub(crate) fn parse_calls(lines: &[u8]) -> impl Iterator<Item = CallRecord> {
    lines.split(|byte| *byte == b'\n').flat_map(serde_json::from_slice)
}

/// End of a run, without the rest of its record.
#[derive(Clone, Copy, Debug)]
pub struct Ending {
    pub outcome: Outcome,
    pub exit_code: Option<i32>,
    pub lasted: Duration,
}

/// Describes the outcome, to complete "the command …".
impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = short_duration(self.lasted);
        let code = self.exit_code.unwrap_or_default();
        match self.outcome {
            Outcome::Passed => write!(f, "passed in {time}"),
            Outcome::Failed if code == 0 => write!(f, "failed after {time}, despite exit code 0"),
            Outcome::Failed => write!(f, "failed with exit code {code} after {time}"),
            Outcome::Hung => write!(f, "hung, and was stopped after {time}"),
            Outcome::NeverConnected => write!(f, "ended after {time} and never connected"),
            Outcome::NotFired => write!(f, "ended after {time}, but a fault never fired"),
        }
    }
}

/// Returns a passed run with one call each second. A call has a client or `store`, a method, a key,
/// a revision and a lease. A `!` after the method marks a lost response.
#[cfg(test)]
pub(crate) fn sample(calls: &str) -> RunRecord {
    use kvraft_chaos::client::Method;

    let mut run = RunRecord { exit_code: Some(0), ..RunRecord::default() };
    for line in calls.split(';') {
        run.lasted += Duration::from_secs(1);
        let micros = run.ended_micros();
        let words: Vec<_> = line.split_whitespace().collect();
        let number = |at: usize| words.get(at).map_or(0, |it| it.parse::<i64>().unwrap());
        let method = Method::named(words[1].trim_end_matches('!'));
        let key = words[2].to_owned();
        let revision = number(3);
        let lease = number(4);
        let is_delete = words[1].contains("Delete");
        let is_write = is_delete || matches!(method, Method::Put | Method::Txn);
        if is_write {
            let value_hash = revision.unsigned_abs();
            let key = key.clone();
            let last = run.changes.iter().rfind(|change| change.key == key);
            let is_create = !is_delete && last.is_none_or(|change| change.is_delete);
            let change = Change { micros, revision, key, value_hash, lease, is_create, is_delete };
            run.changes.push(change);
        }
        if words[0] == "store" {
            continue;
        }
        let client = words[0].to_owned();
        if !run.clients.contains(&client) {
            run.clients.push(client.clone());
        }
        let is_lost = words[1].ends_with('!');
        run.calls.push(CallRecord {
            node: 1,
            ttl: (method == Method::LeaseGrant).into(),
            fault: is_lost.then_some(kvraft_chaos::FaultId(1)),
            is_applied: is_write,
            is_deletion: is_delete || method == Method::LeaseRevoke || words[1] == "delete",
            keys: Vec::from_iter((key != "-").then_some(key)),
            began_micros: micros,
            ended_micros: micros,
            client,
            is_lost,
            method,
            is_write,
            revision,
            lease,
            ..CallRecord::default()
        });
    }
    run.lasted += Duration::from_millis(100);
    run
}
