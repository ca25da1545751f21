//! Metrics of a standalone node's agreement with the listed hosts.

use super::hosting::KnownHosts;
use kvraft_host::observe::{Registry, report};

pub(crate) fn report(registry: &Registry, known: &KnownHosts) {
    let help = "Listed hosts with the data of another cluster (foreign), and 1 if a later \
                generation stopped this host while it was serving (superseded).";
    report! { registry;
        Gauge "kvraft_host_disagreements" {kind: "foreign"} = known.foreign.get(), help;
        Gauge "kvraft_host_disagreements" {kind: "superseded"} = known.was_superseded.get(), help;
    }
}
