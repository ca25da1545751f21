//! Calls of the command that the faults of a run have made fail.

use std::time::Duration;

use crate::program_link::is_successful;
use crate::search::kubernetes::request::has_server_failed;
use crate::search::record::{FaultRecord, RunRecord};
use kvraft_chaos::client::{ClientFaultKind as Kind, Method};
use kvraft_control::call_record::CallRecord;

/// Time that a program needs to clean up and exit.
pub const EXIT_TIME: Duration = Duration::from_secs(2);

/// Time after which a call without an answer fails with etcd's timeout.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Time by which a fault of nodes can precede its record, which begins when the supervisor has
/// confirmed it.
pub const NODE_FAULT_MICROS: u64 = 1_000_000;

pub struct FailedCall<'r> {
    pub call: &'r CallRecord,
    /// Time in the run by which the client has seen the error.
    pub noticed: Duration,
    /// True if a new token, lease, connection or node would have avoided further errors.
    pub has_remedy: bool,
}

/// Returns the calls of the command's clients.
pub fn own_calls(run: &RunRecord) -> impl Iterator<Item = &CallRecord> + Clone {
    let own = run.calls.iter().filter(|call| !run.services.contains(&call.client));
    own.filter(|call| call.method != Method::WatchEvents)
}

pub fn failed_calls(run: &RunRecord) -> impl Iterator<Item = FailedCall<'_>> {
    own_calls(run).filter_map(|call| FailedCall::of(run, call))
}

/// Returns the faults that have met the command.
pub fn own_faults(run: &RunRecord) -> impl Iterator<Item = &FaultRecord> {
    let fired = run.faults.iter().filter(|fault| fault.fired && !fault.is_of_service);
    fired.filter(|it| it.of_client.as_ref().is_none_or(|spec| !run.services.contains(&spec.client)))
}

/// Returns true if a fault acts on nodes or whole connections, and so marks no single call.
pub fn is_outage(fault: &FaultRecord) -> bool {
    let kind = fault.of_client.as_ref().map(|spec| spec.kind);
    matches!(kind, None | Some(Kind::Cut | Kind::Reset | Kind::Refuse | Kind::RestartServer))
        || is_slow_link(fault)
}

pub fn is_slow_link(fault: &FaultRecord) -> bool {
    let kind = fault.of_client.as_ref().map(|spec| spec.kind);
    matches!(kind, Some(Kind::Delay { .. } | Kind::Rate { .. }))
}

impl<'r> FailedCall<'r> {
    /// Returns `None` if the call has succeeded, or no fault explains its error.
    pub fn of(run: &RunRecord, call: &'r CallRecord) -> Option<FailedCall<'r>> {
        // An API server answers 404 and 409 all the time, whatever the faults.
        let is_answered = call.status.is_some() && !call.is_lost && !has_server_failed(call);
        if is_successful(call) || is_answered {
            return None;
        }
        let fault = own_faults(run).filter(|fault| explains(fault, call)).last()?;
        let spec = fault.of_client.as_ref();
        let noticed = match spec.map(|spec| spec.kind) {
            Some(Kind::Cut) if call.is_lost => run.offset(fault.span?.1),
            Some(
                Kind::LoseRequest { reset: false }
                | Kind::LoseResponse { reset: false }
                | Kind::HalfOpen,
            ) => run.offset(call.ended_micros) + REQUEST_TIMEOUT,
            _ => run.offset(call.ended_micros),
        };
        let has_remedy = spec.is_some_and(|it| {
            matches!(it.kind, Kind::ExpireToken | Kind::ExpireLeases | Kind::RevokeLeases)
                || it.kind == Kind::HalfOpen
                || !it.nodes.is_empty()
        });
        Some(FailedCall { call, noticed, has_remedy })
    }
}

fn explains(fault: &FaultRecord, call: &CallRecord) -> bool {
    let Some((began, ended)) = fault.span else { return false };
    let is_during = call.ended_micros + NODE_FAULT_MICROS >= began && call.began_micros <= ended;
    let Some(spec) = &fault.of_client else { return is_during };
    let needs_lease = call.lease != 0 && matches!(call.method, Method::Put | Method::Txn);
    let is_affected = match spec.kind {
        // The fault is one of the API server's own calls.
        _ if spec.client != call.client => call.is_to_api_server() && has_server_failed(call),
        Kind::ExpireLeases | Kind::RevokeLeases => needs_lease,
        _ => call.fault.is_some() || (is_outage(fault) && is_during),
    };
    is_affected && call.ended_micros >= began
}
