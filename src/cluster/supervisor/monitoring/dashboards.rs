//! The dashboards of one cluster, without the panels that do not apply to its kind.
//!
//! `dashboards/source` gives a query the field `variants` if some kind of cluster needs another
//! expression, or has nothing to show: `{"etcd": "…", "byzantine": null}`. A panel without queries
//! is left out, and its neighbours take its place.

use serde_json::Value;

/// Dashboard that Grafana shows first.
pub(crate) const HOME_DASHBOARD: &str = "overview.json";

const SHIPPED: [(&str, &str); 6] = [
    (HOME_DASHBOARD, include_str!("assets/overview.json")),
    ("raft.json", include_str!("assets/raft.json")),
    ("storage.json", include_str!("assets/storage.json")),
    ("clients.json", include_str!("assets/clients.json")),
    ("chaos.json", include_str!("assets/chaos.json")),
    ("runbooks.json", include_str!("assets/runbooks.json")),
];

/// Columns of Grafana's grid.
const GRID_WIDTH: u64 = 24;

/// Kind of a cluster, as far as its metrics differ.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Variant {
    CrashTolerant,
    Byzantine,
    Etcd,
}

impl Variant {
    /// Returns the file name and the text of each dashboard.
    pub(crate) fn dashboards(self) -> serde_json::Result<Vec<(&'static str, String)>> {
        SHIPPED.iter().map(|(name, shipped)| Ok((*name, self.adapt(shipped)?))).collect()
    }

    fn adapt(self, dashboard: &str) -> serde_json::Result<String> {
        let mut dashboard: Value = serde_json::from_str(dashboard)?;
        if let Some(panels) = dashboard["panels"].as_array_mut() {
            self.adapt_panels(panels);
            remove_empty_rows(panels);
            close_gaps(panels);
        }
        serde_json::to_string_pretty(&dashboard)
    }

    fn adapt_panels(self, panels: &mut Vec<Value>) {
        panels.retain_mut(|panel| {
            // A collapsed row holds its panels, and an open one precedes them.
            if let Some(Value::Array(collapsed)) = panel.get_mut("panels") {
                self.adapt_panels(collapsed);
            }
            let Some(Value::Array(queries)) = panel.get_mut("targets") else { return true };
            queries.retain_mut(|query| self.adapt_query(query));
            !queries.is_empty()
        });
    }

    /// Returns false if the query does not apply.
    fn adapt_query(self, query: &mut Value) -> bool {
        let name = match self {
            Variant::CrashTolerant => "raft",
            Variant::Byzantine => "byzantine",
            Variant::Etcd => "etcd",
        };
        let variants = query.as_object_mut().and_then(|fields| fields.remove("variants"));
        if let Some(expression) = variants.unwrap_or_default().get(name) {
            query["expr"] = expression.clone();
        }
        query["expr"].is_string()
    }
}

fn remove_empty_rows(panels: &mut Vec<Value>) {
    let is_row = |panel: &Value| panel["type"] == "row";
    for index in (0..panels.len()).rev() {
        let holds_panels = panels[index]["panels"].get(0).is_some();
        let precedes_panels = panels.get(index + 1).is_some_and(|next| !is_row(next));
        if is_row(&panels[index]) && !holds_panels && !precedes_panels {
            panels.remove(index);
        }
    }
}

/// Spreads the panels of each line over the whole width, and moves the lines up.
fn close_gaps(panels: &mut [Value]) {
    let number = |panel: &Value, name: &str| panel["gridPos"][name].as_u64().unwrap_or(1);
    let mut top = 0;
    for line in panels.chunk_by_mut(|one, other| number(one, "y") == number(other, "y")) {
        let total: u64 = line.iter().map(|panel| number(panel, "w")).sum();
        let column = |used: u64| used * GRID_WIDTH / total.max(1);
        let mut used = 0;
        for panel in &mut *line {
            let left = column(used);
            used += number(panel, "w");
            panel["gridPos"]["x"] = left.into();
            panel["gridPos"]["w"] = (column(used) - left).into();
            panel["gridPos"]["y"] = top.into();
        }
        top += line.iter().map(|panel| number(panel, "h")).max().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn panels_without_data_leave_neither_gaps_nor_empty_rows() {
        let place = |x: u64, y: u64, w: u64| json!({ "x": x, "y": y, "w": w, "h": 2 });
        let row =
            |y, panels| json!({ "type": "row", "gridPos": place(0, y, 24), "panels": panels });
        let panel = |variants: Value, x, y| {
            let query = json!({ "expr": "ours", "variants": variants });
            json!({ "gridPos": place(x, y, 8), "targets": [query] })
        };
        let panels = [
            row(0, json!([])),
            panel(json!({ "etcd": null }), 0, 2),
            row(4, json!([])),
            panel(json!({ "etcd": null }), 0, 6),
            panel(json!({ "byzantine": null }), 8, 6),
            panel(json!({ "etcd": "theirs" }), 16, 6),
            row(8, json!([panel(json!({ "etcd": null }), 0, 10)])),
        ];
        let adapted = Variant::Etcd.adapt(&json!({ "panels": panels }).to_string()).unwrap();
        let adapted: Value = serde_json::from_str(&adapted).unwrap();
        let panels = adapted["panels"].as_array().unwrap();
        let places: Vec<_> = panels.iter().map(|panel| panel["gridPos"].clone()).collect();
        assert_eq!(places, [place(0, 0, 24), place(0, 2, 12), place(12, 2, 12)]);
        assert_eq!(panels[1]["targets"], json!([{ "expr": "ours" }]));
        assert_eq!(panels[2]["targets"], json!([{ "expr": "theirs" }]));
    }
}
