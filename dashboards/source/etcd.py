"""Queries for a real etcd, whose members export etcd's metrics and only a few of kvraft's."""

import re

from promql import per_second

EQUIVALENTS = {
    # etcd compares the quota with the size of the file.
    "etcd_mvcc_db_total_size_in_use_in_bytes{": "etcd_mvcc_db_total_size_in_bytes{",
    "kvraft_client_request_duration_seconds_bucket{": (
        'grpc_server_handling_seconds_bucket{grpc_type="unary", '
    ),
    "kvraft_compacted_revision{": "etcd_debugging_mvcc_compact_revision{",
    "kvraft_log_appended_bytes_total{": "etcd_disk_wal_write_bytes_total{",
    "kvraft_log_groups_total{": "etcd_disk_wal_fsync_duration_seconds_count{",
    "kvraft_requests_pending{": "etcd_server_proposals_pending{",
    "kvraft_snapshots_taken_total{": "etcd_debugging_snap_save_total_duration_seconds_count{",
    "kvraft_watch_behind{": "etcd_debugging_mvcc_slow_watcher_total{",
    "kvraft_watch_events_total{": "etcd_debugging_mvcc_events_total{",
    "kvraft_watch_streams{": "etcd_debugging_mvcc_watch_stream_total{",
    "kvraft_watch_watches{": "etcd_debugging_mvcc_watcher_total{",
}

# Names after `kvraft_` that the supervisor or a member's sidecar exports.
EXPORTED = re.compile(
    r"(chaos|member|supervisor|verify|commit_duration|log_fsync_duration)_\w+"
    r"|alarm_raised|applied_index|byzantine|client_requests_total|commit_index|keys|leader"
    r"|peer_lag_entries|ready|revision|role|serving|snapshots_installed_total|term|voters"
    r"|working|writes_blocked"
)


def translate(expression: str) -> str | None:
    """Returns `None` if etcd lacks a metric."""
    # etcd also times the writes that it refuses at once, which would look like fast commits.
    commits = per_second("kvraft_commit_duration_seconds_bucket")
    successes = per_second('kvraft_client_requests_total{kind="write", outcome="ok"}')
    expression = expression.replace(commits, f"({commits} and on (instance) {successes} > 0)")
    for ours, theirs in EQUIVALENTS.items():
        expression = expression.replace(ours, theirs)
    names = re.findall(r"kvraft_(\w+)", expression)
    return expression if all(map(EXPORTED.fullmatch, names)) else None
