//! Reasons for what a Raft core does.
//!
//! A reason holds every fact that its sentence mentions. So a test can compare the facts with the
//! state of the nodes, and with the rule in the paper.

use std::collections::BTreeSet;

use kvraft_core_api::{Configuration, Refusal};
use kvraft_types::{LogIndex, NodeId, Term};

pub type Nodes = BTreeSet<NodeId>;

/// Last entry of a log. The order is that of section 5.4.1: a greater one is more up-to-date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastEntry {
    pub term: Term,
    pub index: LogIndex,
}

/// Consecutive entries, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entries {
    pub first: LogIndex,
    pub last: LogIndex,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ballot {
    PreVote,
    Vote,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reason {
    Election(Election),
    Replication(Replication),
    Commit(Commit),
    Read(Read),
    Snapshot(Snapshot),
    Other(Other),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Election {
    /// The election timer has expired, in the round of this ballot or else as a follower.
    TimesOut {
        round: Option<Ballot>,
    },
    RepeatsRequests {
        to: Nodes,
    },
    ShortensTimeout,
    AlreadyLeads,
    IsNoVoter,
    RespectsLease,
    AsksForPreVotes {
        term: Term,
    },
    BecomesCandidate {
        term: Term,
        is_alone: bool,
        trigger: Trigger,
    },
    Leads {
        term: Term,
        no_op: LogIndex,
        tally: Tally,
    },
    Grants {
        ballot: Ballot,
        term: Term,
        candidate: NodeId,
        theirs: LastEntry,
        own: LastEntry,
    },
    /// The candidate already has this node's vote in this term.
    RepeatsVote {
        candidate: NodeId,
        term: Term,
    },
    Refuses {
        ballot: Ballot,
        candidate: NodeId,
        objection: Objection,
    },
    IgnoresCandidate {
        candidate: NodeId,
        loyalty: Loyalty,
    },
    Counts {
        ballot: Ballot,
        from: NodeId,
        is_granted: bool,
        tally: Tally,
    },
    IgnoresLateAnswer {
        ballot: Ballot,
        from: NodeId,
    },
    GivesUp {
        leader: NodeId,
    },
    LosesQuorum,
    /// The leader has committed members among which it has no vote.
    Leaves,
}

/// Event that starts an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    Timeout,
    PreVotes,
    /// The command `campaign`, or the leader's request to take over.
    Request,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Objection {
    OlderTerm { theirs: Term, own: Term },
    HasVoted { node: NodeId, term: Term },
    OlderLog { theirs: LastEntry, own: LastEntry },
    Loyal(Loyalty),
    IsNoVoter,
}

/// Reason why a node helps no candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loyalty {
    Leads,
    HeardLeader,
    /// With leases, a node that has just started assumes that it had heard one.
    HeardLeaderOrStarted,
}

/// Voters that agree, and the members among which they must be a majority.
#[derive(Clone, Debug, PartialEq)]
pub struct Tally {
    pub agreeing: Nodes,
    pub members: Configuration,
    pub is_majority: bool,
    /// True if the node itself does not count yet, because its disk is still writing.
    pub awaits_disk: bool,
}

/// Place up to which a follower's log matches the leader's (section 5.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// The message begins with the first entry.
    Start,
    SameTerm {
        index: LogIndex,
        term: Term,
    },
    /// The follower has discarded the entry, which is therefore committed.
    Snapshot {
        index: LogIndex,
    },
}

/// Fact from a follower's refusal that sets its next index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    EndsAt {
        last: LogIndex,
    },
    /// The leader has no entry of the follower's term, which begins at `first`.
    UnknownTerm {
        term: Term,
        first: LogIndex,
    },
    /// The leader's entries of the follower's term end at `last`.
    SharedTerm {
        term: Term,
        last: LogIndex,
    },
    /// The refusal points further back than an earlier confirmation.
    Confirmed {
        index: LogIndex,
    },
    /// The refusal points no further back than the refused entry.
    Refused {
        index: LogIndex,
    },
}

/// Fate of a follower's later entries, when it already has all those of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Only a conflict removes entries.
    NoConflict,
    /// That rule is off, but no entry follows.
    Empty,
    /// That rule is off, but the follower knows that these entries are committed.
    Committed(Entries),
}

