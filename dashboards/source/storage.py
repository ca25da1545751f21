"""The dashboard of the disks and the state."""

from layout import Line, Row, dashboard
from panels import GREY, chart, heatmap, legend, override, thresholds, tile
from promql import Query, difference, events, gauge, live, quantile, rate, select, total
from shared import BROWN, FSYNCS, NODE, PALE_TEAL, TEAL

USED = "etcd_mvcc_db_total_size_in_use_in_bytes"
QUOTA = "etcd_server_quota_backend_bytes"

FULL = tile(
    "Disks full",
    "Nodes that refuse writes because their disk is full. Good: zero. If a majority is full, the "
    "cluster stops accepting writes.",
    Query("full", total("kvraft_disk_full")),
    levels=thresholds(red=1),
    filled=True,
)

DAMAGE = tile(
    "Damaged entries",
    "Entries that the nodes could not read at startup, and how many of them are still missing. "
    "Good: zero for both. A node with missing entries does not participate until it has them.",
    Query("found", total("kvraft_log_corrupt_records_total")),
    Query("missing", total("kvraft_log_repair_missing_entries")),
    levels_by_name={"found": thresholds(yellow=1), "missing": thresholds(red=1)},
)

REPLICAS = tile(
    "Replicas",
    "Result of the nodes' comparison of their states. Good: agree. If the states differ and no "
    "majority agrees, the cluster refuses writes until an operator intervenes.",
    Query("replicas", gauge("kvraft_state_disagreed")),
    words={0: ("agree", "green"), 1: ("differ", "red")},
    filled=True,
)

SHARE = live(f"{select(USED)} / ({select(QUOTA)} > 0)")
QUOTA_USED = tile(
    "Quota used",
    "Share of the quota in use on the fullest node. Good: below 80%. At 100%, writes that need "
    "space are refused.",
    Query("used", f"max({SHARE}) or -group({live(f'{select(QUOTA)} <= 0')})"),
    unit="percentunit",
    levels=thresholds(yellow=0.8, red=0.95),
    words={-1: ("no quota", GREY)},
    filled=True,
)
QUOTA_USED["fieldConfig"]["defaults"]["decimals"] = 1

CORRUPT = select('kvraft_alarm_raised{alarm="corrupt"}')
NOSPACE = select('kvraft_alarm_raised{alarm="nospace"}')
READY = live(f"{select('kvraft_ready')} == 1")
ALARM = tile(
    "Alarm",
    "Alarm that a ready node knows. It outlasts its cause, and the cluster refuses puts until "
    "`kvctl alarm disarm`. Good: none.",
    Query("alarm", f"max((2 * {CORRUPT} or {NOSPACE}) and on (instance) {READY})"),
    words={0: ("none", "green"), 1: ("NOSPACE", "red"), 2: ("CORRUPT", "red")},
    filled=True,
)

FSYNC = chart(
    "fsync by node",
    "Median and p99 time to make a batch of writes durable. Good: a p99 of a few milliseconds, "
    "similar on all nodes. The median node determines the commit latency.",
    Query(f"{NODE} p99", quantile(0.99, FSYNCS, "node")),
    Query(f"{NODE} p50", quantile(0.5, FSYNCS, "node")),
    unit="s",
    style="log",
)

HEATMAP = heatmap(
    "fsync heatmap",
    "Distribution of fsync latency on the selected nodes. Stronger colours mean more fsyncs per "
    "second. Good: one narrow band near the bottom. A second band above it indicates a stalling "
    "disk.",
    rate(f"{FSYNCS}_bucket", "le"),
)

APPEND = chart(
    "Append p99",
    "p99 time for the operating system to accept a batch of writes, before the fsync. Good: well "
    "below a millisecond. Higher values indicate memory pressure or a fault.",
    Query(NODE, quantile(0.99, "kvraft_log_append_duration_seconds", "node")),
    unit="s",
    style="log",
)

BACKEND_COMMITS = quantile(0.99, "etcd_disk_backend_commit_duration_seconds", "node")
DATABASE = chart(
    "Database commit p99",
    "p99 time in which etcd commits to its database file. kvraft's log is its only store. Good: "
    "below 25 milliseconds.",
    Query(NODE, BACKEND_COMMITS).without("raft", "byzantine"),
    unit="s",
    style="log",
)

