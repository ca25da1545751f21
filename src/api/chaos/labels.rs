//! Short names for kinds of fault, used as labels of metrics.
//!
//! They are the words of `kvctl chaos` and of scenarios: `disk full` becomes `disk-full`.

use super::link::Policy;
use super::{Fault, FaultSpec, NodeFault};
use kvraft_storage::DiskFaultPolicy;

/// Kinds of link faults. One fault may have several of them.
pub const LINK_KINDS: [&str; 12] = [
    "partition",
    "isolate",
    "one-way",
    "rings",
    "bridge",
    "cut",
    "stall",
    "loss",
    "dup",
    "rate",
    "delay",
    "reorder",
];

/// Kinds of node faults.
pub const NODE_KINDS: [&str; 15] = [
    "pause",
    "kill",
    "terminate",
    "crash-loop",
    "slow-cpu",
    "memory",
    "clock",
    "disk-slow",
    "disk-full",
    "disk-read-errors",
    "disk-write-errors",
    "disk-sync-error",
    "disk-forget",
    "disk-tear",
    "corrupt",
];

/// Kind of a node fault that makes the node lie.
pub const LIAR: &str = "liar";

/// Kind of a hidden fault, as in a drill.
pub const HIDDEN: &str = "hidden";

impl Fault {
    /// Returns the kinds of the fault.
    pub fn kinds(&self) -> Vec<&'static str> {
        kinds_of(&self.wish)
    }

    /// Returns the affected nodes by id, and the affected links as `FROM:TO`.
    pub fn targets(&self) -> Vec<String> {
        let links = self.links.iter().map(|(from, to)| format!("{from}:{to}"));
        self.nodes.iter().map(ToString::to_string).chain(links).collect()
    }
}

/// Returns the [kinds](crate::Fault::kinds) of a fault that has not begun.
pub fn kinds_of(fault: &FaultSpec) -> Vec<&'static str> {
    match fault {
        FaultSpec::Partition { .. } => vec!["partition"],
        FaultSpec::Isolate { .. } => vec!["isolate"],
        FaultSpec::OneWay { .. } => vec!["one-way"],
        FaultSpec::Rings => vec!["rings"],
        FaultSpec::Bridge { .. } => vec!["bridge"],
        FaultSpec::Link { policy, .. } => link_labels(policy),
        FaultSpec::Node { fault, .. } => node_labels(fault),
        FaultSpec::Hidden => vec![HIDDEN],
    }
}

fn enabled_labels(kinds: &[(&'static str, bool)]) -> Vec<&'static str> {
    kinds.iter().filter(|(_, is)| *is).map(|(kind, _)| *kind).collect()
}

fn link_labels(policy: &Policy) -> Vec<&'static str> {
    enabled_labels(&[
        ("cut", policy.cut),
        ("stall", policy.stall),
        ("loss", policy.loss > 0.0),
        ("dup", policy.duplicate > 0.0),
        ("rate", policy.rate.is_some()),
        ("delay", !policy.delay.is_zero() || !policy.jitter.is_zero()),
        ("reorder", policy.reorder > 0.0),
    ])
}

fn node_labels(fault: &NodeFault) -> Vec<&'static str> {
    match fault {
        NodeFault::Pause => vec!["pause"],
        NodeFault::Kill => vec!["kill"],
        NodeFault::Terminate => vec!["terminate"],
        NodeFault::CrashLoop { .. } => vec!["crash-loop"],
        NodeFault::SlowCpu { .. } => vec!["slow-cpu"],
        NodeFault::Memory { .. } => vec!["memory"],
        NodeFault::Clock(_) => vec!["clock"],
        NodeFault::Disk(disk) => disk_labels(disk),
        NodeFault::Corrupt { .. } => vec!["corrupt"],
        NodeFault::Liar { .. } => vec![LIAR],
    }
}

fn disk_labels(disk: &DiskFaultPolicy) -> Vec<&'static str> {
    enabled_labels(&[
        ("disk-slow", disk.delay_millis > 0 || disk.jitter_millis > 0),
        ("disk-full", disk.full),
        ("disk-read-errors", disk.read_errors > 0.0),
        ("disk-write-errors", disk.write_errors > 0.0),
        ("disk-sync-error", disk.sync_error),
        ("disk-forget", disk.lose_unsynced && !disk.torn),
        ("disk-tear", disk.torn),
    ])
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn every_fault_label_is_listed() {
        let policy = Policy {
            cut: true,
            stall: true,
            loss: 0.1,
            duplicate: 0.1,
            rate: Some(1),
            delay: Duration::from_millis(1),
            reorder: 0.1,
            ..Policy::default()
        };
        assert_eq!(link_labels(&policy), LINK_KINDS[5..]);
        let disk = DiskFaultPolicy {
            delay_millis: 1,
            full: true,
            read_errors: 0.1,
            write_errors: 0.1,
            sync_error: true,
            lose_unsynced: true,
            ..DiskFaultPolicy::default()
        };
        assert_eq!(disk_labels(&disk), NODE_KINDS[7..13]);
        let torn = DiskFaultPolicy { torn: true, ..DiskFaultPolicy::default() };
        assert_eq!(disk_labels(&torn), NODE_KINDS[13..14]);
        let of_nodes = [NodeFault::Pause, NodeFault::Corrupt { segment: None }];
        assert!(of_nodes.iter().flat_map(node_labels).all(|kind| NODE_KINDS.contains(&kind)));
    }
}
