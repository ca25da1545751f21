"""The types of panel, with the settings that keep each one from misleading.

Sizes are for a window of 1440 by 900 pixels, with Grafana's side menu open.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import etcd
from promql import Query

Json = dict[str, Any]
# The text and the colour of each value.
Words = Mapping[int, tuple[str, str]]

DATA_SOURCE = {"type": "prometheus", "uid": "${datasource}"}
# Grafana 12 converts this form of the setting, and Grafana 11 knows no other.
WRAPPED = {"custom.cellOptions": {"type": "auto", "wrapText": True}}
GREY = "#808080"
NODE_COLOURS = [
    *("#2FA4E7", "#E377C2", "#17A398", "#A77B4A", "#9AA63A"),
    *("#A9D8F5", "#7FD6C2", "#0B6E8C", "#B5B5B5"),
]
# Without a soft maximum, the axis of an idle chart runs up to 100.
SOFT_MAXIMUM = {"s": 0.01, "bytes": 1024, "Bps": 1024, "percentunit": 0.01}


def override(name: str, settings: Json) -> Json:
    """`name` is that of a series or column, or a regular expression between slashes."""
    return {
        "matcher": {"id": "byRegexp" if name.startswith("/") else "byName", "options": name},
        "properties": [{"id": key, "value": value} for key, value in settings.items()],
    }


def fixed(colour: str) -> Json:
    return {"mode": "fixed", "fixedColor": colour}


def thresholds(base: str = "green", **limits: float) -> Json:
    steps = [{"color": colour, "value": limit} for colour, limit in limits.items()]
    return {"mode": "absolute", "steps": [{"color": base, "value": None}, *steps]}


def mappings(words: Words) -> list[Json]:
    options = {str(key): {"text": text, "color": colour} for key, (text, colour) in words.items()}
    return [{"type": "value", "options": options}] if words else []


def coloured_text(colours: Mapping[str, str]) -> Json:
    """Returns the settings of a column. The keys of `colours` are regular expressions."""
    rules = [{"pattern": key, "result": {"color": colour}} for key, colour in colours.items()]
    return {
        "mappings": [{"type": "regex", "options": rule} for rule in rules],
        "custom.cellOptions": {"type": "color-text"},
    }


def target(query: Query, name: str, instant: bool, form: str) -> Json:
    """`kvctl ops up` applies the `variants`, and Grafana ignores them."""
    variants: Json = {"etcd": etcd.translate(query.expression)} | dict.fromkeys(query.excluded)
    variants = {kind: text for kind, text in variants.items() if text != query.expression}
    return {
        "refId": name,
        "datasource": DATA_SOURCE,
        "expr": query.expression,
        "legendFormat": query.legend,
        "format": form,
        "instant": instant,
        "range": not instant,
    } | ({"variants": variants} if variants else {})


def panel(kind: str, title: str, about: str, queries: Sequence[Query], **settings: Any) -> Json:
    assert "Good" in about, f"{title} does not describe a healthy value"
    # Over a range, the last value may be that of a dead process.
    instant = kind in ("stat", "table")
    # Only these formats give one frame, and subtract Prometheus' cumulative buckets.
    form = kind if kind in ("table", "heatmap") else "time_series"
    names = "ABCDEFGH"
    targets = [target(query, names[at], instant, form) for at, query in enumerate(queries)]
    fields = {"defaults": settings.pop("defaults"), "overrides": settings.pop("overrides", [])}
    head = {"type": kind, "title": title, "description": about, "datasource": DATA_SOURCE}
    return head | {"targets": targets, "fieldConfig": fields} | settings


def tile(
    title: str,
    about: str,
    *queries: Query,
    unit: str = "none",
    levels: Json | None = None,
    levels_by_name: Mapping[str, Json] = {},
    words: Mapping[int, tuple[str, str]] = {},
    empty: str = "no data",
    filled: bool = False,
    **options: Any,
) -> Json:
    """Only a verdict is `filled` with its colour, because a filled tile looks like an alarm."""
    # Without data, Grafana would use the colour of a good value.
    no_data = {"type": "special", "options": {"match": "null+nan", "result": {"color": GREY}}}
    defaults = {
        "unit": unit,
        "noValue": empty,
        "color": {"mode": "thresholds"},
        "thresholds": levels or thresholds("text"),
        "mappings": [*mappings(words), no_data],
    }
    # Automatic sizes make several values illegible, and other modes drop their names.
    has_several = len(queries) > 1 or "{{" in queries[0].legend
    options = {
        "colorMode": "background_solid" if filled else "value",
        "graphMode": "none",
        "justifyMode": "center",
        "orientation": "vertical",
        "percentChangeColorMode": "standard",
        "reduceOptions": {"calcs": ["lastNotNull"]},
        "showPercentChange": False,
        "text": {"titleSize": 13, "valueSize": 18 if has_several else 28},
        "textMode": "value_and_name" if has_several else "value",
        "wideLayout": False,
    } | options
    overrides = [override(name, {"thresholds": steps}) for name, steps in levels_by_name.items()]
    return panel(
        "stat", title, about, queries, defaults=defaults, overrides=overrides, options=options
    )


def legend(*calculations: str) -> Json:
    """A list shows more series than a table. A last value could be that of a dead process."""
    return {"showLegend": True, "displayMode": "list", "placement": "bottom", "calcs": calculations}


def chart(
    title: str,
    about: str,
    *queries: Query,
    unit: str,
    style: str = "lines",
    colour: str = "blue",
    colours: Mapping[str, str] = {},
    empty: str = "none in this time range",
) -> Json:
    """The styles are `lines`, `steps`, `log` for durations, `stack` for rates, `bars` for events.

    A series without an entry in `colours` gets that of its node, or a shade of `colour`. Grafana's
    palette would make the fifth series red. A node's second series is dashed.
    """
    is_stacked = style in ("stack", "bars")
    custom: Json = {
        "drawStyle": "bars" if style == "bars" else "line",
        "lineInterpolation": "stepAfter" if style == "steps" else "linear",
        "stacking": {"mode": "normal" if is_stacked else "none", "group": "A"},
        # A stacked series at zero would draw its line over the one below, and the fills of
        # several lines add up to grey.
        "lineWidth": 0 if is_stacked else 1,
        "fillOpacity": {"stack": 70, "bars": 100}.get(style, 0),
        # A quantile has no value while nothing happens, and a line needs two values.
        "showPoints": "never" if is_stacked else "auto",
        "pointSize": 4,
    }
    if style == "log":
        custom["scaleDistribution"] = {"type": "log", "log": 10}
    else:
        custom |= {"axisSoftMin": 0, "axisSoftMax": SOFT_MAXIMUM.get(unit, 1)}
    # "No data" would not tell an idle chart from a failed scrape.
    defaults: Json = {"unit": unit, "noValue": empty, "custom": custom}
    defaults["color"] = {"mode": "shades", "fixedColor": colour}
    overrides = []
    of_nodes = [query.legend for query in queries if "node {{" in query.legend]
    for number, shade in enumerate(NODE_COLOURS if of_nodes else [], 1):
        # A host's name counts by its last digit.
        pattern = rf"/.*node (\S*[^\d\s])?{number}( .*|$)/"
        overrides.append(override(pattern, {"color": fixed(shade)}))
    for second in of_nodes[1:]:
        dashes = {"custom.lineStyle": {"fill": "dash", "dash": [4, 4]}}
        overrides.append(override(f"/.*{second.partition('}}')[2]}$/", dashes))
    overrides += [override(name, {"color": fixed(shade)}) for name, shade in colours.items()]
    options = {"legend": legend(), "tooltip": {"mode": "multi", "sort": "desc"}}
    result = panel(
        "timeseries", title, about, queries, defaults=defaults, overrides=overrides, options=options
    )
    if style == "bars":
        # With a step for each pixel, a bar would be invisible.
        result["maxDataPoints"] = 60
        # A bar covers the step before its point, in which the events happened.
        custom |= {"barAlignment": -1, "barWidthFactor": 1}
    if style == "bars" or unit == "none":
        defaults["decimals"] = 0
    return result


def timeline(title: str, about: str, *queries: Query, words: Words, **options: Any) -> Json:
    """A query must always have a series, or Grafana complains about the response."""
    # With thresholds for its colours, Grafana would replace each value by its band.
    custom = {"fillOpacity": 85, "lineWidth": 0}
    defaults = {"color": fixed("blue"), "mappings": mappings(words), "custom": custom}
    options = {
        "legend": legend(),
        "tooltip": {"mode": "single", "sort": "none"},
        "mergeValues": True,
        "rowHeight": 0.85,
        # Grafana cuts the text of a short state, so that "pre-candidate" reads "pre-can".
        "showValue": "never",
    } | options
    return panel("state-timeline", title, about, queries, defaults=defaults, options=options)


def table(
    title: str,
    about: str,
    *queries: Query,
    columns: Mapping[str, str],
    steps: Sequence[Json] = (),
    styles: Mapping[str, Json] = {},
    empty: str = "no data",
    header: bool = True,
) -> Json:
    """`columns` gives the fields their titles. `steps` are transformations that come first."""
    # A table shows one frame at a time, and each query gives one.
    merge = [{"id": "merge", "options": {}}] if len(queries) > 1 else []
    choose = {"id": "filterFieldsByName", "options": {"include": {"names": list(columns)}}}
    places = {name: place for place, name in enumerate(columns)}
    organize = {"id": "organize", "options": {"indexByName": places, "renameByName": columns}}
    # At the default of 150 pixels for each column, the last ones scroll out of view.
    custom = {"align": "left", "cellOptions": {"type": "auto"}, "inspect": False, "minWidth": 60}
    return panel(
        "table",
        title,
        about,
        queries,
        defaults={"noValue": empty, "unit": "none", "color": fixed("text"), "custom": custom},
        overrides=[override(name, style) for name, style in styles.items()],
        options={"showHeader": header, "frameIndex": 0, "cellHeight": "sm"},
        transformations=[*merge, *steps, choose, organize],
    )


def sort_by(field: str, descending: bool = False) -> Json:
    return {"id": "sortBy", "options": {"sort": [{"field": field, "desc": descending}]}}


def heatmap(title: str, about: str, buckets: str) -> Json:
    scheme = {"mode": "scheme", "scheme": "Blues", "steps": 64, "reverse": False}
    options = {
        # Grafana would sort the counts of Prometheus' buckets into buckets again.
        "calculate": False,
        "cellValues": {"unit": "ops"},
        "color": scheme | {"fill": "dark-blue", "exponent": 0.5},
        "exemplars": {"color": GREY},
        "filterValues": {"le": 1e-9},
        "legend": {"show": True},
        "showValue": "never",
        "tooltip": {"mode": "single"},
        "yAxis": {"unit": "s"},
    }
    return panel("heatmap", title, about, [Query("{{le}}", buckets)], defaults={}, options=options)
