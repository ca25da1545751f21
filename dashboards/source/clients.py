"""The dashboard of the clients' requests."""

import shared
from layout import Line, Row, dashboard
from panels import chart, coloured_text, sort_by, table
from promql import Query, current, gauge, in_range, per_second, quantile, rare, rate, total
from shared import BROWN, NODE, PALE_TEAL, SILVER, TEAL, warnings

DURATIONS = "kvraft_client_request_duration_seconds"
KINDS = {"write": BROWN, "read": TEAL, "stale_read": PALE_TEAL, "lease": "#A8A13D"}
KINDS["invalid"] = "light-red"
CODES = {"OK": "green", "Canceled": SILVER, "Internal": "red", "DataLoss": "dark-red"}
CODES |= warnings(
    *("Unavailable", "DeadlineExceeded", "Unknown", "ResourceExhausted"),
    *("InvalidArgument", "NotFound", "FailedPrecondition", "OutOfRange"),
)
SOCKETS = ["client", "control", "peer"]

BY_KIND = chart(
    "Requests by kind",
    "Client requests completed per second: writes, linearizable reads, stale reads, lease requests "
    "and requests that could not be parsed. Good: the mix you expect from your clients, with no "
    "invalid requests.",
    Query("{{kind}}", rare(shared.REQUESTS, "kind")),
    unit="ops",
    style="stack",
    colours=KINDS,
)

LATENCY = shared.latency(
    "Latency",
    "Quantiles of the time from request to response, across all kinds of request. Good: a p99 of a "
    "few milliseconds, close to the commit latency if most requests are writes.",
    DURATIONS,
)

LATENCY_BY_KIND = chart(
    "p99 by kind",
    "p99 latency of each kind of request. Good: stale reads are fastest, then reads, then writes, "
    "since only writes wait for the disk.",
    Query("{{kind}}", f"{quantile(0.99, DURATIONS, 'kind')} >= 0").without("etcd"),
    unit="s",
    style="log",
    colours=KINDS,
)

LATENCY_BY_NODE = chart(
    "p99 by node",
    "p99 request latency on each node. Good: similar on all nodes. Followers are slightly slower "
    "because they forward requests to the leader.",
    Query(NODE, quantile(0.99, DURATIONS, "node")),
    unit="s",
    style="log",
)

METHODS = chart(
    "gRPC calls by method",
    "gRPC calls started per second, by method. Good: the calls you expect from your clients.",
    Query("{{grpc_method}}", rare("grpc_server_started_total", "grpc_method")),
    unit="ops",
)

BY_CODE = chart(
    "gRPC calls by code",
    "gRPC calls completed per second, by status code. Shows only codes seen in the selected range. "
    "Good: all OK. Unavailable means no leader or a timeout, Unknown means too many requests, and "
    "Canceled means that the client hung up.",
    Query("{{grpc_code}}", rare("grpc_server_handled_total", "grpc_code")),
    unit="ops",
    style="stack",
    colour="yellow",
    colours=CODES,
)

CALL_LABELS = {"grpc_service": "service", "grpc_method": "method", "grpc_code": "code"}
CALLS = table(
    "gRPC calls by method and code",
    "Calls completed in the selected range, by method and status code, most frequent first. Good: "
    "all OK. Any other code shows which method to investigate.",
    Query("", f"{in_range('grpc_server_handled_total', ', '.join(CALL_LABELS))} > 0"),
    columns=CALL_LABELS | {"Value": "calls"},
    steps=[sort_by("Value", descending=True)],
    styles={
        "service": {"custom.width": 200},
        "code": coloured_text(CODES | {".*": "yellow"}),
        "calls": {"unit": "short", "custom.width": 80},
    },
    empty="none in this time range",
)

TRAFFIC = chart(
    "gRPC traffic",
    "Bytes per second that the nodes receive from gRPC clients, and send to them. Good: follows "
    "the load. Large ranges and watches show as a peak of the sent bytes.",
    Query("received", rate("etcd_network_client_grpc_received_bytes_total")),
    Query("sent", rate("etcd_network_client_grpc_sent_bytes_total")),
    unit="Bps",
    colours={"received": BROWN, "sent": TEAL},
)

PENDING = chart(
    "Requests pending",
    "Requests in flight on each node. Good: low and fluctuating. A plateau means that the node has "
    "reached its limit and is refusing requests as busy.",
    Query(NODE, gauge("kvraft_requests_pending", "node")),
    unit="none",
)

CONNECTIONS = chart(
    "Connections",
    "Open connections by socket: clients, operators and peers. Good: steady, with the same "
    "constant number of peer connections on every node.",
    Query("{{socket}}", total("kvraft_connections", "socket")),
    unit="none",
    colours={"client": TEAL, "control": SILVER, "peer": BROWN},
)

