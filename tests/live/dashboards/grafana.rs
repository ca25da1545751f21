//! Panels as Grafana would show them. `tests/grafana_display/display.js` computes them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use crate::support::Background;
use crate::support::programs::in_own_session;
use crate::support::prometheus::Prometheus;

pub const DASHBOARDS: [&str; 5] = ["overview", "raft", "storage", "clients", "chaos"];

/// Time range with which every dashboard opens.
pub const DEFAULT_RANGE: Duration = Duration::from_secs(15 * 60);

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/grafana_display/display.js");

/// Returns the JSON of a dashboard, as users import it.
pub fn shipped(dashboard: &str) -> Value {
    let path = format!("{}/dashboards/{dashboard}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

pub fn panel_of(dashboard: &str, kind: &str, title: &str) -> Value {
    let dashboard = shipped(dashboard);
    let mut panels = dashboard["panels"].as_array().unwrap().iter();
    panels.find(|panel| panel["type"] == kind && panel["title"] == title).unwrap().clone()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Colour {
    Red,
    Yellow,
    Green,
    Purple,
    Grey,
    Other,
}

/// Value of a tile, or the last point of a series.
#[derive(Debug, Deserialize)]
pub struct Shown {
    pub name: String,
    pub text: String,
    /// `None` if there is no value, or if the series ends before the right edge.
    pub number: Option<f64>,
    pub colour: Colour,
}

#[derive(Deserialize)]
pub struct Panel {
    pub title: String,
    pub values: Vec<Shown>,
}

/// Panels of one dashboard at one moment.
#[derive(Deserialize)]
pub struct Screen(pub Vec<Panel>);

impl Screen {
    pub fn panel(&self, title: &str) -> &[Shown] {
        let panel = self.0.iter().find(|panel| panel.title == title);
        &panel.unwrap_or_else(|| panic!("there is no panel `{title}`")).values
    }

    /// Returns the first value of a tile.
    pub fn tile(&self, title: &str) -> &Shown {
        &self.panel(title)[0]
    }

    /// Returns the series or value of this name, if it has a number now.
    pub fn current(&self, title: &str, name: &str) -> Option<&Shown> {
        self.panel(title).iter().find(|it| it.name == name && it.number.is_some())
    }

    /// Returns the rows of a table, each as the legend of its query.
    pub fn rows(&self, title: &str) -> Vec<String> {
        self.panel(title).iter().map(|row| row.name.clone()).collect()
    }

    /// Describes everything that is red.
    pub fn red(&self) -> Vec<String> {
        let mut found = Vec::new();
        for Panel { title, values } in &self.0 {
            let red = values.iter().filter(|it| it.colour == Colour::Red);
            found.extend(red.map(|it| format!("{title}: {} {}", it.name, it.text)));
        }
        found
    }
}

impl fmt::Display for Screen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Panel { title, values } in &self.0 {
            write!(f, "\n  {title}:")?;
            for Shown { name, text, number, colour } in values {
                let age = if number.is_some() { "" } else { ", no number" };
                write!(f, " [{name}: {text}, {colour:?}{age}]")?;
            }
        }
        Ok(())
    }
}

/// Running script. It serves a whole test, because the library takes seconds to load.
pub struct Grafana {
    script: Background,
    dashboards: PathBuf,
}

impl Grafana {
    /// `dashboards` is the directory of the files.
    pub fn start(dashboards: &Path) -> Grafana {
        let modules =
            Path::new(env!("CARGO_TARGET_TMPDIR")).join("../grafana_display/node_modules");
        assert!(modules.exists(), "`make test-system` installs {}", modules.display());
        let mut node = in_own_session("node");
        node.arg(SCRIPT).env("NODE_PATH", modules);
        Grafana { script: Background::start(node), dashboards: dashboards.to_owned() }
    }

    /// Shows the last `range` of the cluster `default`.
    pub fn show(&mut self, prometheus: &Prometheus, dashboard: &str, range: Duration) -> Screen {
        let request = serde_json::json!({
            "dashboard": self.dashboards.join(format!("{dashboard}.json")),
            "prometheus": prometheus.address,
            "cluster": "default",
            "seconds": range.as_secs(),
        });
        self.script.write_input(&format!("{request}\n"));
        serde_json::from_str(&self.script.line()).expect("the script has failed")
    }
}
