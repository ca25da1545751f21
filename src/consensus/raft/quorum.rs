//! Majorities of voters.
//!
//! Any two majorities of the same voters share a server. So every later majority contains a server
//! that knows what an earlier majority has agreed to. Raft depends on this in two places: an
//! elected leader has all committed entries (§5.4), and a read that a majority has confirmed is not
//! stale (§8).
//!
//! During a membership change there are two sets of voters, and agreement requires a majority of
//! *each* (joint consensus, §6). At other times the outgoing set is empty and has no effect.

use std::collections::BTreeSet;

use crate::Configuration;
use kvraft_types::NodeId;

/// Returns true if `has` is true for a majority of `voters`, or if there are no voters.
fn majority(voters: &BTreeSet<NodeId>, has: &impl Fn(NodeId) -> bool) -> bool {
    voters.is_empty() || voters.iter().filter(|id| has(**id)).count() > voters.len() / 2
}

/// Returns true if `has` is true for a quorum.
pub fn quorum(configuration: &Configuration, has: impl Fn(NodeId) -> bool) -> bool {
    !configuration.voters.is_empty()
        && majority(&configuration.voters, &has)
        && majority(&configuration.outgoing, &has)
}

/// Returns the largest value that a quorum has reached, where `value` gives the value of each
/// member.
pub(super) fn reached<T: Ord + Default>(
    configuration: &Configuration,
    value: impl Fn(NodeId) -> T,
) -> T {
    let by_majority = |voters: &BTreeSet<NodeId>| {
        let mut values: Vec<T> = voters.iter().map(|id| value(*id)).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.into_iter().nth(voters.len() / 2)
    };
    match (by_majority(&configuration.voters), by_majority(&configuration.outgoing)) {
        (Some(new), Some(old)) => new.min(old),
        (Some(new), None) => new,
        (None, _) => T::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultModel;
    use crate::roster::{Absence, Roster};

    fn configuration(voters: &[u64], outgoing: &[u64]) -> Configuration {
        Configuration {
            voters: voters.iter().map(|id| NodeId(*id)).collect(),
            outgoing: outgoing.iter().map(|id| NodeId(*id)).collect(),
            ..Configuration::default()
        }
    }

    #[test]
    fn a_quorum_is_more_than_half() {
        for (voters, enough) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            let configuration = configuration(&(1..=voters).collect::<Vec<_>>(), &[]);
            assert!(quorum(&configuration, |id| id.0 <= enough), "{enough} of {voters}");
            assert!(!quorum(&configuration, |id| id.0 < enough), "{enough} - 1 of {voters}");
        }
    }

    #[test]
    fn an_empty_configuration_has_no_quorum() {
        assert!(!quorum(&configuration(&[], &[]), |_| true));
        assert_eq!(reached(&configuration(&[], &[]), |id| id.0), 0);
    }

    #[test]
    fn a_joint_change_needs_both_majorities() {
        let joint = configuration(&[1, 2, 3], &[3, 4, 5]);
        assert!(!quorum(&joint, |id| id.0 <= 3));
        assert!(!quorum(&joint, |id| id.0 >= 3));
        assert!(quorum(&joint, |id| (2..=4).contains(&id.0)));
    }

    #[test]
    fn reached_returns_the_highest_value_that_a_quorum_has() {
        let five = configuration(&[1, 2, 3, 4, 5], &[]);
        assert_eq!(reached(&five, |id| id.0 * 10), 30);
        let four = configuration(&[1, 2, 3, 4], &[]);
        assert_eq!(reached(&four, |id| id.0 * 10), 20);
        let joint = configuration(&[1, 2, 3], &[3, 4, 5]);
        assert_eq!(reached(&joint, |id| id.0 * 10), 20);
    }

    #[test]
    fn a_roster_has_a_quorum_exactly_when_raft_could_commit() {
        let ids = |bits: u64| -> BTreeSet<NodeId> {
            (1..=5).filter(|id| bits & (1 << (id - 1)) != 0).map(NodeId).collect()
        };
        for bits in 0..1 << 15 {
            let configuration = Configuration {
                voters: ids(bits),
                outgoing: ids(bits >> 5),
                ..Configuration::default()
            };
            let present = ids(bits >> 10);
            let absence = |node| (!present.contains(&node)).then_some(Absence::Down);
            let roster = Roster::new(FaultModel::Crash, &configuration, absence);
            let expected = quorum(&configuration, |node| present.contains(&node));
            assert_eq!(roster.has_quorum(), expected, "{roster:?}");
        }
    }
}
