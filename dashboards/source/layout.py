"""A whole dashboard: its grid, variables, annotations and links."""

import copy
from dataclasses import dataclass, field

from panels import DATA_SOURCE, Json
from promql import CLUSTER, NODE_FILTER, step_increase

GRID_WIDTH = 24


@dataclass
class Line:
    """Panels side by side. A title fits into a sixth of the width, and a chart into a third."""

    panels: list[Json]
    height: int = 8
    widths: list[int] = field(default_factory=list)


@dataclass
class Row:
    """A heading above lines. The panels of an optional feature begin `collapsed`."""

    title: str
    collapsed: Line | None = None


def place(line: Line, top: int) -> list[Json]:
    widths = line.widths or [GRID_WIDTH // len(line.panels)] * len(line.panels)
    assert sum(widths) == GRID_WIDTH, [panel["title"] for panel in line.panels]
    placed = copy.deepcopy(line.panels)
    for at, (panel, width) in enumerate(zip(placed, widths, strict=True)):
        panel["gridPos"] = {"x": sum(widths[:at]), "y": top, "w": width, "h": line.height}
    return placed


def grid(parts: tuple[Line | Row, ...]) -> list[Json]:
    panels: list[Json] = []
    top = 0
    for part in parts:
        if isinstance(part, Row):
            held = place(part.collapsed, top + 1) if part.collapsed else []
            row = {"type": "row", "title": part.title, "collapsed": bool(held), "panels": held}
            part = Line([row], height=1)
        panels += place(part, top)
        top += part.height
    return panels


def annotation(name: str, colour: str, counter: str, title: str, label: str = "") -> Json:
    """Grafana 10 and 11 read the query from `expr` and `step`, and later versions from `target`."""
    expression = f"{step_increase(counter, label)} > 0"
    return {
        "name": name,
        "enable": True,
        "iconColor": colour,
        "datasource": DATA_SOURCE,
        "expr": expression,
        "step": "1s",
        "target": {"refId": "A", "datasource": DATA_SOURCE, "expr": expression, "interval": "1s"},
        "titleFormat": title,
        "textFormat": f"{{{{{label}}}}}" if label else "",
    }


# The last one is drawn on top. A fault often causes an election in the same second.
ANNOTATIONS = [
    annotation("Elections", "orange", "kvraft_supervisor_leader_changes_total", "leader changed"),
    annotation("Faults", "purple", "kvraft_chaos_injections_total", "fault", "kind"),
]


def variable(name: str, series: str) -> Json:
    query = f"label_values({series}, {name})"
    return {
        "type": "query",
        "name": name,
        "label": name.title(),
        "datasource": DATA_SOURCE,
        "query": {"refId": "A", "query": query},
        "definition": query,
        # Again for each time range, and in numerical order.
        "refresh": 2,
        "sort": 3,
    }


SOURCE = {"type": "datasource", "name": "datasource", "label": "Data source", "query": "prometheus"}
NODE = variable("node", f"kvraft_term{{{CLUSTER}}}") | {
    "multi": True,
    "includeAll": True,
    "allValue": ".*",
    "current": {"selected": True, "text": ["All"], "value": ["$__all"]},
}

# A button for each dashboard would wrap, and push the panels down.
LINK = {
    "type": "dashboards",
    "title": "Dashboards",
    "tags": ["kvraft"],
    "asDropdown": True,
    "includeVars": True,
    "keepTime": True,
    "targetBlank": False,
    "icon": "external link",
    "tooltip": "",
}


def dashboard(
    name: str, about: str, *parts: Line | Row, selects_nodes: bool = False, switches: bool = True
) -> Json:
    """The `switches` of the annotations give the controls a second line."""
    panels = grid(parts)
    held = [panel for row in panels for panel in row.get("panels", [])]
    for number, panel in enumerate(panels + held, 1):
        panel["id"] = number
        for target in [] if selects_nodes else panel.get("targets", []):
            target["expr"] = NODE_FILTER.sub("", target["expr"])
            if etcd := target.get("variants", {}).get("etcd"):
                target["variants"]["etcd"] = NODE_FILTER.sub("", etcd)
    variables = [SOURCE, variable("cluster", "kvraft_build_info")]
    return {
        "id": None,
        "uid": f"kvraft-{name.lower()}",
        "title": f"kvraft / {name}",
        "description": about,
        "tags": ["kvraft"],
        "schemaVersion": 39,
        "time": {"from": "now-15m", "to": "now"},
        "refresh": "5s",
        "graphTooltip": 1,
        "links": [LINK],
        "annotations": {"list": [entry | {"hide": not switches} for entry in ANNOTATIONS]},
        "templating": {"list": [*variables, NODE] if selects_nodes else variables},
        "panels": panels,
    }
