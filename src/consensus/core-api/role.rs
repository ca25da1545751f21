//! Role of a node in its group.

/// Role of a node in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Role {
    /// A voter that responds to leaders and candidates.
    #[default]
    Follower,
    /// A follower that collects pre-votes before it starts an election.
    PreCandidate,
    /// A voter that collects votes.
    Candidate,
    /// The member that appends entries and replicates them.
    Leader,
    /// A member that receives the log, but has no vote.
    Learner,
}

impl Role {
    /// Returns true for candidates and pre-candidates.
    pub fn is_candidate(self) -> bool {
        matches!(self, Role::PreCandidate | Role::Candidate)
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Learner => "learner",
        })
    }
}
