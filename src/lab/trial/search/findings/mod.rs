//! Patterns in a run that need no assertion of the program.
//!
//! A *suspicious* finding is one that a correct program should not show, so it is reported even if
//! the command passes. The others are usual effects of a fault, such as a lost lease. They only
//! help to explain a failure.

mod controllers;
mod end_objects;
mod end_state;
mod kind;
mod leases;
mod tokens;
mod watches;
mod writes;

#[cfg(test)]
mod tests;

use serde::Serialize;

use crate::search::record::{FaultRecord, RunRecord};
pub use end_state::EndState;
pub use kind::FindingKind;
use kvraft_control::call_record::{CallRecord, range_contains};
pub use leases::lost_keys;

/// Maximum number of findings of each pattern.
const MAX_FINDINGS: usize = 10;

/// Maximum number of lost responses and of watched ranges that are examined, because each
/// takes a pass over all calls.
const MAX_EXAMINED: usize = 200;

/// Microseconds without a fault in which a client should have recovered.
const RECOVERY_MICROS: u64 = 5_000_000;

/// The same after a connection has become half-open, which only a keepalive can notice.
const KEEPALIVE_MICROS: u64 = 10_000_000;

#[derive(Clone, Serialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub text: String,
    pub suspicious: bool,
    /// Unix time.
    #[serde(skip)]
    pub micros: u64,
}

/// Returns the findings in the order of their times. `reference` is a run without faults.
pub fn find(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let mut all = Vec::new();
    if run.kubernetes.is_some() {
        all.extend(controllers::find(run, reference));
    } else {
        all.extend(writes::repetitions(run, reference));
        all.extend(leases::losses(run, reference));
        all.extend(leases::overwritten_keys(run));
        all.extend(tokens::never_renewed(run));
        all.extend(watches::gaps(run));
        all.extend(watches::never_resumed(run, reference));
    }
    all.sort_by_key(|finding| finding.micros);
    all
}

/// Returns the finding that best explains a failure.
pub fn cause(findings: &[Finding]) -> Option<&Finding> {
    // A lost lease, or a failed renewal, explains less than what followed it.
    let position = |it: &&Finding| {
        let is_two_leaders = it.kind == FindingKind::TwoHolders;
        (!it.suspicious, !it.suspicious && !is_two_leaders, it.kind == FindingKind::LeaseLost)
    };
    findings.iter().min_by_key(position)
}

/// Client, start and end of a range.
type ClientRange<'r> = (&'r str, &'r str, &'r str);

fn range_of(call: &CallRecord) -> ClientRange<'_> {
    (&call.client, call.keys.first().map_or("", String::as_str), &call.range_end)
}

fn contains((_, start, end): ClientRange<'_>, key: &str) -> bool {
    range_contains(start.as_bytes(), end.as_bytes(), key.as_bytes())
}

/// Returns true if the run went on for long enough after `micros` and after its faults.
fn had_time_to_recover(run: &RunRecord, micros: u64) -> bool {
    let is_half_open = run.faults.iter().any(FaultRecord::is_half_open);
    let allowed = if is_half_open { KEEPALIVE_MICROS } else { RECOVERY_MICROS };
    micros.max(run.undisturbed_since()).saturating_add(allowed) <= run.ended_micros()
}