GROUPS = rate("kvraft_log_groups_total", "node")
SYNCS = chart(
    "fsyncs",
    "Batches of writes made durable per second, with one fsync each. Good: levels off under load "
    "while the writes per fsync increase.",
    Query(NODE, GROUPS),
    unit="ops",
)

BATCHES = chart(
    "Writes per fsync",
    "Raft log writes covered by one fsync. Good: about one when idle and many under load, which "
    "spreads the cost of the fsync.",
    Query(NODE, f"{rate('kvraft_log_persists_total', 'node')} / {GROUPS}"),
    unit="short",
)

DURABLE = chart(
    "Bytes made durable",
    "Bytes appended to each node's log per second. Good: equal on all nodes. A node that falls "
    "behind and then overshoots is catching up.",
    Query(NODE, rate("kvraft_log_appended_bytes_total", "node")),
    unit="Bps",
)

FILES = chart(
    "Log and snapshots",
    "Disk space used by each node's log and snapshot files. Good: a sawtooth with level peaks, "
    "since each snapshot frees old segments.",
    Query(f"{NODE} log", gauge("kvraft_log_bytes", "node")),
    Query(f"{NODE} snapshots", gauge("kvraft_snapshot_bytes", "node")),
    unit="bytes",
)

SEGMENTS = chart(
    "Segments",
    "Segment files in each node's log. Good: a handful. If the number only grows, the node is not "
    "taking snapshots.",
    Query(NODE, gauge("kvraft_log_segments", "node")),
    unit="none",
    style="steps",
)

SNAPSHOTS = chart(
    "Snapshots taken",
    "Snapshots taken by each node, and failed snapshots. Good: an occasional bar and no failures.",
    Query(NODE, events("kvraft_snapshots_taken_total", "node")),
    Query("failed", events("kvraft_snapshots_failed_total")),
    unit="none",
    style="bars",
    colours={"failed": "red"},
)

COMPACTION = chart(
    "Compaction",
    "Log bytes deleted per second because a snapshot covers them. Good: a spike after each "
    "snapshot. If writes continue for long without one, the disk fills up.",
    Query(NODE, rate("kvraft_log_compacted_bytes_total", "node")),
    unit="Bps",
)

KEYS = chart(
    "Keys and revisions kept",
    "Keys in each node's state machine, and revisions that can still be read and watched. Good: "
    "the lines of all nodes overlap. Revisions drop only after a compaction.",
    Query(f"{NODE} keys", gauge("kvraft_keys", "node")),
    Query(f"{NODE} revisions", difference("kvraft_revision", "kvraft_compacted_revision")),
    unit="short",
)

STATE = chart(
    "State and quota",
    "Bytes of current (now) and historical (past) keys and values, the total with overhead that "
    "counts towards the quota, and the quota itself, on the fullest node. Good: well below the "
    "quota. If the history keeps growing, compact it.",
    Query("now", gauge("kvraft_key_value_bytes")),
    Query("past", gauge("kvraft_past_bytes")),
    Query("counted", gauge(USED)),
    Query("quota", f"{gauge(QUOTA)} > 0"),
    unit="bytes",
    colours={"now": TEAL, "past": PALE_TEAL, "counted": BROWN, "quota": GREY},
)
# A line at the quota would flatten the others, so only the legend has the quota.
HIDDEN = {"custom.hideFrom": {"viz": True, "legend": False, "tooltip": False}}
STATE["fieldConfig"]["overrides"].append(override("quota", HIDDEN))
STATE["options"]["legend"] = legend("max")

DASHBOARD = dashboard(
    "Storage",
    "Disk health and performance: the log, fsyncs, snapshots and the state.",
    Row("Disk health"),
    Line([FULL, DAMAGE, REPLICAS, QUOTA_USED, ALARM], height=3, widths=[5, 5, 5, 5, 4]),
    Row("Disk performance"),
    # The heatmap needs this height for the labels of its buckets.
    Line([FSYNC, HEATMAP], height=12),
    Line([APPEND, DATABASE, DURABLE]),
    Line([SYNCS, BATCHES]),
    Row("Disk usage"),
    Line([FILES, SEGMENTS], height=9),
    Line([SNAPSHOTS, COMPACTION]),
    Row("State"),
    Line([KEYS, STATE], height=9),
    selects_nodes=True,
)
