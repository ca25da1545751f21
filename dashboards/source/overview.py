"""The overview. Its first screen says whether clients can work, where the trouble is, and what
to do."""

import health
import runbooks
import shared
from layout import Line, dashboard
from panels import WRAPPED, chart, coloured_text, sort_by, table, thresholds, tile
from promql import CLUSTER, SCRAPE, Query, gauge, labelled, live, per_second, quantile, rate
from shared import NODE


def recent(counter: str) -> str:
    return f"sum({live(per_second(counter))})"


def failures(name: str, counter: str) -> Query:
    return Query(name, f"{recent(counter)} and on () {recent(shared.REQUESTS)} > 0")


HEALTH = tile(
    "Health",
    "The health that `kvctl cluster status` shows. Degraded: puts and gets succeed, but a node has "
    "a problem. Not ready: they fail. Without a supervisor, the tile combines what the nodes "
    "report. Unreachable: no node answers Prometheus. Good: ready.",
    Query("health", health.OF_CLUSTER),
    words=health.CLUSTER_WORDS,
    filled=True,
)

HEALTHY = f"{health.NODE_REPORTS} and on (health) {labelled('vector(1)', 'health', 'healthy')}"
HEALTHY_NODES = tile(
    "Healthy nodes",
    "Nodes without a problem, out of all nodes. Good: all of them.",
    Query(
        "{{healthy}} of {{nodes}}",
        f'count_values("healthy", count({HEALTHY}) or vector(0))\n'
        f'* on () group_left (nodes) count_values("nodes", count({SCRAPE}))',
    ),
    textMode="name",
    text={"valueSize": 28},
)

LEADER = tile(
    "Leader",
    "The leader of the highest term that has one, by its ID and in its colour. Good: any node. "
    "Without a leader, the cluster cannot acknowledge writes.",
    shared.LEADER,
    unit="prefix:node ",
    words=shared.LEADER_WORDS,
)

REQUESTS = tile(
    "Requests",
    "Client requests completed per second on all nodes, regardless of outcome. Good: matches the "
    "load that your clients send.",
    Query("requests", recent(shared.REQUESTS)),
    unit="ops",
)

ERRORS = tile(
    "Errors",
    "Requests per second that were refused (no effect) or had an unknown outcome. A request that "
    "reaches no node is not counted. Good: zero for both (green).",
    failures("refused", shared.REFUSED),
    failures("unknown", shared.UNKNOWN),
    unit="ops",
    levels_by_name={"refused": thresholds(yellow=0.001), "unknown": thresholds(red=0.001)},
    empty="no requests",
    orientation="horizontal",
    wideLayout=True,
    text={"titleSize": 13, "valueSize": 16},
)

COMMIT_BUCKETS = f"sum by (le) ({live(per_second(f'{shared.COMMITS}_bucket'))})"
COMMIT = tile(
    "p99 commit",
    "Recent p99 time to commit and apply a write on the leader. An idle cluster has no commits, "
    "and neither has one without a quorum. Good: a few fsyncs, or a few milliseconds.",
    Query("p99", f"histogram_quantile(0.99, {COMMIT_BUCKETS}) >= 0"),
    unit="s",
    levels=thresholds(yellow=0.1, red=1),
    empty="no commits",
)

NODES = tile(
    "Nodes",
    "The problem of each node, as `kvctl cluster status` names it. Without a supervisor, the "
    "nodes' own reports decide. Good: healthy.",
    Query("{{node}}", f'label_replace({health.OF_NODES}, "node", "node $1", "node", "(.*)")'),
    words=health.NODE_WORDS,
    filled=True,
    reduceOptions={"calcs": [], "values": True},
)
# Prometheus returns the nodes in any order, and Grafana can sort only the rows of a table.
NODES["targets"][0]["format"] = "table"
NODES["transformations"] = [sort_by("node")]


def diagnosis_line(place: int, topic: str, metric: str, label: str) -> str:
    series = health.reported(f'{metric}{{{label}!=""}}')
    return (
        f"""{place} * {labelled(f'label_join({series}, "text", "", "{label}")', "topic", topic)}"""
    )


DIAGNOSIS_LINES = [
    diagnosis_line(1, "now", "kvraft_supervisor_diagnosis_info", "summary"),
    diagnosis_line(2, "next", "kvraft_supervisor_diagnosis_info", "remedy"),
    diagnosis_line(3, "fault", "kvraft_chaos_fault_info", "fault"),
]
DIAGNOSIS = table(
    "Diagnosis",
    "What is wrong, the next step, and the injected faults. `kvctl cluster status` adds the "
    "details. Good: all nodes are running, and writes continue.",
    Query("{{topic}}: {{text}}", "\nor ".join(DIAGNOSIS_LINES)),
    columns={"topic": "topic", "text": "text"},
    steps=[sort_by("Value")],
    styles={
        "topic": coloured_text({"fault": "purple", ".*": "text"}) | {"custom.width": 60},
        "text": WRAPPED,
    },
    empty="No supervisor reports a diagnosis. Run: kvctl cluster status",
    header=False,
)