/// Part of the leader's commit index that a follower adopts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    All,
    UpToMatch {
        announced: LogIndex,
    },
    /// The rule is off, and the follower goes beyond the last entry that is known to match.
    PastMatch {
        matched: LogIndex,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Replication {
    Heartbeats { to: Nodes },
    AnswersHeartbeat { leader: NodeId, restarts_timer: bool, matched: Match },
    Accepts { index: LogIndex, content: String },
    LogTooShort { previous: LogIndex, last: LogIndex },
    TermsDiffer { previous: LogIndex, own: Term, leaders: Term },
    Appends { added: Entries, matched: Match },
    Replaces { removed: Entries, added: Entries, own: Term, leaders: Term },
    RemovesWithoutConflict { removed: Entries, spared: Option<Entries> },
    HasEntries { entries: Entries, rest: Rest },
    LearnsMatch { follower: NodeId, index: LogIndex },
    LearnsNothingNew { follower: NodeId, is_refusal: bool },
    MovesBack { follower: NodeId, from: LogIndex, to: LogIndex, mismatch: Mismatch },
    NeedsSnapshot { follower: NodeId, rejected: LogIndex },
    DoesNotLead { sender: NodeId },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Commit {
    /// The tally is that of the last entry, which has this term.
    Commits {
        entries: Entries,
        term: Term,
        own_term: Term,
        tally: Tally,
    },
    EarlierTerm {
        index: LogIndex,
        term: Term,
        own_term: Term,
        tally: Tally,
    },
    LacksMajority {
        index: LogIndex,
        tally: Tally,
    },
    Announces {
        to: Nodes,
    },
    Learns {
        entries: Entries,
        extent: Extent,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    AwaitsOwnEntry,
    AwaitsMajority { uses_leases: bool },
    AwaitsLeader { leader: NodeId },
    AsksAgain { leader: NodeId },
    IsAsked { follower: NodeId },
    Tells { follower: NodeId, index: LogIndex, by: Confirmation },
    IgnoresAnswer { from: NodeId },
    Confirmed { index: LogIndex, by: Confirmation },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    Majority {
        is_joint: bool,
    },
    /// The follower that asks is a majority together with the leader.
    Asker(NodeId),
    OnlyVoter,
    Lease,
    Leader(NodeId),
    /// The rule is off.
    Nobody,
    /// The rule is off that a leader first commits an entry of its own term.
    BeforeOwnEntry,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Snapshot {
    Saves { index: LogIndex },
    Discards { to: LogIndex },
    Sends { follower: NodeId },
    GetsPart { index: LogIndex, offset: u64, part: Part },
    Installs { index: LogIndex },
    LearnsProgress { follower: NodeId, bytes: u64 },
    LearnsInstalled { follower: NodeId, index: LogIndex },
}

/// A follower's treatment of a part of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Stored,
    /// The follower has every entry that the snapshot covers.
    Needless,
    OutOfOrder,
}

/// Work that a leader must finish before it changes the members or hands the leadership over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pending {
    OwnEntry,
    Change,
    Transfer,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Other {
    NewerTerm {
        term: Term,
        was_leader: bool,
    },
    /// The node tells the sender of a request its term, and only ignores an answer.
    OlderTerm {
        sender: NodeId,
        theirs: Term,
        own: Term,
        replies: bool,
    },
    Invalid {
        sender: NodeId,
        why: String,
    },
    UsesMembers {
        members: Configuration,
        is_leader: bool,
    },
    LeavesJointPhase {
        index: LogIndex,
    },
    Transfers {
        to: NodeId,
        waits_for_log: bool,
    },
    HoldsWrite,
    /// The node has got a reminder, or the question or the answer of a recovery.
    ChecksForLoss {
        sender: NodeId,
    },
    IsAskedToTakeOver {
        leader: NodeId,
    },
    Refuses(Refusal),
    RefusesWhile(Pending),
    /// The request had waited for a leader that the node no longer is or follows.
    AbandonsRequest,
}

macro_rules! into_reason {
    ($($group:ident)*) => {$(
        impl From<$group> for Reason {
            fn from(reason: $group) -> Reason {
                Reason::$group(reason)
            }
        }
    )*};
}

into_reason!(Election Replication Commit Read Snapshot Other);