REJECTED = chart(
    "Rejected connections",
    "Connections closed per second, either because too many were open or because they sent "
    "malformed data. Good: zero for both.",
    Query("{{socket}} refused", rare("kvraft_connections_refused_total", "socket")),
    Query("{{socket}} malformed", rare("kvraft_connections_malformed_total", "socket")),
    unit="ops",
    colours=warnings(*(f"{socket} refused" for socket in SOCKETS))
    | {"client malformed": "red", "control malformed": "#FFA6B0", "peer malformed": "#7A1220"},
)

WATCH_COLOURS = {"watches": TEAL, "streams": PALE_TEAL, "behind": BROWN}
WATCHES = chart(
    "Watches",
    "Watches, the streams that carry them, and watches that are still catching up. Good: no watch "
    "stays behind for long. If one does, its client reads more slowly than others write.",
    *(Query(name, total(f"kvraft_watch_{name}")) for name in WATCH_COLOURS),
    unit="none",
    colours=WATCH_COLOURS,
)

EVENTS = chart(
    "Watch events",
    "Events sent to watchers per second, by node. Good: roughly the write rate times the number of "
    "watches on the written keys.",
    Query(NODE, rate("kvraft_watch_events_total", "node")),
    unit="ops",
)

LEASES = chart(
    "Leases",
    "Leases in each node's state machine. Good: all lines overlap. A line that diverges belongs to "
    "a lagging node.",
    Query(NODE, gauge("kvraft_leases", "node")),
    unit="none",
)

# Every node applies a grant or a revocation, but only the leader renews and expires leases.
LEASE_OPERATIONS = chart(
    "Lease operations",
    "Leases granted, renewed, revoked and expired per second. Good: renewals track the number of "
    "leases, and few expire. Expired leases belong to clients that went away.",
    Query("granted", f"max({per_second('etcd_debugging_lease_granted_total')})"),
    Query("renewed", rate("etcd_debugging_lease_renewed_total")),
    Query("revoked", f"max({per_second('etcd_debugging_lease_revoked_total')})"),
    Query("expired", rate("etcd_debugging_server_lease_expired_total")),
    unit="ops",
    colours={"granted": TEAL, "renewed": PALE_TEAL, "revoked": SILVER, "expired": BROWN},
)

EXPIRY = current("kvraft_tls_certificate_expiry_timestamp_seconds")
CERTIFICATES = chart(
    "Time until certificates expire",
    "Time left for the first node certificate (own) and authority (ca) to expire. Good: more than "
    "two weeks. The supervisor renews its cluster's certificates after two thirds of their time.",
    Query("{{certificate}}", f"min by (certificate) ({EXPIRY}) - time()"),
    unit="s",
    colours={"own": TEAL, "ca": BROWN},
    empty="TLS is off",
)

HANDSHAKES = chart(
    "Refused TLS connections",
    "Connections refused per second for a wrong certificate, plain text or an unfinished "
    "handshake. Good: zero. The node's log names the client and the reason.",
    Query("{{socket}}", rate("kvraft_tls_refused_connections_total", "socket")),
    unit="ops",
    empty="TLS is off",
)

LOGINS = chart(
    "Logins",
    "Successful logins per second. Each costs a password hash. Good: few, because clients keep "
    "their tokens.",
    Query(NODE, rate("kvraft_auth_logins_total", "node")),
    unit="ops",
)

REFUSALS = chart(
    "Refused users",
    "Requests refused per second because of their caller. Good: zero, apart from some expired "
    "tokens. `kvctl audit --denied` names the users and keys.",
    Query("{{reason}}", rare("kvraft_auth_refusals_total", "reason")),
    unit="ops",
    colour="yellow",
)

LOST_RECORDS = chart(
    "Lost audit records",
    "Records per second that a node could not write to its audit log. Good: zero.",
    Query(NODE, rate("kvraft_audit_lost_records_total", "node")),
    unit="ops",
)

DASHBOARD = dashboard(
    "Clients",
    "Client requests, their outcomes and latency, and pending work.",
    Row("Client requests"),
    Line([shared.REQUESTS_BY_OUTCOME, BY_KIND, shared.ERRORS_BY_REASON]),
    Row("Request latency"),
    Line([LATENCY, LATENCY_BY_KIND, LATENCY_BY_NODE]),
    Row("gRPC"),
    Line([METHODS, BY_CODE]),
    Line([CALLS, TRAFFIC], height=9, widths=[14, 10]),
    Row("Pending requests and connections"),
    Line([PENDING, CONNECTIONS, REJECTED]),
    Row("Watches and leases"),
    Line([WATCHES, EVENTS]),
    Line([LEASES, LEASE_OPERATIONS]),
    Row("TLS", collapsed=Line([CERTIFICATES, HANDSHAKES])),
    Row("Users", collapsed=Line([LOGINS, REFUSALS, LOST_RECORDS])),
    selects_nodes=True,
)
