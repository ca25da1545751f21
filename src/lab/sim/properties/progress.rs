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
