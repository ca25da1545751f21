//! The steps of which [sequences](super::sequences) consist.

use std::ops::Range;
use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_chaos::scenario::action::{Healed, StepAction};
use kvraft_chaos::scenario::trigger::{Condition, Moment};
use kvraft_chaos::scenario::{AdminAction, Step};
use kvraft_chaos::{FaultSpec, LinkSelector, Links, NodeFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;
use kvraft_types::{NodeId, Random};

/// Time for which a burst or a compaction waits. A leader that is cut off never answers.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(250);

/// Injects a fault, if `--faults` has this name.
pub(super) fn inject(name: &str, spec: FaultSpec) -> Step {
    Step { name: Some(name.to_owned()), ..Step::next(StepAction::Fault(spec)) }
}

/// Waits for several acknowledgements, because a single write may be older than the last step.
pub(super) fn await_writes() -> Step {
    Step::awaiting(Condition::Writes(4), None)
}

pub(super) fn await_moment(moment: Moment) -> Step {
    Step::awaiting(Condition::Moment(moment), None)
}

pub(super) fn wait(time: Duration) -> Step {
    Step::next(StepAction::Nothing).after(time)
}

pub(super) fn snapshot(timeout: Duration) -> Step {
    request(AdminAction::DiscardLogs, timeout)
}

pub(super) fn burst(node: NodeId) -> Step {
    request(AdminAction::Burst(node), REQUEST_TIMEOUT)
}

pub(super) fn compact(node: NodeId) -> Step {
    request(AdminAction::Compact { node, keep: 0 }, REQUEST_TIMEOUT)
}

fn request(action: AdminAction, timeout: Duration) -> Step {
    Step { lasts: Some(timeout), is_awaited: true, ..Step::next(StepAction::Resolved(action)) }
}

pub(super) fn heal(name: &str) -> Step {
    Step::next(StepAction::Heal(Healed::Named(name.to_owned())))
}

pub(super) fn heal_earlier() -> Step {
    Step::next(StepAction::Heal(Healed::Earlier))
}

pub(super) fn forgetful_disks(delay_millis: Range<u64>, random: &mut Random) -> Step {
    forgetful_disks_of(vec![NodeSelector::All], delay_millis, random)
}

pub(super) fn forgetful_disks_of(
    nodes: Vec<NodeSelector>,
    delay_millis: Range<u64>,
    random: &mut Random,
) -> Step {
    let fault = NodeFault::Disk(DiskFaultPolicy {
        lose_unsynced: true,
        torn: random.chance(0.5),
        delay_millis: between(delay_millis, random),
        ..DiskFaultPolicy::default()
    });
    inject("power-cut", FaultSpec::Node { nodes, fault })
}

pub(super) fn cut_power(nodes: &[NodeId]) -> Step {
    inject("power-cut", on(nodes, NodeFault::Kill))
}

pub(super) fn partition(side: &[NodeId]) -> Step {
    inject("partition", FaultSpec::Partition { groups: vec![select(side)] })
}

pub(super) fn isolate_last_leader() -> Step {
    inject("isolate", FaultSpec::Isolate { nodes: vec![NodeSelector::Leader] })
}

pub(super) fn links_from(node: NodeId, to: NodeSelector, policy: Policy) -> FaultSpec {
    let from = NodeSelector::Node(node);
    FaultSpec::Link { links: Links::These(vec![LinkSelector { from, to, both: false }]), policy }
}

pub(super) fn on(nodes: &[NodeId], fault: NodeFault) -> FaultSpec {
    FaultSpec::Node { nodes: select(nodes), fault }
}

pub(super) fn select(nodes: &[NodeId]) -> Vec<NodeSelector> {
    let mut selectors = Vec::from_iter(nodes.iter().copied().map(NodeSelector::Node));
    selectors.sort();
    selectors
}

pub(super) fn between(range: Range<u64>, random: &mut Random) -> u64 {
    range.start + random.below(range.end - range.start)
}
