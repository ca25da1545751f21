//! Clients that went on with a token that had ended.

use super::{Finding, FindingKind, MAX_FINDINGS, had_time_to_recover};
use crate::program_link::is_successful;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_etcd_client::{AuthError, Reason};

/// Microseconds after a refusal by which a client's calls that were under way have ended too.
const IN_FLIGHT_MICROS: u64 = 1_000_000;

pub fn never_renewed(run: &RunRecord) -> Vec<Finding> {
    run.clients.iter().filter_map(|client| finding(run, client)).take(MAX_FINDINGS).collect()
}

fn finding(run: &RunRecord, client: &str) -> Option<Finding> {
    let calls = run.calls.iter().rev().filter(|call| call.client == client);
    let since_recovery = calls.take_while(|call| !shows_recovery(call));
    let refused = Vec::from_iter(since_recovery.filter(|call| is_refused_for_token(call)));
    let last = refused.first()?;
    let first = refused.last()?;
    let calls = match refused.len() {
        1 => format!("its {} call was", first.method),
        count => format!("{count} of its calls were"),
    };
    let text = format!(
        "{client} never logged in again after its token had ended, and {calls} refused: {}",
        last.error.as_deref().unwrap_or_default()
    );
    // The token ended at a fault, so this finding precedes those that follow from it.
    let starts = run.faults.iter().filter_map(|fault| Some(fault.span?.0));
    let micros = starts.filter(|start| *start <= first.ended_micros).max();
    let micros = micros.unwrap_or(first.ended_micros);
    let is_repeated = last.began_micros >= first.ended_micros + IN_FLIGHT_MICROS;
    // The refusal of a call that was under way may arrive after the new login.
    let has_logged_in = run.calls.iter().any(|call| {
        call.client == client && call.method == Method::Authenticate && call.began_micros > micros
    });
    let is_stuck = !has_logged_in && had_time_to_recover(run, first.ended_micros);
    Some(Finding {
        kind: FindingKind::TokenNeverRenewed,
        text,
        // A client that stops at the refusal may leave the login to its caller.
        suspicious: is_repeated || is_stuck,
        micros,
    })
}

/// True for an attempt to log in, and for a call that only a valid token gets through. The client
/// may have logged in past the relay.
fn shows_recovery(call: &CallRecord) -> bool {
    let needs_token = !call.keys.is_empty() && call.method != Method::WatchEvents;
    call.method == Method::Authenticate || (needs_token && is_successful(call))
}

fn is_refused_for_token(call: &CallRecord) -> bool {
    match call.error.as_deref().and_then(Reason::of_text) {
        Some(Reason::Auth(AuthError::InvalidToken)) => true,
        // An older etcd refuses a watch in these words, so only the fault points to the token.
        Some(Reason::Auth(AuthError::PermissionDenied)) => call.fault.is_some(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::findings::{cause, find};
    use crate::search::record::{FaultRecord, sample};
    use kvraft_chaos::FaultId;

    const INVALID: &str = "etcdserver: invalid auth token";
    const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

    /// Returns a run in which the calls with the revision 0 have failed with `error`.
    fn run(calls: &str, error: &str) -> RunRecord {
        let mut run = sample(calls);
        for call in run.calls.iter_mut().filter(|call| call.revision == 0) {
            call.error = Some(error.to_owned());
        }
        run
    }

    /// Returns for each finding whether it is suspicious.
    fn found(run: &RunRecord) -> Vec<bool> {
        never_renewed(run).iter().map(|finding| finding.suspicious).collect()
    }

    #[test]
    fn a_refused_client_must_log_in_again() {
        let after = |rest| {
            found(&run(&format!("a Authenticate - 1; a Range k 0; a Range k 0{rest}"), INVALID))
        };
        for rest in ["", "; a Status - 1", "; b Authenticate - 1"] {
            assert_eq!(after(rest), [true], "{rest}");
        }
        for rest in ["; a Authenticate - 1", "; a Authenticate - 0", "; a Range k 1"] {
            assert!(after(rest).is_empty(), "{rest}");
        }
        assert_eq!(after("; a Authenticate - 1; a Range k 0"), [false]);
    }

    #[test]
    fn a_single_refusal_is_suspicious_if_the_run_goes_on_without_a_login() {
        let idle = "; b Range - 1".repeat(6);
        for (calls, expected) in [("a Watch k 0", true), ("a Authenticate - 1; a Watch k 0", false)]
        {
            let mut run = run(&format!("{calls}{idle}"), INVALID);
            run.faults.push(FaultRecord { span: Some((1, 1)), ..Default::default() });
            assert_eq!(found(&run), [expected], "{calls}");
        }
    }

    #[test]
    fn a_denied_permission_counts_only_if_a_fault_has_ended_the_token() {
        let mut denied = run("a Watch k 0; a Watch k 0", DENIED);
        assert!(found(&denied).is_empty());
        denied.calls.iter_mut().for_each(|call| call.fault = Some(FaultId(1)));
        assert_eq!(found(&denied), [true]);
    }

    #[test]
    fn the_token_explains_a_watch_that_never_resumed() {
        let calls = format!("a Watch k 1; store Put k 2{}", "; a Watch k 0".repeat(7));
        let mut stuck = run(&calls, INVALID);
        stuck.faults.push(FaultRecord { span: Some((1_500_000, 1_500_000)), ..Default::default() });
        let findings = find(&stuck, &sample("a Watch k 1; store Put k 2; a WatchEvents k 2"));
        let kinds = Vec::from_iter(findings.iter().map(|finding| finding.kind));
        assert_eq!(kinds, [FindingKind::TokenNeverRenewed, FindingKind::WatchNeverResumed]);
        assert_eq!(cause(&findings).unwrap().kind, FindingKind::TokenNeverRenewed);
    }
}
