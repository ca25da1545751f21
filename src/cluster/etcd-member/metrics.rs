//! Figures that etcd reports only in its metrics.

use kvraft_control::ServedRequests;

#[derive(Default)]
pub struct Metrics {
    pub text: String,
    pub version: String,
    pub keys: u64,
    pub revision: u64,
    pub snapshots_received: u64,
    pub served: ServedRequests,
}

impl Metrics {
    pub fn parse(text: String) -> Metrics {
        let mut it = Metrics::default();
        // Most of the lines count errors that never happened.
        for line in text.lines().filter(|line| !line.ends_with(" 0") && !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else { continue };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let value: f64 = value.parse().unwrap_or_default();
            let (count, served) = (value as u64, &mut it.served);
            match name {
                "etcd_server_version" => it.version = label(labels, "server_version").to_owned(),
                "etcd_debugging_mvcc_keys_total" => it.keys = count,
                "etcd_debugging_mvcc_current_revision" => it.revision = count,
                "etcd_network_snapshot_receive_success" => it.snapshots_received += count,
                "grpc_server_handled_total" => match (kind(labels), label(labels, "grpc_code")) {
                    (Some(READ), "OK") => served.reads += count,
                    (Some(_), "OK") => served.writes += count,
                    (Some(_), _) => served.failed += count,
                    (None, _) => {}
                },
                "grpc_server_handling_seconds_count" if kind(labels) == Some(WRITE) => {
                    served.commits += count
                }
                "grpc_server_handling_seconds_sum" if kind(labels) == Some(WRITE) => {
                    served.commit_micros += (value * 1e6) as u64
                }
                _ => {}
            }
        }
        Metrics { text, ..it }
    }
}

const READ: &str = "read";
pub const WRITE: &str = "write";

/// Returns kvraft's word for the call in a series, unless the call concerns no keys.
pub fn kind(series: &str) -> Option<&'static str> {
    match label(series, "grpc_method") {
        "Range" => Some(READ),
        "Put" | "DeleteRange" | "Txn" => Some(WRITE),
        _ => None,
    }
}

pub fn label<'a>(series: &'a str, name: &str) -> &'a str {
    series.split_once(name).and_then(|(_, rest)| rest.split('"').nth(1)).unwrap_or_default()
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
