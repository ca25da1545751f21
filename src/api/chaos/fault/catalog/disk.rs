//! A slow, full, faulty or forgetful disk. The storage of the node enforces it.

use super::random::{leader_or_one, node_fault, one_or_several, share};
use super::syntax::Body::{Fault, Group};
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, LastingChange, Layer,
    NodeBehaviour, NodeFault, RandomFault, Symptom,
};
use crate::fault::command::percent;
use crate::{FaultSpec, InvalidFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;
use kvraft_text::units::{parse_duration, parse_fraction};
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "disk",
        about: "Make the disks of nodes slow, full, faulty or forgetful\n\n\
                The nodes themselves simulate these faults. Other programs on this machine are \
                not affected.",
        examples: "\
  kvctl chaos disk slow leader 50ms --jitter 20ms
  kvctl chaos disk full 2 --for 10s
  kvctl chaos disk sync-error leader
  kvctl chaos disk forget all                 and then: kvctl chaos kill all --for 1s",
        arguments: &[],
        body: Group(DISK),
    },
    layer: Layer::Node { label: "bad disk" },
    kinds: &[
        (FaultKind::DiskSlow, Engines::All),
        (FaultKind::DiskFull, Engines::OnlyKvraft),
        (FaultKind::DiskReadErrors, Engines::OnlyKvraft),
        (FaultKind::DiskWriteErrors, Engines::OnlyKvraft),
        (FaultKind::DiskSyncError, Engines::All),
        (FaultKind::DiskForget, Engines::OnlyKvraft),
        (FaultKind::DiskTear, Engines::OnlyKvraft),
    ],
    clients_may_see: Symptom::Outage,
    random: &[
        RandomFault {
            portable: Some(&RandomFault::new("disk", 1, draw_syncs)),
            lasting_change: Some(LastingChange::LostUnsyncedWrites),
            ..RandomFault::new("disk", 1, draw)
        },
        RandomFault {
            prerequisite: Some(lose_unsynced_writes),
            lasting_change: Some(LastingChange::LostUnsyncedWrites),
            ..RandomFault::new("power-cut", 1, draw_power_cut)
        },
    ],
};

const DISK: &[FaultCommand] = &[
    FaultCommand {
        name: "slow",
        about: "Slow down every disk operation",
        examples: "kvctl chaos disk slow 2,3 20ms --jitter 10ms",
        arguments: &[
            NODES,
            Argument("TIME", "Additional time for each operation"),
            Argument("[--jitter TIME=0s]", "Variation of the additional time"),
        ],
        body: Fault(|it| {
            let delay_millis = it.millis("TIME")?;
            let jitter_millis = it.get("--jitter", parse_duration)?.as_millis() as u64;
            it.on_disks(DiskFaultPolicy { delay_millis, jitter_millis, ..Default::default() })
        }),
    },
    FaultCommand {
        name: "full",
        about: "Simulate a full disk: nothing can be created or written",
        examples: "kvctl chaos disk full leader --for 10s",
        arguments: &[NODES],
        body: Fault(|it| it.on_disks(DiskFaultPolicy { full: true, ..Default::default() })),
    },
    FaultCommand {
        name: "read-errors",
        about: "Make a share of all reads fail",
        examples: "kvctl chaos disk read-errors 2 --share 10%",
        arguments: &[
            NODES,
            Argument(
                "[--share SHARE=100%]",
                "Share of reads that fail: `5%` or `0.05`; `1` is 100%",
            ),
        ],
        body: Fault(|it| {
            let read_errors = it.get("--share", parse_fraction)?;
            it.on_disks(DiskFaultPolicy { read_errors, ..Default::default() })
        }),
    },
    FaultCommand {
        name: "write-errors",
        about: "Make a share of all writes fail",
        examples: "kvctl chaos disk write-errors 2 --share 1% --for 10s",
        arguments: &[
            NODES,
            Argument(
                "[--share SHARE=100%]",
                "Share of writes that fail: `5%` or `0.05`; `1` is 100%",
            ),
        ],
        body: Fault(|it| {
            let write_errors = it.get("--share", parse_fraction)?;
            it.on_disks(DiskFaultPolicy { write_errors, ..Default::default() })
        }),
    },
    FaultCommand {
        name: "sync-error",
        about: "Make one sync fail and lose the data it should have saved; later syncs report \
                success\n\n\
                This simulates a failed fsync on Linux (\"fsyncgate\", 2018). A node that \
                trusted the next sync would lose acknowledged writes. Nodes of this cluster \
                exit instead, and restart from the data on disk.",
        examples: "kvctl chaos disk sync-error leader",
        arguments: &[NODES],
        body: Fault(|it| it.on_disks(DiskFaultPolicy { sync_error: true, ..Default::default() })),
    },
    FaultCommand {
        name: "forget",
        about: "Lose unsynced writes when a node is killed, as in a power failure",
        examples: "kvctl chaos disk forget all --for 30s",
        arguments: &[NODES],
        body: Fault(|it| {
            it.on_disks(DiskFaultPolicy { lose_unsynced: true, ..Default::default() })
        }),
    },
    FaultCommand {
        name: "tear",
        about: "Keep only half of each unsynced write when a node is killed (torn writes)",
        examples: "kvctl chaos disk tear leader --for 30s",
        arguments: &[NODES],
        body: Fault(|it| it.on_disks(DiskFaultPolicy { torn: true, ..Default::default() })),
    },
];

