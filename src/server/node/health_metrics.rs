//! Metrics from which a query can tell the cluster's health without a supervisor.

use prometheus::{IntCounterVec, IntGauge, IntGaugeVec};

use crate::metric_set::{metrics, set_total};
use kvraft_control::own_view::OwnView;
use kvraft_observe::{MetricError, Registry};
use kvraft_types::NodeId;

metrics! {
    /// Metrics of this node's [view of the health](OwnView).
    HealthMetrics {
        info: IntGaugeVec = gauges("kvraft_member_info",
            "Always 1; the label holds this node's ID.", &["member"]);
        impaired: IntGaugeVec = gauges("kvraft_member_impaired",
            "1 if the member has a problem that `kvctl cluster status` would name. Only a \
             leader judges other members.", &["member"]);
        writes_blocked: IntGauge = gauge("kvraft_writes_blocked",
            "1 if this node leads or is ready, and knows that the cluster cannot serve a put.");
        serving: IntGauge = gauge("kvraft_serving",
            "1 if this node's clients can read and write.");
        working: IntGauge = gauge("kvraft_working",
            "1 if this node is in touch with the others and can store entries.");
        missed_turns: IntCounterVec = counters("kvraft_missed_turns_total",
            "Views of a Byzantine cluster that were skipped while the member was their proposer.",
            &["member"]);
    }
}

impl HealthMetrics {
    pub fn refresh(&self, node: NodeId, view: &OwnView, missed_turns: impl Fn(NodeId) -> u64) {
        self.info.with_label_values(&[node.to_string()]).set(1);
        // Series of removed members must disappear.
        self.impaired.reset();
        for (member, is_impaired) in &view.impaired {
            let labels = [member.to_string()];
            self.impaired.with_label_values(&labels).set((*is_impaired).into());
            set_total(&self.missed_turns.with_label_values(&labels), missed_turns(*member));
        }
        self.writes_blocked.set(view.are_writes_blocked.into());
        self.serving.set(view.is_serving.into());
        self.working.set(view.is_working.into());
    }
}
