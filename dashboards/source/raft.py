"""The dashboard of the consensus core."""

import shared
from layout import Line, Row, dashboard
from panels import NODE_COLOURS, chart, coloured_text, mappings, sort_by, table
from promql import Query, difference, events, gauge, quantile, rate
from shared import BROWN, NODE, PALE_TEAL, PEER, REQUESTS, SILVER, TEAL


def of_followers(metric: str) -> Query:
    return Query(PEER, gauge(metric, "peer")).without("byzantine")


def of_elections(metric: str, name: str) -> Query:
    return Query(f"{NODE} {name}", gauge(metric, "node")).without("byzantine")


TERM = chart(
    "Term",
    "The term of each node. Good: one flat line shared by all nodes. A step is an election, and a "
    "node below the others is cut off. With --consensus bft, this is the view, which rises with "
    "each block.",
    Query(NODE, gauge("kvraft_term", "node")),
    unit="none",
    style="steps",
)

ELECTIONS = chart(
    "Elections",
    "Elections that the candidate won or lost. Good: no bars. Consecutive lost elections indicate "
    "split votes.",
    Query("{{outcome}}", events("kvraft_elections_total", "outcome")).without("byzantine"),
    unit="none",
    style="bars",
    colours={"won": "green", "lost": "yellow"},
)

TIMEOUT = chart(
    "Election timeout",
    "Shortest election timeout of each node, now and as configured. It grows while links or disks "
    "are slow, and a failed leader is then replaced later. Good: the two are equal.",
    of_elections('kvraft_election_timeout_seconds{value="current"}', "current"),
    of_elections('kvraft_election_timeout_seconds{value="configured"}', "configured"),
    unit="s",
)

LATENCIES = chart(
    "Latencies behind the timeout",
    "Round trips and disk syncs that the election timeout follows. Both are zero with fixed "
    "timeouts. Good: far below the configured timeout.",
    of_elections('kvraft_election_latency_seconds{part="round_trip"}', "round trip"),
    of_elections('kvraft_election_latency_seconds{part="sync"}', "sync"),
    unit="s",
)

INDEX_METRICS = {
    "term": "kvraft_term",
    "first": "kvraft_log_first_index",
    "last": "kvraft_log_last_index",
    "durable": "kvraft_log_durable_index",
    "commit": "kvraft_commit_index",
    "applied": "kvraft_applied_index",
    "snapshot": "kvraft_snapshot_index",
}
INDEX_QUERIES = [Query("role", shared.ROLE).without("byzantine")]
INDEX_QUERIES += [Query(name, gauge(metric, "node")) for name, metric in INDEX_METRICS.items()]
INDEXES = table(
    "Indexes by node",
    "The current first, last, durable, commit, applied and snapshot index of each node's log. "
    "Good: the rows match, except for the first and snapshot indexes.",
    *INDEX_QUERIES,
    columns={"node": "node"}
    | {f"Value #{chr(at)}": query.legend for at, query in enumerate(INDEX_QUERIES, ord("A"))},
    steps=[sort_by("node")],
    styles={
        "node": coloured_text({rf"(.*\D)?{at}": shade for at, shade in enumerate(NODE_COLOURS, 1)})
        | {"custom.width": 200},
        "role": coloured_text({}) | {"mappings": mappings(shared.ROLE_WORDS), "custom.width": 120},
    },
)

BACKLOG = chart(
    "Backlog by node",
    "Log entries that are not yet durable (waiting for the disk) and committed entries that are "
    "not yet applied (waiting for the CPU), by node. Good: near zero.",
    Query(f"{NODE} not durable", difference("kvraft_log_last_index", "kvraft_log_durable_index")),
    Query(f"{NODE} not applied", difference("kvraft_commit_index", "kvraft_applied_index")),
    unit="none",
)

LAG = chart(
    "Lag in seconds",
    "How long each follower has been missing an entry that the leader has, as the leader sees it. "
    "Good: below 0.1 seconds. A steadily rising line means that the follower is receiving nothing.",
    of_followers("kvraft_peer_lag_seconds"),
    unit="s",
)

MESSAGES = chart(
    "Messages in flight",
    "Unacknowledged messages with entries from the leader to each follower. Good: low and "
    "fluctuating. A line stuck at the limit indicates a slow or unresponsive follower.",
    of_followers("kvraft_peer_in_flight_messages"),
    unit="none",
)

