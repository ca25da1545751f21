//! Metrics of logins, refusals and the audit log.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use prometheus::{IntCounter, IntGauge};

use super::audit_files::AuditFiles;
use kvraft_access::{AccessControl, REFUSAL_REASONS};
use kvraft_observe::{MetricError, Registry};

pub struct AuthMetrics {
    control: Arc<AccessControl>,
    audit: Arc<AuditFiles>,
    enabled: IntGauge,
    logins: IntCounter,
    refusals: [IntCounter; REFUSAL_REASONS.len()],
    lost_records: IntCounter,
}

impl AuthMetrics {
    pub fn new(
        registry: &Registry,
        control: Arc<AccessControl>,
        audit: Arc<AuditFiles>,
    ) -> Result<AuthMetrics, MetricError> {
        let refusals = registry.counters(
            "kvraft_auth_refusals_total",
            "Requests refused because of their caller, by reason.",
            &["reason"],
        )?;
        Ok(AuthMetrics {
            control,
            audit,
            enabled: registry.gauge("kvraft_auth_enabled", "1 if clients must authenticate.")?,
            logins: registry.counter("kvraft_auth_logins_total", "Successful logins.")?,
            refusals: REFUSAL_REASONS.map(|reason| refusals.with_label_values(&[reason])),
            lost_records: registry.counter(
                "kvraft_audit_lost_records_total",
                "Audit records that could not be written.",
            )?,
        })
    }

    pub fn refresh(&self, is_enabled: bool) {
        let set = |counter: &IntCounter, to: u64| counter.inc_by(to.saturating_sub(counter.get()));
        let counters = &self.control.counters;
        self.enabled.set(is_enabled.into());
        set(&self.logins, counters.logins.load(Relaxed));
        for (counter, count) in self.refusals.iter().zip(&counters.refusals) {
            set(counter, count.load(Relaxed));
        }
        set(&self.lost_records, self.audit.lost());
    }
}
