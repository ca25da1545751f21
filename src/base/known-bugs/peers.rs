//! Known bugs in the choice of the peers that a node can answer.

use super::BugDescription;

/// Known bug in the addresses that a node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PeerBug {
    NewMemberUnanswered,
    RemovedMemberAnswered,
}

impl PeerBug {
    pub const ALL: &'static [PeerBug] =
        &[PeerBug::NewMemberUnanswered, PeerBug::RemovedMemberAnswered];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            PeerBug::NewMemberUnanswered => "new-member-unanswered",
            PeerBug::RemovedMemberAnswered => "removed-member-answered",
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
        };
        BugDescription { what, rule, section: "docs/architecture.md", seen: "kvraft at 504835f" }
    }
}
