//! Metrics of a standalone node's agreement with the listed hosts.

use std::rc::Rc;

use prometheus::IntGaugeVec;

use super::hosting::KnownHosts;
use kvraft_observe::{MetricError, Registry};

pub(crate) struct HostMetrics {
    known: Rc<KnownHosts>,
    disagreements: IntGaugeVec,
}

impl HostMetrics {
    pub fn new(registry: &Registry, known: Rc<KnownHosts>) -> Result<HostMetrics, MetricError> {
        let help = "Listed hosts with the data of another cluster (foreign), and 1 if a later \
                    generation stopped this host while it was serving (superseded).";
        let disagreements = registry.gauges("kvraft_host_disagreements", help, &["kind"])?;
        Ok(HostMetrics { known, disagreements })
    }

    pub fn refresh(&self) {
        let set = |kind: &str, value| self.disagreements.with_label_values(&[kind]).set(value);
        set("foreign", self.known.foreign.get() as i64);
        set("superseded", self.known.was_superseded.get().into());
    }
}
