//! The part of a trial that could have broken a guarantee.
//!
//! Thousands of reads at a healthy leader say nothing about stale reads, and a power cut after
//! which nothing had been written says nothing about durability. This module compares the faults
//! with the history, to count the requests that met a fault, and to find faults without an effect.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;

use super::disturbances::{ActionKind, Disturbances, TimedFault};
use super::evidence;
use super::injected_fault::InjectedFault;
use kvraft_chaos::catalog::Stop;
use kvraft_chaos::{Fault, FaultKind};
use kvraft_checker::evidence::stores_value;
use kvraft_checker::history::{Call, History, Operation};
use kvraft_checker::judge::Property;
use kvraft_checker::store::Counts;
use kvraft_types::NodeId;

/// Something that a run has not tested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Untested {
    pub name: String,
    pub why: String,
}

/// What a run has put to the test, and what it has missed.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    pub exposure: Exposure,
    /// Kinds of fault that never took effect, or that the run left out.
    pub missed_faults: Vec<Untested>,
    /// Nodes that the final checks had to leave out.
    pub omitted_nodes: Option<Untested>,
    /// Final check that a user's faults kept from finishing.
    pub hindered_check: Option<Untested>,
    /// True if the final checks found no second replica to compare the first with.
    pub has_one_replica: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Exposure {
    /// Reads that were sent to a node while it was cut off from an acknowledged write.
    pub cut_off_reads: u64,
    /// Kills of a majority that discarded unsynced data, after writes had been acknowledged.
    pub power_cuts: u64,
    /// Evidence of each property that arrived while a fault was active.
    pub during_faults: BTreeMap<&'static str, u64>,
}

impl Exposure {
    pub(crate) fn of(history: &History, seen: &Disturbances, nodes: &[NodeId]) -> Exposure {
        let faults = seen.faults.values().map(|it| it.period.clone());
        let disturbed = merged(faults.chain(seen.actions.iter().map(|it| it.period.clone())));
        let is_disturbed = |it: &Operation| contains(&disturbed, it.ended.and_then(|at| at.time));
        let messages = Counts::when(history, |time| contains(&disturbed, Some(time)));
        let count = |property| evidence::count_where(property, history, messages, is_disturbed).0;
        let is_power_cut = |it: &&TimedFault| is_power_cut(it, history, seen, nodes.len());
        Exposure {
            cut_off_reads: nodes.iter().map(|it| cut_off_reads(*it, history, seen, nodes)).sum(),
            power_cuts: seen.faults.values().filter(is_power_cut).count() as u64,
            during_faults: Property::ALL.into_iter().map(|it| (it.name(), count(it))).collect(),
        }
    }
}

fn cut_off_reads(node: NodeId, history: &History, seen: &Disturbances, all: &[NodeId]) -> u64 {
    let cuts = seen.faults.values().filter(|it| cuts_off(&it.fault, node, all));
    let pauses = seen.actions.iter().filter(|it| it.node == node && it.kind == ActionKind::Pause);
    let periods = cuts.map(|it| &it.period).chain(pauses.map(|it| &it.period));
    let outdated = merged(periods.filter_map(|it| Some(first_write(history, it)?..it.end)));
    let is_its_read = |it: &&Operation| it.call == Call::Read && it.node == Some(node.0);
    let reads = history.operations.iter().filter(is_its_read);
    reads.filter(|read| contains(&outdated, read.called.time)).count() as u64
}

/// True if the fault keeps a node from hearing a majority.
fn cuts_off(fault: &Fault, node: NodeId, all: &[NodeId]) -> bool {
    let unheard = fault.cut_links().filter(|(from, to)| *to == node && all.contains(from)).count();
    2 * unheard >= all.len()
}

