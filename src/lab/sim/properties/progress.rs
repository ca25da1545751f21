//! Progress: once the faults end and a majority is up and connected, the cluster makes progress
//! (paper §5.6, "availability"). It also does while its links and disks are slow.
//!
//! Why it matters: a cluster that does nothing violates no safety property. Most election bugs in
//! real systems are of this kind.

use super::Rule;

/// Rule that the liveness check reports.
pub static RULE: Rule = Rule {
    name: "progress",
    section: "paper, §5.6 and §9.3",
    says: "with a majority up and connected, writes through every live node are acknowledged, and \
           all replicas become equal, within a bounded time",
};

/// Rule whose violation ends the progress of a cluster with a stable leader.
pub static CHECK_QUORUM: Rule = Rule {
    name: "check-quorum",
    section: "dissertation, §6.2",
    says: "a leader that has not heard from a majority of voters that count within an election \
           timeout steps down",
};
