//! Exits of nodes that no fault explains.
//!
//! The supervisor restarts a node that has panicked, and the other nodes hide the gap. The history
//! is then valid, although the store has a bug.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::check::{TrialCheck, Unmet};
use kvraft_chaos::{Fault, FaultId, FaultSpec};
use kvraft_control::{ClusterStatus, Event, EventKind, MembershipIntent};
use kvraft_process::spawn::last_lines_of;
use kvraft_types::NodeId;

/// Milliseconds after a fault in which a node may still exit because of it.
const AFTERMATH_MILLIS: u64 = 3_000;
const SHOWN_LINES: usize = 3;
const TAIL_BYTES: u64 = 8 << 10;

#[derive(Debug)]
struct Exit {
    node: NodeId,
    event: Event,
    last_lines: String,
}

#[derive(Debug, Default)]
pub(crate) struct NodeExits {
    exits: Vec<Exit>,
    /// Every fault, with the Unix time of its end.
    faults: BTreeMap<FaultId, (Fault, u64)>,
    /// Nodes that the supervisor has killed, and not started again yet.
    killed: BTreeSet<NodeId>,
    /// Log of each member, with its length at the last poll. The next process appends to it.
    logs: BTreeMap<NodeId, (PathBuf, u64)>,
}

impl NodeExits {
    pub fn record_active_faults(&mut self, faults: &[Fault]) {
        for fault in faults {
            self.faults.entry(fault.id).or_insert_with(|| (fault.clone(), u64::MAX));
        }
    }

    pub fn record_event(&mut self, event: &Event) {
        match (&event.kind, event.node, &event.fault) {
            (EventKind::FaultEnded, _, Some(fault)) => {
                self.faults.insert(fault.id, (Fault::clone(fault), event.time_millis));
            }
            (EventKind::NodeKilled, Some(node), _) => {
                self.killed.insert(node);
            }
            (EventKind::NodeStarted, Some(node), _) => {
                self.killed.remove(&node);
            }
            (EventKind::NodeExited, Some(node), _) if !self.killed.contains(&node) => {
                let last_lines = self.last_lines(node).unwrap_or_default();
                self.exits.push(Exit { node, event: event.clone(), last_lines });
            }
            _ => {}
        }
    }

    /// Must follow the events of the same poll.
    pub fn record_members(&mut self, status: &ClusterStatus) {
        let members = status.nodes.iter().filter(|it| it.standing == MembershipIntent::Member);
        let length = |log: &PathBuf| log.metadata().map_or(0, |it| it.len());
        self.logs = members.map(|it| (it.node, (it.log.clone(), length(&it.log)))).collect();
    }

    fn last_lines(&self, node: NodeId) -> Option<String> {
        let (path, length) = self.logs.get(&node)?;
        let start = length.saturating_sub(TAIL_BYTES);
        let mut tail = vec![0; (length - start) as usize];
        File::open(path).ok()?.read_exact_at(&mut tail, start).ok()?;
        Some(last_lines_of(&tail, SHOWN_LINES))
    }

    fn is_explained(&self, Exit { node, event, .. }: &Exit) -> bool {
        let explains = |(fault, ended): &(Fault, u64)| {
            let period = fault.since_millis..=ended.saturating_add(AFTERMATH_MILLIS);
            period.contains(&event.time_millis) && may_end_process(fault, *node)
        };
        // A member of etcd exits when it is removed.
        !self.logs.contains_key(node) || self.faults.values().any(explains)
    }

    pub fn check(&self, began_unix_millis: u64) -> TrialCheck {
        let mut unexplained = self.exits.iter().filter(|exit| !self.is_explained(exit));
        let Some(Exit { node, event, last_lines }) = unexplained.next() else {
            return TrialCheck::new("no crash", Ok("no node exited without a fault".to_owned()));
        };
        let seconds = event.time_millis.saturating_sub(began_unix_millis) as f64 / 1e3;
        let mut why = format!(
            "node {node} exited at {seconds:.1} s, and no fault explains that: {}",
            event.detail
        );
        if !last_lines.is_empty() {
            why += &format!(
                "\nbefore that, {} ended with:\n{last_lines}",
                self.logs[node].0.display()
            );
        }
        if let more @ 1.. = unexplained.count() {
            why += &format!("\nfurther exits without a fault: {more}");
        }
        TrialCheck::new("no crash", Err(Unmet::Broken(why)))
    }
}

/// A node rightly exits if it has no memory, or cannot trust its disk.
fn may_end_process(fault: &Fault, node: NodeId) -> bool {
    let FaultSpec::Node { fault: of_node, .. } = &fault.wish else { return false };
    let effects = of_node.effects();
    let has_bad_disk = effects.disk.is_some_and(|disk| {
        disk.full || disk.sync_error || disk.read_errors > 0.0 || disk.write_errors > 0.0
    });
    fault.nodes.contains(&node)
        && (has_bad_disk || effects.memory_bytes.is_some() || effects.corruption.is_some())
}
