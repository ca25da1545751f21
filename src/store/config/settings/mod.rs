//! The settings of `cluster.toml` as a list, each with its meaning.
//!
//! The [catalog](SETTINGS) is the only place that describes them. The comments of a new file,
//! `kvctl config` and `docs/settings.md` all come from it.

mod catalog;
mod edit;
pub mod migration;
mod new_file;

#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::{ClusterConfig, ClusterName};
pub use catalog::SETTINGS;
pub use edit::{Edit, EditError, EditedFile};

#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    /// Section and name, such as `storage.quota`.
    pub key: &'static str,
    pub meaning: &'static str,
    pub change: Change,
    /// A value as TOML, for a setting that has none by default.
    pub example: Option<&'static str>,
}

/// The step that a new value of a setting needs in an existing cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Only the supervisor uses it.
    AtOnce,
    /// Each node gets it at its next start.
    RestartNodes,
    /// Nodes with different values could serve stale reads.
    DownAndUp,
    /// The nodes must pass through the modes in between.
    SwitchTls,
    /// The log or the identity of the cluster depends on it.
    Never,
}

/// A setting with its value in one cluster.
#[derive(Debug)]
pub struct Current {
    /// Key of the value. It names a node or a user if the value applies only to that one.
    pub key: String,
    pub setting: &'static Setting,
    /// Null if the setting is not set.
    pub value: Value,
}

impl Setting {
    /// Returns the key without its section.
    pub fn name(&self) -> &'static str {
        self.key.rsplit('.').next().unwrap_or(self.key)
    }

    pub fn section(&self) -> &'static str {
        self.key.rsplit_once('.').map_or("", |(section, _)| section)
    }

    /// Returns the value of a new cluster, or null if there is none or each cluster has its own.
    pub fn default_value(&self) -> Value {
        if matches!(self.key, "name" | "id" | "nodes") {
            return Value::Null;
        }
        let config = ClusterConfig::new(ClusterName::default(), 1);
        self.value_in(&all_values(&config))
    }

    /// Returns the setting with this name, which may lack its unit. No two have the same.
    fn named(name: &str) -> Option<&'static Setting> {
        let has_name = |setting: &&Setting| {
            let rest = setting.name().strip_prefix(name);
            matches!(rest, Some("" | "_millis" | "_seconds" | "_bytes"))
        };
        SETTINGS.iter().find(has_name)
    }

    fn value_in(&self, values: &Value) -> Value {
        self.key.split('.').fold(values, |table, part| &table[part]).clone()
    }
}

/// Returns every setting, and then the values for single users and nodes.
pub fn current(config: &ClusterConfig) -> Vec<Current> {
    let values = all_values(config);
    let common = SETTINGS.iter().map(|setting| Current {
        key: setting.key.to_owned(),
        setting,
        value: setting.value_in(&values),
    });
    let mut all = Vec::from_iter(common);
    for (section, table) in own_sections(&values) {
        for (name, value) in table.as_object().into_iter().flatten() {
            let Some(setting) = Setting::named(name) else { continue };
            all.push(Current { key: format!("{section}.{name}"), setting, value: value.clone() });
        }
    }
    all
}

/// Returns the sections for single users and nodes, each with its values.
fn own_sections(values: &Value) -> Vec<(String, &Value)> {
    let parents = [
        ("clients.limits.users", &values["clients"]["limits"]["users"]),
        ("node", &values["node"]),
    ];
    let mut sections = Vec::new();
    for (parent, tables) in parents {
        for (name, table) in tables.as_object().into_iter().flatten() {
            sections.push((format!("{parent}.{}", toml_edit::Key::new(name)), table));
        }
    }
    sections
}

fn all_values(config: &ClusterConfig) -> Value {
    serde_json::to_value(config).unwrap_or_default()
}

/// Returns a value as the file spells it.
pub fn as_toml(value: &Value) -> String {
    match value {
        Value::String(text) => toml::Value::from(text.as_str()).to_string(),
        Value::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(as_toml)).join(", "))
        }
        other => other.to_string(),
    }
}
