//! Counts of the events in a run. An event that never occurs was never tested.

use std::ops::AddAssign;

use kvraft_replica::Counters;

/// Declares the kinds of event.
macro_rules! kinds {
    ($($name:ident $words:literal,)*) => {
        /// Kind of event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum CoverageEvent { $(#[doc = $words] $name,)* }

        impl CoverageEvent {
            /// All kinds of event.
            pub const ALL: &'static [CoverageEvent] = &[$(CoverageEvent::$name,)*];

            /// Returns the description shown in the coverage table.
            pub fn words(self) -> &'static str {
                match self { $(CoverageEvent::$name => $words,)* }
            }
        }
    };
}

kinds! {
    Election "candidacies",
    Leader "leaders elected",
    LeaderReplaced "leaders replaced while they believed to lead",
    Truncation "logs truncated",
    Crash "crashes",
    Restart "restarts",
    TornTail "torn tails cut at a restart",
    LostTail "restarts with less than was asked to be written",
    PowerCut "power cuts of all nodes",
    Pause "pauses",
    Partition "partitions",
    OneWay "links cut one way",
    Lost "messages lost",
    Duplicated "messages doubled",
    Reordered "messages overtaken",
    CutMessage "messages dropped by a cut",
    SlowDisk "slow disks",
    FullDisk "full disks",
    NoSpace "writes refused for want of space",
    Dropped "messages dropped because a log has no room for them",
    FailedSync "nodes stopped by a failed sync",
    ClockFault "clocks that drift or jump",
    Campaign "candidacies out of turn",
    PreVote "pre-votes asked for",
    StepDown "leaders that stepped down in their own term",
    TransferBegun "leaderships handed over",
    JointChange "joint changes of membership begun",
    ChangeDone "changes of membership completed",
    Joined "nodes that joined",
    Promoted "learners promoted",
    Demoted "voters demoted",
    Removed "members removed",
    LeaderRemoved "leaders removed or demoted",
    Rotten "nodes that refuse to start from a damaged disk",
    Damaged "nodes that find their log damaged",
    Repaired "logs repaired by others",
    RepairCutShort "repairs cut short by a crash",
    Wiped "nodes that lost their disk",
    Upgraded "nodes started with a newer program",
    SnapshotTaken "snapshots taken",
    SnapshotSent "parts of snapshots sent",
    SnapshotInstalled "snapshots installed",
    LogDiscarded "logs replaced by a snapshot",
    Compacted "logs compacted",
    OrderDone "errands of operators done",
    OrderRefused "errands of operators refused",
    OrderUnknown "errands of operators of unknown outcome",
    Write "writes acknowledged",
    Swap "compare-and-swaps that found what they wanted",
    NoSwap "compare-and-swaps that did not",
    Read "linearizable reads",
    StaleRead "stale reads",
    Unknown "outcomes unknown to a client",
    Retry "writes tried again",
    Repeated "retries found to be applied already",
    Waited "retries that wait for an entry in the log",
    Refused "requests refused",
    Forwarded "requests handed on to a leader",
    FollowerRead "questions of followers how far to read",
    LogRead "entries read back from the disk",
    SnapshotDamaged "snapshots damaged, cut short or deleted",
    SnapshotFoundDamaged "nodes that find their snapshot damaged",
    SnapshotRewritten "damaged snapshots replaced by a running node",
    LogReplayed "damaged snapshots replaced from the log",
    SnapshotFetched "damaged snapshots replaced from peers",
    SnapshotRestored "damaged snapshots restored by an operator",
    SnapshotRejected "received snapshots rejected",
    ExitNoticed "connections closed by a leader's exit",
    ConnectionReset "connections to a running leader broken",
    RangeRead "reads through etcd's API",
    Transaction "transactions through etcd's API",
    LeaseRenewed "leases kept alive",
    LeaseExpired "leases expired",
    WatchEvents "messages with events of a watch",
    WatchProgress "progress notifications",
    WatchCompacted "watches canceled by a compaction",
    EndLost "logs that have lost their end",
    MembersLost "lost ends with a change of the members",
    SeveralDamaged "nodes damaged while another one is",
    MajorityDamaged "runs with damage beyond a minority",
    ReadDenied "reads and watches denied to a user",
    CallRefused "greedy calls refused for lack of room",
    WatchOverflowed "queues of watches that overflow",
}

const KINDS: usize = CoverageEvent::ALL.len();

/// Number of events by kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage([u64; KINDS]);

impl Default for Coverage {
    fn default() -> Coverage {
        Coverage([0; KINDS])
    }
}

impl Coverage {
    /// Counts one event.
    pub fn count(&mut self, kind: CoverageEvent) {
        self.add(kind, 1);
    }

    /// Counts several events of one kind.
    pub fn add(&mut self, kind: CoverageEvent, count: u64) {
        self.0[kind as usize] += count;
    }

    /// Returns the number of events of a kind.
    pub fn of(&self, kind: CoverageEvent) -> u64 {
        self.0[kind as usize]
    }

    /// Iterates over all kinds with their counts.
    pub fn iter(&self) -> impl Iterator<Item = (CoverageEvent, u64)> + '_ {
        CoverageEvent::ALL.iter().map(|kind| (*kind, self.of(*kind)))
    }

    /// Iterates over the descriptions of all kinds with their counts.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        self.iter().map(|(kind, count)| (kind.words(), count))
    }

    /// Adds the counters of a replica that has crashed, or of one that is running at the end.
    pub fn count_replica(&mut self, counters: &Counters) {
        self.add(CoverageEvent::Forwarded, counters.forwarded);
        self.add(CoverageEvent::Waited, counters.retries_waiting);
        self.add(CoverageEvent::Dropped, counters.dropped_for_space);
        self.add(CoverageEvent::LeaseRenewed, counters.leases_renewed);
        self.add(CoverageEvent::LeaseExpired, counters.leases_expired);
    }
}

impl AddAssign<&Coverage> for Coverage {
    fn add_assign(&mut self, other: &Coverage) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }
}