fn is_power_cut(kill: &TimedFault, history: &History, seen: &Disturbances, nodes: usize) -> bool {
    let time = kill.period.start;
    let has_write_to_lose = |node: &&NodeId| {
        let mut active = seen.faults.values().filter(|it| it.period.contains(&time));
        active.any(|TimedFault { fault, period }| {
            fault.effects_on(**node).disk.is_some_and(|disk| disk.lose_unsynced || disk.torn)
                && first_write(history, &(period.start..time)).is_some()
        })
    };
    let is_killed = |node: &&NodeId| kill.fault.effects_on(**node).stop == Some(Stop::Kill);
    2 * kill.fault.nodes.iter().filter(is_killed).filter(has_write_to_lose).count() > nodes
}

/// Returns the first acknowledgement of a write that lies wholly within the period.
fn first_write(history: &History, period: &Range<u64>) -> Option<u64> {
    let index = |time| history.operations.partition_point(|it| it.called.time < Some(time));
    let called = history.operations.get(index(period.start)..index(period.end))?;
    let writes = called.iter().filter(|it| stores_value(&it.call) && it.outcome.is_ok());
    writes.filter_map(|it| it.ended?.time).min().filter(|time| *time < period.end)
}

/// Corrects the ends of faults that a user has healed, and discounts faults without an effect.
pub(crate) fn review(injected: &mut [InjectedFault], seen: &Disturbances) {
    for record in injected {
        if let Some(fault) = record.id.and_then(|id| seen.faults.get(&id)) {
            record.ended = record.ended.min(fault.period.end).max(record.begun);
            record.refused = why_without_effect(fault, seen).map(str::to_owned);
        }
    }
}

fn why_without_effect(
    TimedFault { fault, period }: &TimedFault,
    seen: &Disturbances,
) -> Option<&'static str> {
    let exits =
        || seen.actions.iter().filter(|it| matches!(it.kind, ActionKind::Kill | ActionKind::Stop));
    let throughout =
        exits().filter(|it| it.period.start < period.start && period.end <= it.period.end);
    let down = BTreeSet::from_iter(throughout.map(|it| it.node));
    let has_no_target = fault.nodes.is_subset(&down)
        && fault.links.iter().all(|(from, to)| down.contains(from) || down.contains(to));
    // A fault that keeps a node down may be the reason why it did not return.
    if has_no_target && !down.is_empty() && fault.taken_away().is_empty() {
        return Some("no effect, because its nodes were down");
    }
    let needs_kill =
        matches!(fault.spec.kinds()[..], [FaultKind::DiskForget | FaultKind::DiskTear]);
    let has_kill =
        exits().any(|it| fault.nodes.contains(&it.node) && period.contains(&it.period.start));
    (needs_kill && !has_kill).then_some("no effect, because no node was killed meanwhile")
}

/// Returns the kinds of fault that were `requested`, but never took effect.
pub(crate) fn missed_faults(
    requested: &BTreeMap<&'static str, usize>,
    injected: &[InjectedFault],
    nodes: usize,
) -> Vec<Untested> {
    let mut missed = Vec::new();
    for (name, min_nodes) in requested {
        let mut attempts =
            injected.iter().filter(|it| it.kind == *name && !it.prepares_power_cut());
        if attempts.clone().any(|it| it.refused.is_none()) {
            continue;
        }
        let why = match attempts.next_back().and_then(|it| it.refused.clone()) {
            Some(why) => why,
            None if nodes < *min_nodes => format!("needs {min_nodes} nodes"),
            None => "needs a longer run".to_owned(),
        };
        missed.push(Untested { name: (*name).to_owned(), why });
    }
    missed.sort_by(|one, other| one.why.cmp(&other.why));
    missed
}

/// Returns the same times as periods that ascend and do not overlap.
pub(crate) fn merged(periods: impl Iterator<Item = Range<u64>>) -> Vec<Range<u64>> {
    let mut periods = Vec::from_iter(periods);
    periods.sort_by_key(|it| it.start);
    let mut merged: Vec<Range<u64>> = Vec::new();
    for period in periods {
        match merged.last_mut() {
            Some(last) if period.start <= last.end => last.end = last.end.max(period.end),
            _ => merged.push(period),
        }
    }
    merged
}

