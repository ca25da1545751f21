//! Prediction of whether injected delays make an election take longer than the nodes can wait.

use std::time::Duration;

use super::leadership::Leadership;
use super::refusal::Danger;
use kvraft_chaos::Fault;
use kvraft_core_api::roster::{Absence, Member, Roster};
use kvraft_types::NodeId;

/// Returns a warning if `fault` takes an election beyond the limit of the timeouts.
pub(crate) fn check(leadership: &Leadership, fault: &Fault) -> Option<Danger> {
    let model = leadership.cluster.config().fault_model();
    // The timeouts of a Byzantine cluster have no limit.
    if !model.capabilities().stable_leader {
        return None;
    }
    let roster = leadership.status().roster().after_return(Absence::is_passing);
    let limit = latency_limit(leadership);
    let state = leadership.cluster.state();
    let mut faults: Vec<&Fault> = state.chaos.active().collect();
    let before = election_latency(&faults, &roster)?;
    faults.push(fault);
    let after = election_latency(&faults, &roster)?;
    (after > before && after > limit).then_some(Danger::SlowElections { latency: after, limit })
}

/// Returns the longest latency of an election that the nodes can wait for.
fn latency_limit(leadership: &Leadership) -> Duration {
    let adaptive = leadership.nodes.election_timeouts().into_iter().map(|it| it.max_latency_millis);
    let fixed = leadership.cluster.config().node_settings(NodeId(0)).election_timeout_max_millis;
    Duration::from_millis(adaptive.max().unwrap_or(fixed))
}

/// Returns the time that the fastest candidate needs for the votes of a quorum, or `None` if it
/// needs no other node or has no quorum.
fn election_latency(faults: &[&Fault], roster: &Roster) -> Option<Duration> {
    let voters = || roster.members().iter().filter(|member| member.counts());
    let of_candidate = |candidate: &Member| {
        let vote = |voter: &Member| {
            let round_trip = delay(faults, candidate.node, voter.node)
                + delay(faults, voter.node, candidate.node);
            (voter != candidate).then(|| round_trip + disk_delay(faults, voter.node))
        };
        let is_enough = |time: &Option<Duration>| {
            roster.is_quorum(|voter| voter.counts() && vote(voter) <= *time)
        };
        let last_vote = voters().map(vote).filter(is_enough).min()??;
        Some(disk_delay(faults, candidate.node) + last_vote)
    };
    voters().filter_map(of_candidate).min()
}

fn delay(faults: &[&Fault], from: NodeId, to: NodeId) -> Duration {
    let on_link = faults.iter().filter(|fault| fault.links.contains(&(from, to)));
    on_link.map(|fault| fault.policy.delay).sum()
}

fn disk_delay(faults: &[&Fault], node: NodeId) -> Duration {
    let millis = faults.iter().filter_map(|fault| Some(fault.effects_on(node).disk?.delay_millis));
    Duration::from_millis(millis.max().unwrap_or_default())
}
