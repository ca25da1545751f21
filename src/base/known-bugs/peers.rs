//! Known bugs in what a node knows of its peers: their addresses, their speed, and what they got.

use super::BugDescription;

/// Known bug in what a node knows of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PeerBug {
    NewMemberUnanswered,
    RemovedMemberAnswered,
    FixedTimeouts,
    SlowLeaderStays,
    ForwardAppliedTwice,
}

impl PeerBug {
    pub const ALL: &'static [PeerBug] = &[
        PeerBug::NewMemberUnanswered,
        PeerBug::RemovedMemberAnswered,
        PeerBug::FixedTimeouts,
        PeerBug::SlowLeaderStays,
        PeerBug::ForwardAppliedTwice,
    ];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            PeerBug::NewMemberUnanswered => "new-member-unanswered",
            PeerBug::RemovedMemberAnswered => "removed-member-answered",
            PeerBug::FixedTimeouts => "fixed-timeouts",
            PeerBug::SlowLeaderStays => "slow-leader-stays",
            PeerBug::ForwardAppliedTwice => "forward-applied-twice",
        }
    }

    pub fn describe(self) -> BugDescription {
        let (what, rule) = match self {
            PeerBug::NewMemberUnanswered => (
                "A node knows only the addresses in its log and those that it got at its start. It \
                 cannot answer a member that joined while it was cut off, so that member cannot \
                 win its vote or bring its log up to date.",
                "a node tells each peer where to send the answers",
            ),
            PeerBug::RemovedMemberAnswered => (
                "A node answers everyone whose address it knows. A removed member that keeps \
                 running can still fetch entries and snapshots.",
                "a node sends nothing to a member whose removal it has applied",
            ),
            PeerBug::FixedTimeouts => (
                "A node keeps its timeouts, however slow its links and disks are. Once an election \
                 takes longer than they allow, every candidate gives up before its votes arrive.",
                "timeouts follow the measured round trips and disk writes",
            ),
            PeerBug::SlowLeaderStays => (
                "A leader stays as long as its heartbeats arrive. Its slow links, its slow CPU or \
                 its full disk hold up the clients of all healthy nodes.",
                "a leader hands over to a voter that could commit much sooner",
            ),
            PeerBug::ForwardAppliedTwice => (
                "A follower forwards a write again because the answer was lost, and the leader has \
                 forgotten the first copy. A write without a session takes effect twice.",
                "a write is forwarded again only if the leader will never accept the first copy",
            ),
        };
        let seen = match self {
            PeerBug::SlowLeaderStays => "kvraft at 271d8ce, and etcd 3.5",
            PeerBug::ForwardAppliedTwice => "any retry without a session (dissertation, §6.3)",
            _ => "kvraft 0.1.1",
        };
        BugDescription { what, rule, section: "docs/architecture.md", seen }
    }
}
