"""The judgement of `kvctl cluster status`, as the supervisor exports it.

A standalone cluster has no supervisor. Each node then exports what it knows, and the queries only
choose among these reports.
"""

from panels import GREY, Words
from promql import SCRAPE, current, labelled, live, numbered, select


def reported(metric: str) -> str:
    return f"({current(metric, node=None)})"


def is_set(metric: str) -> str:
    return f"({live(f'{select(metric, node=None)} == 1')})"


CLUSTER_WORDS: Words = {
    2: ("ready", "green"),
    1: ("degraded", "yellow"),
    0: ("not ready", "red"),
    -1: ("unreachable", "red"),
}

OF_CLUSTER = f"""\
# The supervisor's judgement: 2 for ready, 1 for degraded, 0 for not ready.
max(
  2 * {reported('kvraft_supervisor_cluster_health{health="ready"}')}
  or {reported('kvraft_supervisor_cluster_health{health="degraded"}')}
) or (
  # 1 if a node serves its clients, a quorum of the voters works, and nothing blocks writes.
  group(
    6 * count({is_set("kvraft_working")} unless on (instance) {is_set("etcd_server_is_learner")})
    > max{reported("kvraft_voters")} * (3 + (max{reported("kvraft_byzantine")} or vector(0)))
    and on () {is_set("kvraft_serving")} unless on () {is_set("kvraft_writes_blocked")}
  ) or 0 * group({SCRAPE} == 1)
) * (
  # 1 if a node has a problem, else 2.
  group({SCRAPE} unless on (instance) {is_set("kvraft_ready")})
  or group{is_set("kvraft_member_impaired")}
  or group(count(group by (member) {reported("kvraft_member_impaired")}) > count({SCRAPE}))
  or vector(2)
) or -group({SCRAPE})"""

# A node that is gone or wrong is red, one that is out of touch orange, and a struggling one yellow.
NODE_STATES = {
    "healthy": ("healthy", "green"),
    "has-lied": ("has lied", "dark-red"),
    "cut-off": ("cut off", "orange"),
    "cut-off-from-leader": ("cut from leader", "semi-dark-orange"),
    "down": ("down", "red"),
    "paused": ("paused", "super-light-red"),
    "silent": ("no answer", "light-red"),
    "starting": ("starting", "light-blue"),
    "repairing": ("under repair", "blue"),
    "disk-full": ("disk full", "#A3560E"),
    "stalled": ("stalled", "dark-yellow"),
    "slow": ("slow", "super-light-yellow"),
    "state-differs": ("other data", "#7A1220"),
    "over-quota": ("over quota", "#8A6A00"),
    "out-of-memory": ("out of memory", "#6E4B1F"),
    "overloaded": ("overloaded", "light-yellow"),
    "failing": ("fails requests", "semi-dark-red"),
    "without-leader": ("no leader", "super-light-orange"),
    "behind": ("behind", "yellow"),
}
NODE_WORDS: Words = dict(enumerate([("unknown", GREY), *NODE_STATES.values()]))

MEMBER = reported("kvraft_member_info")
PROBLEM = reported('kvraft_member_health_info{health!="healthy"}')

# One series for each node, with its state in the label `health`.
NODE_REPORTS = f"""\
group by (node, health) (
  {reported("kvraft_supervisor_node_health_info")}
  or on (node) {labelled(f"{SCRAPE} == 0", "health", "silent")}
  # A node's own problem, or else the problem that a leader sees in it.
  or on (node) ({PROBLEM} and on (instance, member) {MEMBER})
  or on (node) group by (member, health) {PROBLEM}
    * on (member) group_left (node) topk by (member) (1, {MEMBER})
  or on (node) ({reported("kvraft_member_health_info")} and on (instance, member) {MEMBER})
)"""

OF_NODES = f"{numbered(NODE_REPORTS, 'health', list(NODE_STATES))} or 0 * max by (node) ({SCRAPE})"
