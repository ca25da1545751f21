"""Panels and queries that several dashboards show."""

import health
from panels import NODE_COLOURS, Json, chart, mappings, override, timeline
from promql import SCRAPE, Query, current, gauge, numbered, quantile, rare, rate, select

NODE = "node {{node}}"
PEER = "node {{peer}}"
# Colours for series that are neither good nor bad.
TEAL = "#4BA3A8"
PALE_TEAL = "#9CCBCD"
BROWN = "#C77D3B"
SILVER = "#9E9E9E"


def warnings(*names: str) -> dict[str, str]:
    """Gives each kind of refusal its own warm colour. Grafana's shades of yellow look alike."""
    colours = ["yellow", "#A88400", "#FFF8C4", "orange", "#9A9470", "#6E5A2B", BROWN, "#CFC98A"]
    return dict(zip(names, colours[: len(names)], strict=True))


REQUESTS = "kvraft_client_requests_total"
REFUSED = REQUESTS + '{outcome!~"ok|unknown"}'
UNKNOWN = REQUESTS + '{outcome="unknown"}'
COMMITS = "kvraft_commit_duration_seconds"
FSYNCS = "kvraft_log_fsync_duration_seconds"

NAMED_LEADER = select("kvraft_leader", node=None)
NEWEST = f"topk(1, {current('kvraft_term', node=None)} and on (instance) {NAMED_LEADER} > 0)"
# In a Byzantine cluster, the nodes propose in turn.
LEADER = Query(
    "leader", f"max({NAMED_LEADER} and on (instance) {NEWEST}) or 0 * group({SCRAPE} == 1)"
).without("byzantine")
LEADER_WORDS = {0: ("no leader", "red")} | {
    number: (f"node {number}", colour) for number, colour in enumerate(NODE_COLOURS, 1)
}

ROLES = {
    "follower": "#7B8CA3",
    "pre-candidate": "#FFE0B5",
    "candidate": "#FFC46B",
    "leader": "orange",
    "learner": "#C3CDD9",
}
ROLE = numbered(f"({current('kvraft_role')}) == 1", "role", list(ROLES))
ROLE_WORDS = dict(enumerate([("no answer", "light-red"), *ROLES.items()]))
SELECTED_SCRAPE = select('up{job="kvraft-node"}')

LEADER_AND_ROLES = timeline(
    "Leader and roles",
    "The first row shows the leader of the highest term that has one. The other rows show the role "
    "that each node reports. Good: one continuous leader, with all other nodes as steady "
    "followers.",
    LEADER,
    Query(NODE, f"{ROLE} or 0 * max by (node) ({SELECTED_SCRAPE})").without("byzantine"),
    words=ROLE_WORDS,
)
LEADER_AND_ROLES["fieldConfig"]["overrides"] = [
    override("leader", {"mappings": mappings(LEADER_WORDS)})
]

NODE_STATES = timeline(
    "Node states",
    "The problem of each node over time, as `kvctl cluster status` has named it. Good: healthy.",
    Query(NODE, health.OF_NODES),
    words=health.NODE_WORDS,
)

REQUESTS_BY_OUTCOME = chart(
    "Requests by outcome",
    "Client requests completed per second: ok, refused (no effect) and unknown (may or may not "
    "have taken effect). Good: all green, with yellow and red only during faults and elections.",
    Query("ok", rate(REQUESTS + '{outcome="ok"}')),
    Query("refused", rate(REFUSED)),
    Query("unknown", rare(UNKNOWN)),
    unit="ops",
    style="stack",
    colours={"ok": "green", "refused": "yellow", "unknown": "red"},
)

ERRORS_BY_REASON = chart(
    "Errors by reason",
    "Failed requests per second, by reason. All except unknown were refused and had no effect. "
    "Good: an empty panel, although no_leader is normal during an election.",
    Query("{{outcome}}", rare(REQUESTS + '{outcome!="ok"}', "outcome")),
    unit="ops",
    style="stack",
    colour="yellow",
    colours={"unknown": "red"}
    | warnings(
        *("no_leader", "timed_out", "busy", "no_space"),
        *("invalid", "stopping", "disagreement", "repairing"),
    ),
)

LAG = chart(
    "Lag in entries",
    "How many entries each follower is behind, as the leader sees it. Good: near zero, and back to "
    "zero soon after a fault ends.",
    Query(PEER, gauge("kvraft_peer_lag_entries", "peer")).without("byzantine"),
    unit="none",
)


def latency(title: str, about: str, histogram: str) -> Json:
    shares = {"p50": 0.5, "p90": 0.9, "p99": 0.99}
    queries = [Query(name, quantile(share, histogram)) for name, share in shares.items()]
    colours = {"p50": "#B3BBF0", "p90": "#8490E6", "p99": "#5562D6"}
    return chart(title, about, *queries, unit="s", style="log", colours=colours)


COMMIT_LATENCY = latency(
    "Commit latency",
    "Quantiles of write latency from proposal to apply, on the current leader. Good: a flat p99 of "
    "a few fsyncs. A step after a fault shows that fault's cost.",
    COMMITS,
)
