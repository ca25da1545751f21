//! Exits of nodes that no fault explains.
//!
//! The supervisor restarts a node that has panicked, and the other nodes hide the gap. The history
//! is then valid, although the store has a bug. A signal from a user is a fault like any other.
//!
//! A node may exit if it is killed or removed, or has a fault of its memory or its disk. A kill by
//! the kernel for lack of memory is a crash. After the supervisor was replaced, nobody knows the
//! exit status, so an exit without a message leaves the check unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use super::check::{TrialCheck, Unmet};
use super::disturbances::{Disturbances, TimedFault};
use kvraft_chaos::{Fault, FaultSpec};
use kvraft_control::{Cause, ClusterStatus, Event, EventKind, MembershipIntent};
use kvraft_host::process::spawn::last_lines_of;
use kvraft_types::NodeId;

/// Name of the check that no node has exited without a fault.
pub const NO_CRASH: &str = "no crash";

/// Nanoseconds after a fault in which a node may still exit because of it.
const AFTERMATH: u64 = 3_000_000_000;
const SHOWN_LINES: usize = 3;
const TAIL_BYTES: u64 = 8 << 10;

#[derive(Debug)]
struct Exit {
    node: NodeId,
    event: Event,
    last_lines: String,
}

impl Exit {
    /// False if a user may just as well have killed the node.
    fn is_crash(&self) -> bool {
        self.event.cause != Cause::Unobserved
    }
}

#[derive(Debug, Default)]
pub(crate) struct NodeExits {
    exits: Vec<Exit>,
    /// Number of processes that the kernel had killed for lack of memory before the trial.
    earlier_oom_kills: Option<i64>,
    /// Nodes that the supervisor has killed, and not started again yet.
    killed: BTreeSet<NodeId>,
    /// Log of each member, with its length at the last poll. The next process appends to it.
    logs: BTreeMap<NodeId, (PathBuf, u64)>,
}

impl NodeExits {
    pub fn from_now() -> NodeExits {
        NodeExits { earlier_oom_kills: oom_kills(), ..NodeExits::default() }
    }

    pub fn record_event(&mut self, event: &Event) {
        match (&event.kind, event.node) {
            (EventKind::NodeKilled, Some(node)) => {
                self.killed.insert(node);
            }
            (EventKind::NodeStarted, Some(node)) => {
                self.killed.remove(&node);
            }
            (EventKind::NodeExited, _)
                if event.cause == Cause::Signal && oom_kills() == self.earlier_oom_kills => {}
            (EventKind::NodeExited, Some(node)) if !self.killed.contains(&node) => {
                let last_lines = self.last_lines(node).unwrap_or_default();
                self.exits.push(Exit { node, event: event.clone(), last_lines });
            }
            _ => {}
        }
    }

    /// Must follow the events of the same poll.
    pub fn record_members(&mut self, status: &ClusterStatus) {
        let members = status.nodes.iter().filter(|it| it.intent == MembershipIntent::Member);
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

    fn is_explained(&self, Exit { node, event, .. }: &Exit, seen: &Disturbances) -> bool {
        let time = seen.trial_time(event.time_millis);
        let explains = |TimedFault { fault, period }: &TimedFault| {
            (period.start..=period.end.saturating_add(AFTERMATH)).contains(&time)
                && may_end_process(fault, *node)
        };
        // A member of etcd exits when it is removed.
        !self.logs.contains_key(node) || seen.faults.values().any(explains)
    }

    fn unexplained(&self, seen: &Disturbances) -> impl Iterator<Item = &Exit> {
        self.exits.iter().filter(|exit| !self.is_explained(exit, seen))
    }

    /// Returns the time of the first exit that no fault explains.
    pub fn first_crash(&self, seen: &Disturbances) -> Option<u64> {
        let first = self.unexplained(seen).find(|exit| exit.is_crash())?;
        Some(seen.trial_time(first.event.time_millis))
    }

    pub fn check(&self, seen: &Disturbances) -> TrialCheck {
        let mut unexplained = self.unexplained(seen).filter(|exit| exit.is_crash());
        let Some(Exit { node, event, last_lines }) = unexplained.next() else {
            let outcome = match self.unexplained(seen).next() {
                None => Ok("no node exited without a fault".to_owned()),
                Some(Exit { node, .. }) => Err(Unmet::Unseen(format!(
                    "node {node} exited, and the supervisor that had adopted it cannot tell why"
                ))),
            };
            return TrialCheck::new(NO_CRASH, outcome);
        };
        let seconds = seen.trial_time(event.time_millis) as f64 / 1e9;
        let mut why = format!(
            "node {node} exited at {seconds:.1} s, and no fault explains that:\n{}",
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
        TrialCheck::new(NO_CRASH, Err(Unmet::Broken(why)))
    }
}

fn oom_kills() -> Option<i64> {
    procfs::vmstat().ok()?.get("oom_kill").copied()
}

/// A node rightly exits if it has no memory, or cannot trust its disk.
fn may_end_process(fault: &Fault, node: NodeId) -> bool {
    let FaultSpec::Node { fault: of_node, .. } = &fault.spec else { return false };
    let effects = of_node.effects();
    let has_bad_disk = effects.disk.is_some_and(|disk| {
        disk.full || disk.sync_error || disk.read_errors > 0.0 || disk.write_errors > 0.0
    });
    fault.nodes.contains(&node)
        && (has_bad_disk || effects.memory_bytes.is_some() || effects.corruption.is_some())
}
