//! Figures that etcd reports only in its metrics.

use kvraft_control::ServedRequests;
use kvraft_control::service_monitor::Activity;
use kvraft_etcd_client::scrape::Sample;

#[derive(Default)]
pub struct Metrics {
    pub text: String,
    pub version: String,
    pub keys: u64,
    pub revision: u64,
    pub snapshots_received: u64,
    pub database_bytes: u64,
    /// Zero if there is no quota.
    pub quota_bytes: u64,
    pub served: ServedRequests,
    pub activity: Activity,
}

impl Metrics {
    pub fn parse(text: String) -> Metrics {
        let mut metrics = Metrics::default();
        // Most of the lines count errors that never happened.
        for sample in text.lines().filter(|line| !line.ends_with(" 0")).filter_map(Sample::parse) {
            metrics.add(&sample);
        }
        Metrics { text, ..metrics }
    }

    fn add(&mut self, sample: &Sample<'_>) {
        let count = sample.value as u64;
        let served = &mut self.served;
        let is_write = || CallKind::of(sample) == Some(CallKind::Write);
        match sample.name {
            "etcd_server_version" => {
                self.version = sample.label("server_version").unwrap_or_default().to_owned();
            }
            "etcd_debugging_mvcc_keys_total" => self.keys = count,
            "etcd_debugging_mvcc_current_revision" => self.revision = count,
            "etcd_mvcc_db_total_size_in_bytes" => self.database_bytes = count,
            "etcd_server_quota_backend_bytes" => self.quota_bytes = count,
            "etcd_network_snapshot_receive_success" => self.snapshots_received += count,
            "grpc_server_started_total" if is_write() => self.activity.writes_begun += count,
            "grpc_server_handled_total" => {
                if is_write() {
                    self.activity.writes_ended += count;
                    let is_served = matches!(outcome(sample), "ok" | "invalid");
                    self.activity.writes_served += if is_served { count } else { 0 };
                }
                match (CallKind::of(sample), sample.label("grpc_code")) {
                    (Some(CallKind::Read), Some("OK")) => served.reads += count,
                    (Some(CallKind::Write), Some("OK")) => served.writes += count,
                    (Some(_), _) => served.failed += count,
                    (None, _) => {}
                }
            }
            "grpc_server_handling_seconds_count" if is_write() => served.commits += count,
            "grpc_server_handling_seconds_sum" if is_write() => {
                served.commit_micros += (sample.value * 1e6) as u64;
            }
            _ => {}
        }
    }
}

/// Returns the outcome of the calls that a sample counts, as kvraft's own metrics name it.
pub fn outcome(sample: &Sample<'_>) -> &'static str {
    match sample.label("grpc_code").unwrap_or_default() {
        "OK" => "ok",
        "ResourceExhausted" => "busy",
        "Unavailable" | "DeadlineExceeded" | "Canceled" | "Unknown" => "unknown",
        _ => "invalid",
    }
}

/// Kind of a call, as kvraft's own metrics name it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CallKind {
    Read,
    Write,
}

kvraft_text::impl_words!(CallKind: Read = "read", Write = "write");

impl CallKind {
    /// Returns `None` unless the sample counts calls that concern keys.
    pub fn of(sample: &Sample<'_>) -> Option<CallKind> {
        match sample.label("grpc_method")? {
            "Range" | "RangeStream" => Some(CallKind::Read),
            "Put" | "DeleteRange" | "Txn" => Some(CallKind::Write),
            _ => None,
        }
    }
}

/// Returns the totals at `share` of the way between two scrapes. The supervisor asks more often
/// than etcd is scraped, and its rates would otherwise alternate with zero.
pub fn interpolate(from: &ServedRequests, to: &ServedRequests, share: f64) -> ServedRequests {
    let mix = |from: u64, to: u64| from + (to.saturating_sub(from) as f64 * share.min(1.0)) as u64;
    ServedRequests {
        reads: mix(from.reads, to.reads),
        writes: mix(from.writes, to.writes),
        failed: mix(from.failed, to.failed),
        commits: mix(from.commits, to.commits),
        commit_micros: mix(from.commit_micros, to.commit_micros),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streamed_range_counts_as_a_read() {
        let line = |method| {
            format!("grpc_server_handled_total{{grpc_code=\"OK\",grpc_method=\"{method}\"}} 2\n")
        };
        let metrics = Metrics::parse(["Range", "RangeStream", "Status"].map(line).concat());
        assert_eq!(metrics.served.reads, 4);
    }
}
