//! Commands for faults of the nodes themselves: of their processes, clocks and disks.

use super::syntax::Body::{Fault, Group};
use super::syntax::{Argument, FaultCommand};
use kvraft_chaos::{ClockFault, NodeFault};
use kvraft_consensus::Lie;
use kvraft_storage::DiskFaultPolicy;
use kvraft_text::units::{parse_duration, parse_fraction, parse_jump, parse_size};

const NODES: Argument = Argument(
    "NODES",
    "Affected nodes: IDs separated by commas, or leader, followers, majority, minority, all",
);

pub const COMMANDS: &[FaultCommand] = &[
    FaultCommand {
        name: "pause",
        about: "Pause nodes (SIGSTOP): they are alive and keep their sockets open, but are \
                silent\n\n\
                Unlike `node pause`, this fault can end by itself: with --for, the nodes \
                resume on time even if the supervisor has died.",
        examples: "\
  kvctl chaos pause leader --for 5s
  kvctl chaos pause 2,3",
        arguments: &[Argument("NODES...", "Nodes to pause")],
        body: Fault(|it| it.on_nodes(NodeFault::Pause)),
    },
    FaultCommand {
        name: "kill",
        about: "Kill nodes (SIGKILL) and keep them down until the fault ends\n\n\
                The nodes then start again. To kill a node that restarts at once, use `kvctl \
                node kill`.",
        examples: "\
  kvctl chaos kill leader --for 5s
  kvctl chaos kill all                        all nodes, until `chaos heal`",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Kill)),
    },
    FaultCommand {
        name: "terminate",
        about: "Terminate nodes (SIGTERM) and keep them down until the fault ends",
        examples: "kvctl chaos terminate 2,3 --for 10s",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Terminate)),
    },
    FaultCommand {
        name: "crash-loop",
        about: "Kill nodes repeatedly; they restart each time",
        examples: "kvctl chaos crash-loop 3 --every 500ms --for 20s",
        arguments: &[NODES, Argument("[--every TIME=1s]", "Interval between kills")],
        body: Fault(|it| it.on_nodes(NodeFault::CrashLoop { every_millis: it.millis("--every")? })),
    },
    FaultCommand {
        name: "slow-cpu",
        about: "Limit the CPU time of nodes: they are paused and resumed ten times a second",
        examples: "kvctl chaos slow-cpu leader --to 20% --for 10s",
        arguments: &[NODES, Argument("--to SHARE", "Share of time that remains: `20%` or `0.2`")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::SlowCpu { share: it.get("--to", parse_fraction)? })
        }),
    },
    FaultCommand {
        name: "memory",
        about: "Limit the data memory of nodes (RLIMIT_DATA); a node that needs more exits",
        examples: "kvctl chaos memory 2 --limit 64MiB",
        arguments: &[NODES, Argument("--limit SIZE", "Memory limit: `64MiB`")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::Memory { bytes: it.get("--limit", parse_size)? as u64 })
        }),
    },
    FaultCommand {
        name: "clock",
        about: "Disturb the clocks of nodes\n\n\
                A node times elections, heartbeats and leases with a monotonic clock. This \
                clock can run fast or slow, jump ahead and pause, but not go back. If it is \
                set back, it pauses for that time instead.",
        examples: "\
  kvctl chaos clock jump leader 2s            once; -2s sets it back
  kvctl chaos clock drift 2 1.5 --for 30s     50% faster
  kvctl chaos clock stop leader --for 2s
  kvctl chaos clock strobe 3 200ms --every 100ms",
        arguments: &[],
        body: Group(CLOCK),
    },
    FaultCommand {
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
    FaultCommand {
        name: "corrupt",
        about: "Kill a node and flip a bit in its log while it is down; it restarts when the \
                fault ends",
        examples: "\
  kvctl chaos corrupt 3 --for 1s
  kvctl chaos corrupt 3 --segment 0           in its oldest segment",
        arguments: &[
            NODES,
            Argument("[--segment NUMBER]", "Segment to corrupt; 0 is the oldest [default: any]"),
        ],
        body: Fault(|it| {
            let segment = it.has("--segment").then(|| it.number("--segment")).transpose()?;
            it.on_nodes(NodeFault::Corrupt { segment })
        }),
    },
    FaultCommand {
        name: "liar",
        about: "Make nodes lie to their peers or clients\n\n\
                A cluster with `--consensus bft` stays correct while fewer than a third of its \
                nodes lie. Contradictory votes convict a liar: `kvctl cluster status` then \
                names it, with the evidence.\n\n\
                Raft trusts its nodes. A lying leader makes the replicas differ for good, and \
                `kvctl verify` shows it. Try that only on a cluster whose data you do not \
                need.",
        examples: "\
  kvctl chaos liar 3 --equivocate
  kvctl chaos liar 3 --deceive-clients        then compare: kvctl get k; kvctl get k --node 3
  kvctl chaos liar 4 --all --for 1m",
        arguments: &[
            NODES,
            Argument("[--equivocate]", "Propose different entries to different nodes"),
            Argument(
                "[--vote-selectively]",
                "Send votes and certificates to only some nodes (bft only)",
            ),
            Argument("[--propose-nothing]", "Vote, but never propose"),
            Argument("[--answer-late]", "Send each message just before the timeout"),
            Argument("[--forget-votes]", "Cast votes that contradict earlier ones"),
            Argument("[--forge-proofs]", "Send forged certificates and accusations (bft only)"),
            Argument(
                "[--forge-history]",
                "Overstate progress, and alter the blocks and snapshots that others fetch (bft \
                 only)",
            ),
            Argument(
                "[--deceive-clients]",
                "Answer native clients with forged values and revisions",
            ),
            Argument("[--all]", "Tell all these lies (bft only)"),
        ],
        body: Fault(|it| {
            let is_chosen = |lie: &Lie| it.has("--all") || it.has(lie.flag());
            it.on_nodes(NodeFault::liar(Lie::ALL.into_iter().filter(is_chosen).collect()))
        }),
    },
];

const CLOCK: &[FaultCommand] = &[
    FaultCommand {
        name: "jump",
        about: "Make clocks jump ahead, or set them back, once",
        examples: "\
  kvctl chaos clock jump leader 2s
  kvctl chaos clock jump 2,3 -500ms",
        arguments: &[NODES, Argument("TIME", "Size of the jump: `2s`; `-2s` sets the clocks back")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::Clock(ClockFault::Jump { millis: it.get("TIME", parse_jump)? }))
        }),
    },
    FaultCommand {
        name: "drift",
        about: "Make clocks run fast or slow",
        examples: "kvctl chaos clock drift leader 0.5 --for 10s",
        arguments: &[NODES, Argument("RATE", "Speed as a multiple of real time")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::Clock(ClockFault::Drift { rate: it.number("RATE")? }))
        }),
    },
    FaultCommand {
        name: "stop",
        about: "Stop clocks",
        examples: "kvctl chaos clock stop 2 --for 5s",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Clock(ClockFault::Stop))),
    },
    FaultCommand {
        name: "strobe",
        about: "Make clocks jump ahead and back again, repeatedly",
        examples: "kvctl chaos clock strobe all 200ms --every 50ms --for 10s",
        arguments: &[
            NODES,
            Argument("TIME", "Size of the jumps"),
            Argument("[--every TIME=100ms]", "Interval between jumps"),
        ],
        body: Fault(|it| {
            let millis = it.millis("TIME")?;
            let every_millis = it.millis("--every")?;
            it.on_nodes(NodeFault::Clock(ClockFault::Strobe { millis, every_millis }))
        }),
    },
];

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
