"""The forms of query that the dashboards use. Each form avoids one way to mislead."""

import re
from dataclasses import dataclass, replace

CLUSTER = 'cluster="$cluster"'
# A dashboard without the variable Node drops this filter.
NODE_FILTER = re.compile(r', \w+=~"\$node"')
OF_SUPERVISOR = ("kvraft_supervisor_", "kvraft_chaos_", "kvraft_verify_")
SCRAPE = f'up{{{CLUSTER}, job="kvraft-node"}}'


@dataclass(frozen=True)
class Query:
    """An expression, the name of its series, and the kinds of cluster that it does not apply to."""

    legend: str
    expression: str
    excluded: tuple[str, ...] = ()

    def without(self, *kinds: str) -> "Query":
        """The kinds are `raft`, `byzantine` and `etcd`."""
        return replace(self, excluded=self.excluded + kinds)


def select(metric: str, node: str | None = "node") -> str:
    """Limits `metric`, which may have labels, to the cluster and to the selected nodes."""
    name, _, labels = metric.removesuffix("}").partition("{")
    nodes = f'{node}=~"$node"' if node and not name.startswith(OF_SUPERVISOR) else ""
    return f"{name}{{{', '.join(filter(None, [CLUSTER, nodes, labels]))}}}"


def live(expression: str) -> str:
    """After its own restart, Prometheus finds the values of a dead process for five minutes."""
    return f"{expression} and on (instance) up{{{CLUSTER}}} == 1"


def current(metric: str, node: str | None = "node") -> str:
    return live(select(metric, node))


def aggregate(function: str, labels: str, expression: str) -> str:
    return f"{function} by ({labels}) ({expression})" if labels else f"{function}({expression})"


def gauge(metric: str, by: str = "") -> str:
    return aggregate("max", by, current(metric, "peer" if by == "peer" else "node"))


def total(metric: str, by: str = "") -> str:
    """Adds up the nodes. A node that is scraped at two addresses counts once."""
    return aggregate("sum", by, gauge(metric, f"node, {by}" if by else "node"))


def difference(metric: str, other: str) -> str:
    return aggregate("max", "node", live(f"{select(metric)} - {select(other)}"))


def per_second(counter: str) -> str:
    """The step grows with the time range, so a fixed window would miss events."""
    return f"rate({select(counter)}[$__rate_interval])"


def rate(counter: str, by: str = "") -> str:
    return aggregate("sum", by, per_second(counter))


def quantile(share: float, histogram: str, by: str = "") -> str:
    labels = f"le, {by}" if by else "le"
    return f"histogram_quantile({share}, {rate(f'{histogram}_bucket', labels)})"


def in_range(counter: str, by: str = "") -> str:
    return f"round({aggregate('sum', by, f'increase({select(counter)}[$__range])')})"


def step_increase(counter: str, by: str = "") -> str:
    """Counts each event in exactly one step.

    `increase` extrapolates, and its window spans several steps. A failed scrape ends a series, so
    both values are the last known ones. A counter that has fallen has begun again at zero.
    """
    now = f"last_over_time({select(counter)}[5m])"
    before = f"last_over_time({select(counter)}[5m] offset $__interval)"
    return aggregate("sum", by, f"{now} - {before} >= 0 or {now} < {before}")


def unless_idle(expression: str, counter: str, by: str) -> str:
    """Hides a series that has counted nothing in the range, so a healthy cluster shows no red."""
    counted = aggregate("sum", by, f"increase({select(counter)}[$__range] @ end())")
    return f"{expression} and on ({by}) {counted} > 0"


def rare(counter: str, by: str = "") -> str:
    return unless_idle(rate(counter, by), counter, by)


def events(counter: str, by: str = "") -> str:
    return unless_idle(step_increase(counter, by), counter, by)


def labelled(expression: str, label: str, value: str) -> str:
    return f'label_replace({expression}, "{label}", "{value}", "", "")'


def numbered(expression: str, label: str, words: list[str]) -> str:
    """Gives each node the position of its word, from 1, because Grafana maps only values."""
    numbers = (labelled(f"vector({number})", label, word) for number, word in enumerate(words, 1))
    table = "\n  or ".join(numbers)
    return f"max by (node) (({expression}) * on ({label}) group_left () (\n  {table}\n))"
