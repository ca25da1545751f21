"""The dashboard of the injected faults and their effects."""

import copy

import shared
from layout import Line, Row, dashboard
from panels import Json, chart, thresholds, tile, timeline
from promql import CLUSTER, Query, current, events, gauge, in_range, rare, select

FAULTS = f"sum({current('kvraft_chaos_faults')})"
TRIALS = "kvraft_verify_trials_total"
VIOLATIONS = "kvraft_verify_violations_total"


def aligned(panel: Json) -> Json:
    """Axes of one width put the same moment at the same place in each panel."""
    panel = copy.deepcopy(panel)
    panel["fieldConfig"]["defaults"]["custom"]["axisWidth"] = 130
    return panel


def active(metric: str, by: str) -> str:
    """Returns a row for each fault that was active at some time of the range."""
    ever = f"max by ({by}) (max_over_time({select(metric)}[$__range] @ end()))"
    return f"clamp_max({gauge(metric, by)}, 1) and {ever} > 0"


# A row for each link would give twelve rows to one partition.
OF_LINKS = active('kvraft_chaos_fault_active{target=~".*:.*"}', "kind")
OF_OTHERS = active('kvraft_chaos_fault_active{target!~".*:.*"}', "kind, target")

ACTIVE = tile(
    "Active faults",
    "Injected faults that are active. A fault with two kinds counts twice. Good: only the faults "
    "you injected, and zero when you are done.",
    Query("faults", FAULTS),
    levels=thresholds(purple=1),
    empty="no supervisor",
    filled=True,
)

CHANGES = tile(
    "Leader changes",
    "Leader changes that the supervisor saw in the selected range. Good: one for each fault that "
    "took out the leader, and no others.",
    Query("changes", in_range("kvraft_supervisor_leader_changes_total")).without("byzantine"),
    empty="no supervisor",
)

VERDICTS = tile(
    "Trials",
    "Trials in the selected range, by verdict. Unknown means that the checker could not decide; "
    "violation means that the cluster broke a guarantee. Good: all valid.",
    Query("{{verdict}}", in_range(TRIALS, "verdict")),
    levels=thresholds(red=1),
    levels_by_name={"valid": thresholds()},
    empty="no supervisor",
)

FOUND = tile(
    "Violations",
    "Keys, locks and expectations for which trials found a violation in the selected range. Good: "
    "always zero. Any violation is a bug, whichever faults were injected.",
    Query("violations", in_range(VIOLATIONS)),
    levels=thresholds(red=1),
    empty="no supervisor",
    filled=True,
)

TIMELINE = timeline(
    "Active faults",
    "When each fault in the selected range was active, by kind and by node or client. Good: bars "
    "only for the faults you intended.",
    Query("any fault", f"clamp_max({FAULTS}, 1) or -group(up{{{CLUSTER}}})"),
    Query("{{kind}} {{target}}", f"{OF_LINKS} or {OF_OTHERS}"),
    Query("hidden", active('kvraft_chaos_faults{kind="hidden"}', "kind")),
    # Grafana replaces the opacity of any other form of colour, and draws `transparent` in black.
    words={1: ("active", "purple"), 0: ("none", "#00000000"), -1: ("no supervisor", "#616161")},
    perPage=10,
)

INJECTIONS = chart(
    "Injections",
    "Faults injected, by kind. Good: only the faults you injected.",
    Query("{{kind}}", events("kvraft_chaos_injections_total", "kind")),
    unit="none",
    style="bars",
    colour="purple",
)

MESSAGES = chart(
    "Link fault messages",
    "Messages between nodes that faults affected per second, by effect. Overflowed messages were "
    "held back until the queue was full. Good: zero when no fault is active.",
    Query("{{effect}}", rare("kvraft_link_fault_messages_total", "effect")),
    unit="ops",
    style="stack",
    colour="purple",
)

RESTARTS = chart(
    "Restarts",
    "Node restarts, by reason: asked (requested), killed (through the supervisor) or died "
    "(crashed). Good: no unexplained crashes.",
    Query("{{reason}}", events("kvraft_supervisor_restarts_total", "reason")),
    unit="none",
    style="bars",
    colours={"asked": shared.SILVER, "killed": "purple", "died": "red"},
)

BY_VERDICT = chart(
    "Trials by verdict",
    "Trials completed, by verdict. Good: all valid.",
    Query("{{verdict}}", events(TRIALS, "verdict")),
    unit="none",
    style="bars",
    colours={"valid": "green", "unknown": "super-light-red", "violation": "red"},
)

BY_PROPERTY = chart(
    "Violations by property",
    "Violations that trials found, by property. Good: an empty panel, whichever faults were "
    "active.",
    Query("{{property}}", events(VIOLATIONS, "property")),
    unit="none",
    style="bars",
    colour="red",
)

CONVICTED = f"{gauge('kvraft_supervisor_node_convicted', 'node')} > 0"
LIARS = chart(
    "Convicted liars",
    "1 for each node whose own signatures prove that it has lied. Good: none.",
    Query(shared.NODE, CONVICTED).without("raft", "etcd"),
    unit="none",
    style="steps",
)

REJECTIONS = events("kvraft_peer_messages_rejected_total", "node")
REJECTED = chart(
    "Rejected messages",
    "Messages that no honest member would send, such as forged certificates, by the node that "
    "rejected them. Good: none.",
    Query(f"rejected by {shared.NODE}", REJECTIONS).without("raft"),
    unit="none",
    style="bars",
)

DASHBOARD = dashboard(
    "Chaos",
    "Injected faults and the cluster's response, on one time axis.",
    Line([ACTIVE, CHANGES, VERDICTS, FOUND], height=3),
    Row("Cause and effect on one time axis"),
    Line([aligned(TIMELINE)], height=9),
    Line([aligned(shared.NODE_STATES)], height=7),
    Line([aligned(shared.LEADER_AND_ROLES)], height=7),
    Line([aligned(shared.REQUESTS_BY_OUTCOME)], height=6),
    Line([aligned(shared.ERRORS_BY_REASON)], height=6),
    Line([aligned(shared.COMMIT_LATENCY)], height=6),
    Row("Effects of faults"),
    Line([aligned(INJECTIONS)], height=7),
    Line([MESSAGES, RESTARTS]),
    Row("Verification"),
    Line([BY_VERDICT, BY_PROPERTY]),
    Row("Lying nodes"),
    Line([LIARS, REJECTED]),
)
