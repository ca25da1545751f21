//! Metrics of logins, refusals and the audit log.

use std::sync::atomic::Ordering::Relaxed;

use super::audit_files::AuditFiles;
use kvraft_grpc::access::{AccessControl, REFUSAL_REASONS};
use kvraft_host::observe::{Registry, report};

pub fn report(registry: &Registry, control: &AccessControl, audit: &AuditFiles, is_enabled: bool) {
    let counters = &control.counters;
    report! { registry;
        Gauge "kvraft_auth_enabled" = is_enabled, "1 if clients must authenticate.";
        Counter "kvraft_auth_logins_total" = counters.logins.load(Relaxed), "Successful logins.";
        Counter "kvraft_audit_lost_records_total" = audit.lost(),
            "Audit records that could not be written.";
    }
    for (reason, count) in REFUSAL_REASONS.iter().zip(&counters.refusals) {
        report! { registry;
            Counter "kvraft_auth_refusals_total" {reason: reason} = count.load(Relaxed),
                "Requests refused because of their caller, by reason.";
        }
    }
}
