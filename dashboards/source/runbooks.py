"""The runbooks of the alerts as a dashboard, so that an alert's link works in any Grafana."""

import re
from pathlib import Path

from layout import LINK, Line, grid
from panels import Json

ROOT = Path(__file__).resolve().parents[2]
RULES = (ROOT / "ops/prometheus/alerts.yml").read_text(encoding="utf-8")
PATH_OF_ALERT = dict(re.findall(r"- alert: (\w+)\n.*?runbook: (\S+)", RULES, re.DOTALL))
PANEL_OF_PATH = {path: at for at, path in enumerate(sorted(set(PATH_OF_ALERT.values())), 1)}
PANEL_OF_ALERT = {alert: PANEL_OF_PATH[path] for alert, path in PATH_OF_ALERT.items()}
UID = "kvraft-runbooks"


def name_the_command(link: re.Match[str]) -> str:
    """Grafana cannot open the project's files, but kvctl prints them."""
    text, target = link.groups()
    path = (ROOT / "ops/runbooks" / target).resolve().relative_to(ROOT)
    if path.suffix != ".md":
        return text
    name = path.stem if path.stem != "README" else path
    return f"{text} (`kvctl help {'runbook' if 'runbooks' in path.parts else 'docs'} {name}`)"


def page(path: str, number: int) -> Json:
    heading, _, text = (ROOT / path).read_text(encoding="utf-8").partition("\n")
    content = re.sub(r"\[([^\]]+)\]\(([^):#]*)(?:#[^)]*)?\)", name_the_command, text)
    options = {"mode": "markdown", "content": content}
    return {"type": "text", "id": number, "title": heading.removeprefix("# "), "options": options}


DASHBOARD = {
    "id": None,
    "uid": UID,
    "title": "kvraft / Runbooks",
    "description": "What to do about each alert.",
    "tags": ["kvraft"],
    "schemaVersion": 39,
    "links": [LINK],
    "timepicker": {"hidden": True},
    "panels": grid(tuple(Line([page(*entry)], height=16) for entry in PANEL_OF_PATH.items())),
}