impl NodeBehaviour for DiskFaultPolicy {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { disk: Some(self.clone()), ..Effects::default() }
    }

    fn kinds(&self) -> Vec<FaultKind> {
        super::enabled(&[
            (FaultKind::DiskSlow, self.delay_millis > 0 || self.jitter_millis > 0),
            (FaultKind::DiskFull, self.full),
            (FaultKind::DiskReadErrors, self.read_errors > 0.0),
            (FaultKind::DiskWriteErrors, self.write_errors > 0.0),
            (FaultKind::DiskSyncError, self.sync_error),
            (FaultKind::DiskForget, self.lose_unsynced && !self.torn),
            (FaultKind::DiskTear, self.torn),
        ])
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        let command = |kind: FaultKind| {
            let arguments = match kind {
                FaultKind::DiskSlow => {
                    format!(" {}ms --jitter {}ms", self.delay_millis, self.jitter_millis)
                }
                FaultKind::DiskReadErrors => format!(" --share {}", percent(self.read_errors)),
                FaultKind::DiskWriteErrors => format!(" --share {}", percent(self.write_errors)),
                _ => String::new(),
            };
            format!("{} {nodes}{arguments}", kind.name().replacen('-', " ", 1))
        };
        self.kinds().into_iter().map(command).collect()
    }

    fn details(&self) -> String {
        self.to_string()
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        DiskFaultPolicy::validate(self).map_err(InvalidFault::argument)
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let healthy = DiskFaultPolicy::default();
    let disk_policy = match random.below(7) {
        0 => DiskFaultPolicy { delay_millis: 1 + random.below(80), ..healthy },
        1 => DiskFaultPolicy { full: true, ..healthy },
        2 => DiskFaultPolicy { read_errors: share(random, 100), ..healthy },
        3 => DiskFaultPolicy { write_errors: share(random, 20), ..healthy },
        4 => DiskFaultPolicy { sync_error: true, ..healthy },
        // These faults have an effect only if the node is killed meanwhile.
        5 => DiskFaultPolicy { lose_unsynced: true, ..healthy },
        _ => DiskFaultPolicy { torn: true, ..healthy },
    };
    node_fault(one_or_several(random, nodes, NodeSelector::Minority), NodeFault::Disk(disk_policy))
}

/// Draws slow, failing or stalled syncs. A stalled sync returns when its fault ends.
fn draw_syncs(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let healthy = DiskFaultPolicy::default();
    let disk_policy = match random.below(4) {
        0 => DiskFaultPolicy { delay_millis: 1 + random.below(300), ..healthy },
        1 => DiskFaultPolicy { sync_error: true, ..healthy },
        _ => DiskFaultPolicy { delay_millis: 60_000, ..healthy },
    };
    node_fault(leader_or_one(random, nodes), NodeFault::Disk(disk_policy))
}

/// Kills all nodes or a majority at once. Data that was not on disk is lost.
fn draw_power_cut(random: &mut Random, _: &[NodeId]) -> FaultSpec {
    let who = if random.chance(0.7) { NodeSelector::All } else { NodeSelector::Majority };
    node_fault(who, NodeFault::Kill)
}

/// Makes the disks lose unsynced data in a crash. They are slow, too, so that a node that
/// acknowledges writes before they are on disk has much to lose.
fn lose_unsynced_writes(random: &mut Random) -> FaultSpec {
    let delay_millis = random.below(50);
    let torn = random.chance(0.5);
    let forgets =
        DiskFaultPolicy { lose_unsynced: true, torn, delay_millis, ..DiskFaultPolicy::default() };
    node_fault(NodeSelector::All, NodeFault::Disk(forgets))
}
