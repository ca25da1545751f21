//! Metrics from which a query can tell the cluster's health without a supervisor.

use prometheus::{IntGauge, IntGaugeVec};

use crate::metric_set::metrics;
use kvraft_control::own_view::OwnView;
use kvraft_observe::{MetricError, Registry};
use kvraft_types::NodeId;

metrics! {
    /// Metrics of this node's [view of the health](OwnView).
    HealthMetrics {
        info: IntGaugeVec = gauges("kvraft_member_info",
            "Always 1; the label holds this node's ID.", &["member"]);
        impaired: IntGaugeVec = gauges("kvraft_member_impaired",
            "1 if the member is not ready, has a full disk, has stalled or is slow. Only a \
             leader judges other members.", &["member"]);
        writes_blocked: IntGauge = gauge("kvraft_writes_blocked",
            "1 if this node leads or is ready, and knows that the cluster cannot serve a put.");
    }
}

impl HealthMetrics {
    pub fn refresh(&self, node: NodeId, view: &OwnView) {
        self.info.with_label_values(&[node.to_string()]).set(1);
        // Series of removed members must disappear.
        self.impaired.reset();
        for (member, is_impaired) in &view.impaired {
            self.impaired.with_label_values(&[member.to_string()]).set((*is_impaired).into());
        }
        self.writes_blocked.set(view.are_writes_blocked.into());
    }
}
