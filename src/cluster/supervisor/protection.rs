//! Prediction of whether a fault or an operator's request costs the cluster its quorum.

use super::leadership::Leadership;
use super::refusal::{Danger, Refusal};
use kvraft_chaos::Fault;
use kvraft_core_api::roster::{Absence, Change, Roster};

/// Returns a warning if `changes` cost the quorum. A protected cluster refuses them without `yes`.
pub fn check(
    leadership: &Leadership,
    changes: &[Change],
    yes: bool,
) -> Result<Option<Danger>, Refusal> {
    let status = leadership.status();
    let now = status.roster().after(status.active_faults.iter().flat_map(Fault::losses));
    // A node that is about to count again is no reason for a warning, but nothing may rely on it.
    let settled = now.after_return(Absence::is_passing);
    let loses_quorum =
        |roster: &Roster| roster.has_quorum() && !roster.survives(changes.iter().copied());
    let danger = Danger::QuorumLoss(status.fault_model());
    let refuses = leadership.cluster.config().protected && !yes;
    if refuses && (loses_quorum(&now) || loses_quorum(&settled)) {
        return Err(Refusal::Protected(danger));
    }
    Ok(loses_quorum(&settled).then_some(danger))
}
