//! The faults that a core tolerates, and the numbers of voters that follow from them.

/// Kind of fault that a core tolerates in some of its voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FaultModel {
    /// A faulty member stops or loses messages, but never lies.
    Crash,
    /// A faulty member may do anything.
    Byzantine,
}

/// Guarantees and features of a cluster under a fault model. Code above the core asks for the
/// capability that it needs, instead of asking which core runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// One member leads until it fails. Otherwise the members propose in turn.
    pub stable_leader: bool,
    /// Name of the logical clock, for people.
    pub term_name: &'static str,
    /// Messages and writes are signed, so members have keys, and a lie can be proved.
    pub signatures: bool,
    /// An index and a term identify an entry, so one peer's copy of it can be believed.
    pub log_matching: bool,
    /// Each member may take a snapshot at any index.
    pub independent_snapshots: bool,
    /// This and the following features rest on the word of a single member.
    pub leases: bool,
    /// There can be users and roles.
    pub users: bool,
    /// Members can join and leave.
    pub membership_changes: bool,
    /// The version of the state machine can rise.
    pub upgrades: bool,
}

impl FaultModel {
    /// True if the others among so many voters can make up for one that loses the end of its log.
    /// One is enough if it cannot lie.
    #[doc(hidden)]
    pub fn repairs_lost_end(self, voters: usize) -> bool {
        voters > 1 && (self == FaultModel::Crash || self.is_quorum(voters - 1, voters))
    }

    /// Returns the features of a cluster under this model.
    #[inline]
    pub const fn capabilities(self) -> Capabilities {
        let trusts = matches!(self, FaultModel::Crash);
        Capabilities {
            stable_leader: trusts,
            term_name: if trusts { "term" } else { "view" },
            signatures: !trusts,
            log_matching: trusts,
            independent_snapshots: trusts,
            leases: trusts,
            users: trusts,
            membership_changes: trusts,
            upgrades: trusts,
        }
    }

    /// Returns how many of `voters` may be faulty while the group stays correct and available.
    pub fn tolerated(self, voters: usize) -> usize {
        match self {
            FaultModel::Crash => voters.saturating_sub(1) / 2,
            FaultModel::Byzantine => voters.saturating_sub(1) / 3,
        }
    }

    /// Returns how many of `voters` must agree on a decision. It is never zero, so that a group
    /// without voters decides nothing.
    pub fn quorum(self, voters: usize) -> usize {
        (voters - self.tolerated(voters)).max(1)
    }

    /// Returns true if `count` of `voters` are a quorum.
    pub fn is_quorum(self, count: usize, voters: usize) -> bool {
        count >= self.quorum(voters)
    }

    /// Returns how many of `voters` must report the same fact, so that one of them is truthful.
    pub fn witnesses(self, voters: usize) -> usize {
        match self {
            FaultModel::Crash => 1,
            FaultModel::Byzantine => self.tolerated(voters) + 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FaultModel::{Byzantine, Crash};

    #[test]
    fn a_quorum_against_crashes_is_a_majority() {
        assert!((0..100).all(|voters| Crash.quorum(voters) == voters / 2 + 1));
    }

    #[test]
    fn each_liar_needs_three_more_voters() {
        let numbers = |n| (Byzantine.tolerated(n), Byzantine.quorum(n), Byzantine.witnesses(n));
        let expected = [(0, 1, 1), (0, 3, 1), (1, 3, 2), (1, 4, 2), (1, 5, 2), (2, 5, 3)];
        assert_eq!([0, 3, 4, 5, 6, 7].map(numbers), expected);
    }

    #[test]
    fn any_two_quorums_share_enough_witnesses() {
        for model in [Crash, Byzantine] {
            for voters in 1..100 {
                let shared = 2 * model.quorum(voters) - voters;
                assert!(shared >= model.witnesses(voters), "{model:?} with {voters} voters");
            }
        }
    }
}
