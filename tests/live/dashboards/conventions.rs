//! Settings with which Grafana would mislead, checked for every panel and without a cluster.

use std::fs;

use serde_json::Value;

use super::grafana::DASHBOARDS;

/// Returns the location and the settings of each panel of this type.
fn panels(kind: &str) -> Vec<(String, Value)> {
    let mut found = Vec::new();
    for name in DASHBOARDS {
        let path = format!("{}/dashboards/{name}.json", env!("CARGO_MANIFEST_DIR"));
        let dashboard: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
        let all = dashboard["panels"].as_array().unwrap().iter();
        let located = |panel: &Value| (format!("{name}, {}", panel["title"]), panel.clone());
        found.extend(all.filter(|panel| panel["type"] == kind).map(located));
    }
    assert!(!found.is_empty(), "there is no {kind}");
    found
}

/// Over a range, the last value that is not null may be that of a dead process.
#[test]
fn no_tile_or_legend_takes_the_last_value_of_a_range() {
    for (place, panel) in panels("stat").into_iter().chain(panels("table")) {
        for target in panel["targets"].as_array().unwrap() {
            assert!(target["instant"] == true && target["range"] == false, "{place}");
        }
    }
    for (place, panel) in panels("timeseries") {
        assert!(!panel["options"]["legend"]["calcs"].to_string().contains("last"), "{place}");
        assert_eq!(panel["fieldConfig"]["defaults"]["custom"]["spanNulls"], false, "{place}");
    }
}

/// Grafana would use the colour of the lowest threshold, which is that of a good value.
#[test]
fn a_tile_without_data_is_grey() {
    for (place, panel) in panels("stat") {
        let mappings = panel["fieldConfig"]["defaults"]["mappings"].as_array().unwrap();
        let missing = mappings.iter().find(|it| it["options"]["match"] == "null+nan");
        assert!(missing.is_some_and(|it| it["options"]["result"]["color"] == "#808080"), "{place}");
    }
}

/// The fifth colour of Grafana's palette is red.
#[test]
fn no_series_takes_its_colour_from_the_palette() {
    for (place, panel) in panels("timeseries") {
        let mode = panel["fieldConfig"]["defaults"]["color"]["mode"].as_str().unwrap();
        assert!(!mode.starts_with("palette"), "{place}");
    }
}