fn contains(merged: &[Range<u64>], time: Option<u64>) -> bool {
    let Some(time) = time else { return false };
    merged.get(merged.partition_point(|it| it.end <= time)).is_some_and(|it| it.start <= time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disturbances::TimedAction;
    use kvraft_chaos::{ClusterView, FaultId, FaultSpec, Injection, NodeFault, NodeSelector};
    use kvraft_config::DiskFaultPolicy;
    use kvraft_core_api::FaultModel;

    const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
    const FIRST: NodeSelector = NodeSelector::Node(NodeId(1));

    fn disturbances(faults: Vec<(FaultSpec, Range<u64>)>) -> Disturbances {
        let view = ClusterView { all: NODES.into(), ..ClusterView::default() };
        let mut seen = Disturbances::default();
        for (id, (spec, period)) in (1..).map(FaultId).zip(faults) {
            let by = String::new();
            let injection = Injection::new(spec, by);
            let fault = injection.start(id, &view, FaultModel::Crash, 0).unwrap();
            seen.faults.insert(id, TimedFault { fault, period });
        }
        seen
    }

    /// Each operation has a function, a node and a time.
    fn exposure(operations: &[(&str, u64, u64)], seen: &Disturbances) -> Exposure {
        let lines = operations.iter().flat_map(|(f, node, time)| {
            let rest = format!(r#""f":"{f}","key":"k","value":"a","node":{node},"time":{time}"#);
            ["invoke", "ok"].map(|it| format!(r#"{{"process":1,"type":"{it}",{rest}}}"#))
        });
        Exposure::of(&History::parse(&Vec::from_iter(lines).join("\n")).unwrap(), seen, &NODES)
    }

    fn forget() -> FaultSpec {
        let policy = DiskFaultPolicy { lose_unsynced: true, ..DiskFaultPolicy::default() };
        FaultSpec::Node { nodes: vec![NodeSelector::All], fault: NodeFault::Disk(policy) }
    }

    #[test]
    fn a_read_counts_only_at_a_node_that_has_missed_a_write() {
        let seen = disturbances(vec![(FaultSpec::Isolate { nodes: vec![FIRST] }, 10..20)]);
        let operations =
            [("read", 1, 11), ("write", 2, 12), ("read", 1, 13), ("read", 2, 14), ("read", 1, 21)];
        let exposure = exposure(&operations, &seen);
        assert_eq!((exposure.cut_off_reads, exposure.during_faults["linearizability"]), (1, 3));
    }

    #[test]
    fn a_power_cut_counts_only_if_a_majority_had_a_write_to_lose() {
        let power_cuts = |killed, written| {
            let kill = FaultSpec::Node { nodes: vec![killed], fault: NodeFault::Kill };
            let seen = disturbances(vec![(forget(), 10..30), (kill, 20..30)]);
            exposure(&[("write", 1, written)], &seen).power_cuts
        };
        assert_eq!(power_cuts(NodeSelector::All, 15), 1);
        assert_eq!(power_cuts(NodeSelector::All, 5), 0);
        assert_eq!(power_cuts(FIRST, 15), 0);
    }

    #[test]
    fn a_fault_needs_a_running_node_and_a_forgetful_disk_needs_a_kill() {
        let has_effect = |fault, down| {
            let mut seen = disturbances(vec![(fault, 10..20)]);
            seen.actions.push(TimedAction { kind: ActionKind::Kill, node: NODES[0], period: down });
            why_without_effect(&seen.faults[&FaultId(1)], &seen).is_none()
        };
        let isolate = || FaultSpec::Isolate { nodes: vec![FIRST] };
        assert!(has_effect(isolate(), 5..15) && !has_effect(isolate(), 5..25));
        assert!(has_effect(forget(), 15..25) && !has_effect(forget(), 21..25));
    }
}