BYTES = chart(
    "Bytes in flight",
    "Unacknowledged bytes of entries from the leader to each follower. Good: follows the load. A "
    "plateau means that a slow or unresponsive follower has reached the in-flight limit.",
    of_followers("kvraft_peer_in_flight_bytes"),
    unit="bytes",
)

TRAFFIC = chart(
    "Traffic between nodes",
    "Bytes per second that each node sends to the others, and receives from them. Good: follows "
    "the writes. A leader sends each entry to every follower.",
    Query(f"{NODE} sent", rate("etcd_network_peer_sent_bytes_total", "node")),
    Query(f"{NODE} received", rate("etcd_network_peer_received_bytes_total", "node")),
    unit="Bps",
)

DELIVERY = chart(
    "Delivery p99 to each node",
    "p99 time until a node accepts a message, including injected delays. Select a sender under "
    "Node to see its links. Good: similar for all nodes, and well below the election timeout.",
    Query(PEER, quantile(0.99, "kvraft_peer_delivery_duration_seconds", "peer")),
    unit="s",
    style="log",
)

PROPOSALS = chart(
    "Proposals",
    "Writes proposed per second, accepted and refused. Good: all accepted. A node refuses "
    "proposals if it is not the leader, is out of space or is busy.",
    Query("{{outcome}}", rate("kvraft_proposals_total", "outcome")),
    unit="ops",
    style="stack",
    colours={"accepted": "green", "refused": "yellow"},
)

COMMIT_AND_APPLY = chart(
    "Commit and apply p99",
    "p99 time to commit and apply a write on the leader, and p99 time to apply a batch to the "
    "state machine on each node. Good: a commit takes a few fsyncs, and an apply takes far less.",
    Query(f"{NODE} commit", quantile(0.99, shared.COMMITS, "node")),
    Query(f"{NODE} apply", quantile(0.99, "kvraft_apply_duration_seconds", "node")),
    unit="s",
    style="log",
)

TURNS = chart(
    "Event loop turns",
    "Turns of each node's event loop per second. Good: follows the load. If a line stops, the node "
    "is stuck, paused or down.",
    Query(NODE, rate("kvraft_turns_total", "node")),
    unit="ops",
)

BATCHES = chart(
    "Events per turn",
    "Events batched into one turn of the event loop. Good: about one when idle and more under "
    "load, since batching reduces the number of fsyncs.",
    Query(NODE, f"{rate('kvraft_events_total', 'node')} / {rate('kvraft_turns_total', 'node')}"),
    unit="short",
)

STAGES = {
    "taken": "green",
    "sent": BROWN,
    "received": PALE_TEAL,
    "installed": TEAL,
    "failed": "red",
}
SNAPSHOTS = chart(
    "Snapshots",
    "Snapshots taken, sent, received, installed and failed. Good: taken occasionally and never "
    "sent. A follower needs one only after a long absence.",
    *(Query(stage, events(f"kvraft_snapshots_{stage}_total")) for stage in STAGES),
    unit="none",
    style="bars",
    colours=STAGES,
)

READS = chart(
    "Reads and relays",
    "Linearizable and stale reads completed per second, and requests of any kind forwarded to the "
    "leader. Good: matches what clients send. Relays drop to zero when clients connect directly to "
    "the leader.",
    Query("read", rate(REQUESTS + '{kind="read"}')),
    Query("stale_read", rate(REQUESTS + '{kind="stale_read"}')).without("etcd"),
    Query("relayed", rate("kvraft_requests_relayed_total")),
    unit="ops",
    colours={"read": TEAL, "stale_read": PALE_TEAL, "relayed": SILVER},
)

DASHBOARD = dashboard(
    "Raft",
    "The consensus core: leadership, replication lag and the cost of consensus.",
    Row("Leadership"),
    Line([shared.LEADER_AND_ROLES, TERM, ELECTIONS], widths=[10, 7, 7]),
    Line([TIMEOUT, LATENCIES], height=9),
    Row("Replication"),
    Line([INDEXES]),
    Line([BACKLOG, shared.LAG], height=10),
    Line([LAG, MESSAGES, BYTES]),
    Line([TRAFFIC, DELIVERY], height=9),
    Row("Consensus performance"),
    Line([PROPOSALS, COMMIT_AND_APPLY], height=9),
    Line([TURNS, BATCHES]),
    Line([SNAPSHOTS, READS]),
    selects_nodes=True,
)
