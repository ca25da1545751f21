//! State that must survive a crash, besides the log.
//!
//! The tools that work on the log of a stopped node read and write it without a core.

use serde::{Deserialize, Serialize};

use kvraft_types::{LogIndex, NodeId, Term};

/// Hard state of a core. The default is that of a member that has never run.
pub trait CoreHardState: ToBytes + Default {
    /// Returns the term and the vote, as the core's status shows them after a restart.
    fn term_and_vote(&self) -> TermAndVote;

    /// Returns the term and the index of an entry that this state shows to be committed. By
    /// default, it shows none. No block of entries continues past that one.
    fn committed(&self) -> (Term, LogIndex) {
        Default::default()
    }

    /// Returns the state of a member that has entered `term` and promised nothing in it. Tools need
    /// it to restore a backup or to replace a lost quorum; with `None`, they refuse.
    fn in_term(_term: Term) -> Option<Self> {
        None
    }

    /// Returns the state of a member that has lost an unknown part of its log, if this is the last
    /// one that it can read. With it, the core promises nothing until its peers have made up for
    /// the loss. A state that already says so stays the same.
    fn after_loss(&self) -> Self;
}

/// Value with a stable binary encoding, for the log on disk.
pub trait ToBytes: Sized {
    /// Encodes the value.
    fn to_bytes(&self) -> Vec<u8>;
    /// Decodes a value; returns `None` if `bytes` are invalid.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
}

/// The part of any core's hard state that tools show and check. Raft's hard state has nothing else.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TermAndVote {
    /// Latest term that this server has seen.
    pub term: Term,
    /// Candidate that received this server's vote in that term.
    pub voted_for: Option<NodeId>,
}

impl TermAndVote {
    /// Vote of a server that may have voted for any candidate, in its term or in a later one.
    pub const UNKNOWN_VOTE: NodeId = NodeId(u64::MAX);
}

impl CoreHardState for TermAndVote {
    fn term_and_vote(&self) -> TermAndVote {
        let voted_for = self.voted_for.filter(|id| *id != TermAndVote::UNKNOWN_VOTE);
        TermAndVote { term: self.term, voted_for }
    }

    fn in_term(term: Term) -> Option<TermAndVote> {
        Some(TermAndVote { term, voted_for: None })
    }

    fn after_loss(&self) -> TermAndVote {
        TermAndVote { term: self.term, voted_for: Some(TermAndVote::UNKNOWN_VOTE) }
    }
}

impl ToBytes for TermAndVote {
    fn to_bytes(&self) -> Vec<u8> {
        let vote = self.voted_for.map_or(0, |id| id.0);
        [self.term.0.to_le_bytes(), vote.to_le_bytes()].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<TermAndVote> {
        let (term, vote) = bytes.split_first_chunk::<8>()?;
        let vote = u64::from_le_bytes(vote.try_into().ok()?);
        let voted_for = (vote != 0).then_some(NodeId(vote));
        Some(TermAndVote { term: Term(u64::from_le_bytes(*term)), voted_for })
    }
}