ALERT_LABELS = ["alertname", "alertstate", "severity"]
KEYS = ", ".join(ALERT_LABELS)
OF_PEERS = f'group by ({KEYS}, peer) (ALERTS{{{CLUSTER}, peer!=""}})'
# An alert about a link or a follower names the affected node in `peer`.
ACTIVE_ALERTS = f"""\
group by ({KEYS}, node) (ALERTS{{{CLUSTER}, peer=""}})
or label_replace({OF_PEERS}, "node", "$1", "peer", "(.+)")"""
GROUPS = dict.fromkeys([*ALERT_LABELS, "runbook"], {"operation": "groupby", "aggregations": []})
GROUPS["node"] = {"operation": "aggregate", "aggregations": ["uniqueValues"]}
NODE_LIST = {"targetField": "node (uniqueValues)", "destinationType": "string", "joinWith": ","}
NODE_PREFIX = {"type": "regex", "options": {"pattern": "(.+)", "result": {"text": "node $1"}}}
RUNBOOK_PANELS = {alert: {"text": str(panel)} for alert, panel in runbooks.PANEL_OF_ALERT.items()}
RUNBOOK_URL = f"/d/{runbooks.UID}?viewPanel=${{__data.fields.runbook.text}}"
ALERTS = table(
    "Alerts",
    "The alerts that fire, and those that will if their cause lasts (pending). Each name links "
    "to its runbook, which `kvctl help ALERT` prints too. Good: none.",
    Query(
        "{{alertname}} {{alertstate}}",
        f'label_join({ACTIVE_ALERTS}, "runbook", "", "alertname")',
    ),
    columns={
        "alertname": "alert",
        "node (uniqueValues)": "nodes",
        "alertstate": "state",
        "severity": "severity",
        "runbook": "runbook",
    },
    steps=[
        {"id": "groupBy", "options": {"fields": GROUPS}},
        {"id": "convertFieldType", "options": {"conversions": [NODE_LIST]}},
        sort_by("alertstate"),
        sort_by("severity"),
    ],
    styles={
        "alert": {"links": [{"title": "Open the runbook", "url": RUNBOOK_URL}]},
        "nodes": WRAPPED | {"custom.width": 130, "noValue": " ", "mappings": [NODE_PREFIX]},
        "state": coloured_text({"firing": "red", ".*": "yellow"}) | {"custom.width": 75},
        "severity": {"custom.width": 65},
        "runbook": {
            "mappings": [{"type": "value", "options": RUNBOOK_PANELS}],
            "custom.hidden": True,
        },
    },
    empty="Prometheus has no pending or firing alert.",
    header=False,
)

FSYNC = chart(
    "fsync p99",
    "p99 time to make a batch of writes durable, by node. Good: a few milliseconds, and similar on "
    "all nodes. The slowest node in the majority determines the commit latency.",
    Query(NODE, quantile(0.99, shared.FSYNCS, "node")),
    unit="s",
)

CPU = chart(
    "CPU",
    "CPU usage of each node; 100% is one core. Good: well below the available cores, with the "
    "leader somewhat above the followers.",
    Query(NODE, rate('process_cpu_seconds_total{job="kvraft-node"}', "node")),
    unit="percentunit",
)

MEMORY = chart(
    "Memory",
    "Resident memory of each node. Good: levels off. Steady growth without new keys indicates a "
    "leak.",
    Query(NODE, gauge('process_resident_memory_bytes{job="kvraft-node"}', "node")),
    unit="bytes",
)

DASHBOARD = dashboard(
    "Overview",
    "Whether clients can work, which nodes are affected and why, and what to do.",
    Line([HEALTH, HEALTHY_NODES, LEADER, REQUESTS, ERRORS, COMMIT], height=3),
    Line([NODES], height=3),
    Line([DIAGNOSIS, ALERTS]),
    Line([shared.REQUESTS_BY_OUTCOME, shared.COMMIT_LATENCY], height=6),
    Line([shared.NODE_STATES, shared.LEADER_AND_ROLES]),
    Line([shared.LAG, FSYNC]),
    Line([CPU, MEMORY]),
    switches=False,
)
