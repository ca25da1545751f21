//! Order of the plans.
//!
//! A search rarely has time for all plans, so it makes them in rounds. The first round has the
//! faults that have found bugs in real programs, and a search passes only after it. All tests of a
//! suite finish a round before any of them begins the next. Faults of nodes come late, and those of
//! a teardown last.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Round {
    /// Each kind of `FIRST_ROUND`, once at each place where it can show a bug.
    First,
    /// An error at each distinct write, after which gocron-etcd-elector never campaigns again.
    WriteErrors,
    /// The other kinds and places.
    Second,
    /// Weaker forms of those faults, and further calls of the same code.
    Third,
    /// A client sees little of a node's fault that the earlier rounds have not shown it.
    Nodes,
    /// The test has already checked its results.
    Teardown,
}

impl Round {
    /// Returns the next round for a plan that probably tests the same code as another.
    pub fn deferred_if(self, is_repetition: bool) -> Round {
        match self {
            Round::First | Round::WriteErrors if is_repetition => Round::Second,
            Round::Second if is_repetition => Round::Third,
            _ => self,
        }
    }
}

/// Kinds of the first round, and a program whose bug each has found. A kind that applies to few
/// programs comes early, because those are the programs in which it finds bugs.
const FIRST_ROUND: [&str; 10] = [
    // A leader's renewal hangs: the election of kubernetes_asyncio.
    "lose-request",
    // python-etcd3 never logs in again.
    "expire-token",
    // A holder loses its lease, without knowing or with an error: Patroni, etcd3 for Node,
    // `etcdctl lock` and Moleculer.
    "service-pause",
    "cut",
    "expire-leases",
    "revoke-leases",
    // A watch breaks: etcd3gw, kopf's index and the informer for Node.
    "compact-watch",
    // A write has an unknown outcome: every program that retries blindly.
    "lose-response",
    // A cache is behind: kopf.
    "lag-watch",
    // A watch goes silent: etcd3 for Node and Kubernetes' client for Python. This run is slowest.
    "half-open",
];

/// Returns the position of a kind in the first round.
pub fn rank(kind: &str) -> usize {
    FIRST_ROUND.iter().take_while(|name| **name != kind).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::plan::PlannedKind;

    #[test]
    fn each_row_names_a_kind() {
        for name in FIRST_ROUND {
            assert!(PlannedKind::all().any(|kind| kind.name() == name), "{name}");
        }
    }
}
