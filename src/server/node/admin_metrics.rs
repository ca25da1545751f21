//! Metrics of admin requests.

use prometheus::IntCounterVec;

use kvraft_host::observe::{MetricError, Registry};
use kvraft_kv::protocol::{AdminRequest, AdminResult};

const KINDS: [&str; 3] = ["transfer", "change_membership", "take_snapshot"];

const OUTCOMES: [&str; 3] = ["done", "refused", "unknown"];

/// Metrics of admin requests.
#[derive(Debug)]
pub struct AdminMetrics {
    requests: IntCounterVec,
}

impl AdminMetrics {
    pub fn new(registry: &Registry) -> Result<AdminMetrics, MetricError> {
        let requests = registry.counters(
            "kvraft_orders_total",
            "Admin requests sent to this node, by kind and outcome.",
            &["order", "outcome"],
        )?;
        for request in KINDS {
            OUTCOMES.iter().for_each(|it| drop(requests.with_label_values(&[request, it])));
        }
        Ok(AdminMetrics { requests })
    }

    /// Counts an admin request by its result.
    pub fn ended(&self, request: &AdminRequest, result: &AdminResult) {
        let request = match request {
            AdminRequest::Transfer { .. } => KINDS[0],
            AdminRequest::ChangeMembership { .. } => KINDS[1],
            AdminRequest::TakeSnapshot => KINDS[2],
        };
        let outcome = match result {
            AdminResult::Done(_) => OUTCOMES[0],
            AdminResult::Refused { .. } => OUTCOMES[1],
            AdminResult::Unknown(_) => OUTCOMES[2],
        };
        self.requests.with_label_values(&[request, outcome]).inc();
    }
}
