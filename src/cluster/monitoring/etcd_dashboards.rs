//! The dashboards for a cluster whose members are a real etcd.
//!
//! Such a member exports etcd's metrics and only a few of kvraft's. Each query therefore gets
//! etcd's name for its metric, or is left out. So is a panel without queries, and its neighbours
//! take its place.

use serde_json::Value;

/// Columns of Grafana's grid.
const GRID_WIDTH: u64 = 24;

/// Parts of queries, each with its replacement.
const EQUIVALENTS: [(&str, &str); 12] = [
    // etcd also times the writes that it refuses at once, which would look like fast commits.
    (
        r#"rate(kvraft_commit_duration_seconds_bucket{cluster="$cluster"}[$__rate_interval])"#,
        concat!(
            r#"(rate(kvraft_commit_duration_seconds_bucket{cluster="$cluster"}"#,
            r#"[$__rate_interval]) and on (instance) rate(kvraft_client_requests_total{"#,
            r#"cluster="$cluster", kind="write", outcome="ok"}[$__rate_interval]) > 0)"#,
        ),
    ),
    // etcd compares the quota with the size of the file.
    ("etcd_mvcc_db_total_size_in_use_in_bytes{", "etcd_mvcc_db_total_size_in_bytes{"),
    (
        "kvraft_client_request_duration_seconds_bucket{",
        "grpc_server_handling_seconds_bucket{grpc_type=\"unary\", ",
    ),
    ("kvraft_compacted_revision{", "etcd_debugging_mvcc_compact_revision{"),
    ("kvraft_log_appended_bytes_total{", "etcd_disk_wal_write_bytes_total{"),
    ("kvraft_log_groups_total{", "etcd_disk_wal_fsync_duration_seconds_count{"),
    ("kvraft_requests_pending{", "etcd_server_proposals_pending{"),
    ("kvraft_snapshots_taken_total{", "etcd_debugging_snap_save_total_duration_seconds_count{"),
    ("kvraft_watch_behind{", "etcd_debugging_mvcc_slow_watcher_total{"),
    ("kvraft_watch_events_total{", "etcd_debugging_mvcc_events_total{"),
    ("kvraft_watch_streams{", "etcd_debugging_mvcc_watch_stream_total{"),
    ("kvraft_watch_watches{", "etcd_debugging_mvcc_watcher_total{"),
];

/// Beginnings of the names after `kvraft_` that the supervisor or a member's sidecar exports.
const EXPORTED: [&str; 23] = [
    "alarm_raised{",
    "applied_index{",
    "byzantine{",
    "chaos_",
    "client_requests_total{",
    "commit_duration_seconds_",
    "commit_index{",
    "keys{",
    "leader{",
    "log_fsync_duration_seconds_",
    "member_",
    "peer_lag_entries{",
    "ready{",
    "revision{",
    "role{",
    "serving{",
    "snapshots_installed_total{",
    "supervisor_",
    "term{",
    "verify_",
    "voters{",
    "working{",
    "writes_blocked{",
];

/// Parts of queries that find nothing, although their metric exists: etcd's calls have no kinds,
/// and none of its members is ever convicted.
const WITHOUT_MEANING: [&str; 3] = ["kind=\"stale_read\"", "by (le, kind)", "node_convicted"];

/// Returns the JSON of a dashboard with only the panels that have data for etcd.
pub fn adapt(dashboard: &str) -> serde_json::Result<String> {
    let mut dashboard: Value = serde_json::from_str(dashboard)?;
    if let Some(panels) = dashboard["panels"].as_array_mut() {
        panels.retain_mut(|panel| is_row(panel) || adapt_panel(panel));
        remove_empty_rows(panels);
        close_gaps(panels);
    }
    serde_json::to_string_pretty(&dashboard)
}

fn is_row(panel: &Value) -> bool {
    panel["type"] == "row"
}

/// Returns false if the panel has no query left.
fn adapt_panel(panel: &mut Value) -> bool {
    let Some(targets) = panel["targets"].as_array_mut() else { return true };
    let before = targets.len();
    targets.retain_mut(|target| {
        let query = target["expr"].as_str().and_then(adapt_query);
        query.map(|query| target["expr"] = query.into()).is_some()
    });
    let after = targets.len();
    if let Some(description) = panel["description"].as_str().filter(|_| after < before) {
        let description = format!("{description} Figures that etcd lacks are left out.");
        panel["description"] = description.into();
    }
    after > 0
}

fn adapt_query(query: &str) -> Option<String> {
    let replace = |query: String, (from, to): &(&str, &str)| query.replace(from, to);
    let query = EQUIVALENTS.iter().fold(query.to_owned(), replace);
    let is_exported = |name: &str| EXPORTED.iter().any(|it| name.starts_with(it));
    let has_data = query.split("kvraft_").skip(1).all(is_exported)
        && !WITHOUT_MEANING.iter().any(|part| query.contains(part));
    has_data.then_some(query)
}

fn remove_empty_rows(panels: &mut Vec<Value>) {
    let has_content = |index: usize| panels.get(index + 1).is_some_and(|next| !is_row(next));
    let keep: Vec<_> =
        (0..panels.len()).map(|it| !is_row(&panels[it]) || has_content(it)).collect();
    let mut keep = keep.into_iter();
    panels.retain(|_| keep.next().unwrap_or(true));
}

/// Spreads the panels of each line over the whole width, and moves the lines up.
fn close_gaps(panels: &mut [Value]) {
    let number = |panel: &Value, name: &str| panel["gridPos"][name].as_u64().unwrap_or(1);
    let mut top = 0;
    for line in panels.chunk_by_mut(|one, other| number(one, "y") == number(other, "y")) {
        let total: u64 = line.iter().map(|panel| number(panel, "w")).sum();
        let column = |used: u64| used * GRID_WIDTH / total.max(1);
        let mut used = 0;
        for panel in &mut *line {
            let left = column(used);
            used += number(panel, "w");
            panel["gridPos"]["x"] = left.into();
            panel["gridPos"]["w"] = (column(used) - left).into();
            panel["gridPos"]["y"] = top.into();
        }
        top += line.iter().map(|panel| number(panel, "h")).max().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn panels_without_data_leave_neither_gaps_nor_empty_rows() {
        let place = |x: u64, y: u64, w: u64| json!({ "x": x, "y": y, "w": w, "h": 2 });
        let row = |y| json!({ "type": "row", "gridPos": place(0, y, 24) });
        let panel = |metric: &str, x, y| {
            let query = json!({ "expr": format!("{metric}{{}}") });
            json!({ "gridPos": place(x, y, 8), "targets": [query] })
        };
        let panels = [
            row(0),
            panel("kvraft_log_segments", 0, 2),
            row(4),
            panel("kvraft_leases", 0, 6),
            panel("kvraft_term", 8, 6),
            panel("kvraft_watch_watches", 16, 6),
        ];
        let adapted = adapt(&json!({ "panels": panels }).to_string()).unwrap();
        let adapted: Value = serde_json::from_str(&adapted).unwrap();
        let panels = adapted["panels"].as_array().unwrap();
        let places: Vec<_> = panels.iter().map(|it| it["gridPos"].clone()).collect();
        assert_eq!(places, [place(0, 0, 24), place(0, 2, 12), place(12, 2, 12)]);
        assert_eq!(panels[2]["targets"][0]["expr"], "etcd_debugging_mvcc_watcher_total{}");
    }
}
