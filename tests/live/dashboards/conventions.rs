//! Settings with which Grafana would mislead, checked for every panel and without a cluster.
//!
//! Grafana's library lacks the code that draws the panels. So the rules come from reading that
//! code, and name the function that they depend on. Each rule has mistakes that it must refuse.

use std::fs;

use serde_json::{Value, json};

use super::grafana::DASHBOARDS;

const TYPES: [&str; 6] = ["heatmap", "row", "stat", "state-timeline", "table", "timeseries"];

/// Panels or annotations, each with its location.
type Items = Vec<(String, Value)>;

/// Returns the items of the list at `pointer` in each dashboard.
fn items(pointer: &str, name_key: &str) -> Items {
    let mut found = Vec::new();
    for name in DASHBOARDS {
        let path = format!("{}/dashboards/{name}.json", env!("CARGO_MANIFEST_DIR"));
        let dashboard: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
        for item in list(dashboard.pointer(pointer).unwrap()) {
            found.push((format!("{name}, {}", item[name_key]), item.clone()));
        }
    }
    found
}

fn panels(types: &[&str]) -> Items {
    let mut panels = items("/panels", "title");
    panels.retain(|(_, panel)| types.contains(&text(&panel["type"])));
    panels
}

/// Asserts that each item obeys `rule`, and that each mistake makes some item break it. A mistake
/// is a JSON pointer and a value to put there.
#[track_caller]
fn check(items: Items, mistakes: &[(&str, Value)], rule: impl Fn(&Value) -> bool) {
    let broken: Vec<_> = items.iter().filter(|(_, it)| !rule(it)).map(|(place, _)| place).collect();
    assert!(broken.is_empty(), "these break the rule: {broken:#?}");
    for (pointer, value) in mistakes {
        let is_refused = items.iter().any(|(_, item)| {
            let mut item = item.clone();
            let Some(setting) = item.pointer_mut(pointer) else { return false };
            *setting = value.clone();
            !rule(&item)
        });
        assert!(is_refused, "the rule allows {value} at {pointer}");
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn defaults(panel: &Value) -> &Value {
    &panel["fieldConfig"]["defaults"]
}

fn queries(panel: &Value) -> impl Iterator<Item = &str> {
    list(&panel["targets"]).iter().map(|target| text(&target["expr"]))
}

/// Returns the default of a setting, and its value in each override.
fn values_of<'p>(panel: &'p Value, id: &'p str) -> impl Iterator<Item = &'p Value> {
    let overrides = list(&panel["fieldConfig"]["overrides"]).iter();
    let properties = overrides.flat_map(|it| list(&it["properties"]));
    let values = properties.filter(move |it| it["id"] == id).map(|it| &it["value"]);
    values.chain([&defaults(panel)[id]])
}

/// Read the source of a new type before you add it. A collapsed row hides its panels from the
/// tests.
#[test]
fn the_rules_cover_every_panel() {
    let mistakes = [("/type", json!("gauge")), ("/collapsed", json!(true))];
    check(items("/panels", "title"), &mistakes, |panel| {
        TYPES.contains(&text(&panel["type"])) && panel["collapsed"] != true
    });
}

/// Over a range, the last value that is not null may be that of a dead process.
#[test]
fn no_tile_or_legend_takes_the_last_value_of_a_range() {
    check(panels(&["stat", "table"]), &[("/targets/0/range", json!(true))], |panel| {
        list(&panel["targets"]).iter().all(|it| it["instant"] == true && it["range"] == false)
    });
    check(panels(&["timeseries"]), &[("/options/legend/calcs", json!(["last"]))], |panel| {
        !panel["options"]["legend"]["calcs"].to_string().contains("last")
    });
}

/// `nullToValue` fills each gap with `noValue` if that is a number or empty.
#[test]
fn a_gap_stays_a_gap() {
    let mistakes = [
        ("/fieldConfig/defaults/custom/spanNulls", json!(true)),
        ("/fieldConfig/defaults/noValue", json!("0")),
    ];
    check(panels(&["timeseries", "state-timeline"]), &mistakes, |panel| {
        let is_number = |text: &str| text.is_empty() || text.parse::<f64>().is_ok();
        matches!(defaults(panel)["custom"]["spanNulls"], Value::Null | Value::Bool(false))
            && !defaults(panel)["noValue"].as_str().is_some_and(is_number)
    });
}

/// Grafana would use the colour of the lowest threshold, which is that of a good value.
#[test]
fn a_tile_without_data_is_grey() {
    check(panels(&["stat"]), &[("/fieldConfig/defaults/mappings", json!([]))], |panel| {
        let mut mappings = list(&defaults(panel)["mappings"]).iter().map(|it| &it["options"]);
        mappings.any(|it| it["match"] == "null+nan" && it["result"]["color"] == "#808080")
    });
}

/// In the other modes, `getTextValues` drops the names, always or while only one value exists.
#[test]
fn a_tile_with_several_values_names_them() {
    check(panels(&["stat"]), &[("/options/textMode", json!("auto"))], |panel| {
        let targets = list(&panel["targets"]);
        let has_several = targets.len() > 1 || text(&targets[0]["legendFormat"]).contains("{{");
        !has_several || panel["options"]["textMode"] == "value_and_name"
    });
}

/// The fifth colour of Grafana's palette is red.
#[test]
fn no_series_takes_its_colour_from_the_palette() {
    let mistakes = [("/fieldConfig/defaults/color/mode", json!("palette-classic"))];
    check(panels(&["timeseries"]), &mistakes, |panel| {
        values_of(panel, "color").all(|it| it["mode"] == "fixed" || it["mode"] == "shades")
    });
}

/// A quantile or a ratio has no value while nothing happens, and a line needs two values.
/// `preparePlotConfigBuilder` draws a point between two gaps if `showPoints` is `auto`.
#[test]
fn a_single_value_between_gaps_is_drawn() {
    let mistakes = [("/fieldConfig/defaults/custom/showPoints", json!("never"))];
    check(panels(&["timeseries"]), &mistakes, |panel| {
        let has_gaps = queries(panel).any(|it| it.contains("quantile(") || it.contains(" / "));
        !has_gaps || defaults(panel)["custom"]["showPoints"] == "auto"
    });
}

/// Without `noValue`, `PanelDataErrorView` says "No data", as it does if the scrapes fail.
#[test]
fn a_panel_that_hides_idle_series_says_why_it_is_empty() {
    let mistakes = [("/fieldConfig/defaults/noValue", Value::Null)];
    check(panels(&["stat", "table", "timeseries"]), &mistakes, |panel| {
        let may_be_empty = queries(panel).all(|it| it.ends_with("> 0") || it.ends_with(">= 0"));
        !may_be_empty || defaults(panel)["noValue"].is_string()
    });
}

/// In the mode `thresholds`, `prepareTimelineFields` replaces each value by its threshold's band,
/// and so loses the mappings.
#[test]
fn a_timeline_shows_its_mappings() {
    let in_override = json!({ "id": "color", "value": { "mode": "thresholds" } });
    let mistakes = [
        ("/fieldConfig/defaults/color/mode", json!("thresholds")),
        ("/fieldConfig/overrides/0/properties/0", in_override),
    ];
    check(panels(&["state-timeline"]), &mistakes, |panel| {
        values_of(panel, "color").all(|colour| colour["mode"] == "fixed")
    });
}

/// `getFillColor` replaces the opacity of a colour unless it has the form `#rrggbbaa`. So
/// `transparent` becomes black in the dark theme.
#[test]
fn an_invisible_state_is_not_drawn_in_black() {
    let mistakes = [("/fieldConfig/defaults/mappings/0/options/0/color", json!("transparent"))];
    check(panels(&["state-timeline"]), &mistakes, |panel| {
        let settings = panel["fieldConfig"].to_string();
        !settings.contains("transparent") && !settings.contains("rgba(")
    });
}

/// Without a series, `prepareTimelineFields` complains about the response instead of showing
/// `noValue`. The metric `up` always exists.
#[test]
fn a_timeline_always_has_a_row() {
    let mistakes = [("/targets/0/expr", json!("kvraft_chaos_faults > 0"))];
    check(panels(&["state-timeline"]), &mistakes, |panel| {
        let mut fallbacks = queries(panel).filter_map(|query| query.rsplit(" or ").next());
        fallbacks.any(|it| it.contains("(up{") && !it.contains("kvraft_"))
    });
}

/// Prometheus' buckets are cumulative, and `transformV2` subtracts them only for this format. With
/// `calculate`, `prepareHeatmapData` would sort their counts into buckets again.
#[test]
fn a_heatmap_takes_its_buckets_from_prometheus() {
    let mistakes = [
        ("/targets/0/format", json!("time_series")),
        ("/targets/0/legendFormat", json!("up to {{le}}")),
        ("/targets/0/expr", json!("sum by (le, node) (buckets)")),
        ("/options/calculate", json!(true)),
    ];
    check(panels(&["heatmap"]), &mistakes, |panel| {
        // The panel shows only one histogram.
        let [target] = list(&panel["targets"]) else { return false };
        text(&target["expr"]).starts_with("sum by (le) ")
            && target["format"] == "heatmap"
            && target["legendFormat"] == "{{le}}"
            && panel["options"]["calculate"] == false
    });
}

/// `TablePanel` shows one frame at a time. A query gives one in this format, and else one for each
/// series.
#[test]
fn a_table_gets_one_frame() {
    let mistakes = [("/targets/0/format", json!("time_series")), ("/transformations", json!([]))];
    check(panels(&["table"]), &mistakes, |panel| {
        let targets = list(&panel["targets"]);
        targets.iter().all(|target| target["format"] == "table")
            && (targets.len() == 1 || panel["transformations"][0]["id"] == "merge")
    });
}

/// `computeColWidths` keeps each column at its least width, and the last ones scroll out of view.
#[test]
fn every_column_of_a_table_is_in_view() {
    const DEFAULT_MIN_PIXELS: u64 = 150;
    /// Usable width of a column of the dashboard's grid, in a window of 1366 pixels.
    const GRID_PIXELS: u64 = 50;
    check(panels(&["table"]), &[("/fieldConfig/defaults/custom/minWidth", Value::Null)], |panel| {
        let organize = list(&panel["transformations"]).last().unwrap();
        let columns = organize["options"]["indexByName"].as_object().unwrap().len() as u64;
        let least = defaults(panel)["custom"]["minWidth"].as_u64().unwrap_or(DEFAULT_MIN_PIXELS);
        columns * least <= panel["gridPos"]["w"].as_u64().unwrap() * GRID_PIXELS
    });
}

/// `calculatePrometheusInterval` lets the step grow with the time range, so a fixed window misses
/// the events between two steps.
#[test]
fn no_query_looks_back_for_a_fixed_time() {
    let follows_the_range = |query: &str| {
        let mut windows = query.split('[').skip(1);
        windows.all(|it| it.starts_with("$__rate_interval]") || it.starts_with("$__range]"))
    };
    let fixed = json!("increase(events_total[15s])");
    check(items("/annotations/list", "name"), &[("/target/expr", fixed.clone())], |annotation| {
        let query = text(&annotation["target"]["expr"]);
        !query.contains('[') && query.contains(" offset $__interval")
    });
    check(panels(&TYPES), &[("/targets/0/expr", fixed)], |panel| {
        queries(panel).all(follows_the_range)
    });
}
