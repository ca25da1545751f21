//! Settings of a new cluster, written as `KEY=VALUE`.

use serde_json::Value;

use crate::Global;
use crate::failure::Failure;
use kvraft_config::ClusterConfig;

/// Variable with settings for every new cluster, separated by spaces.
const DEFAULTS_VARIABLE: &str = "KVRAFT_DEFAULTS";

/// Sections of `cluster.toml` that the variable may change. Options decide the rest.
const DEFAULTS_SECTIONS: [&str; 2] = ["timings.", "supervisor."];

/// Returns the settings of a new cluster, before a command applies its options.
pub fn new_config(global: &Global, nodes: u32) -> Result<ClusterConfig, Failure> {
    let mut config = ClusterConfig::new(global.name.clone(), nodes);
    let Some(defaults) = std::env::var_os(DEFAULTS_VARIABLE) else { return Ok(config) };
    let invalid = |why: String| {
        Failure::usage(format!("{DEFAULTS_VARIABLE}: {why}")).next("correct or unset the variable")
    };
    for setting in defaults.to_string_lossy().split_whitespace() {
        if !DEFAULTS_SECTIONS.iter().any(|section| setting.starts_with(section)) {
            let sections = DEFAULTS_SECTIONS.join("` or `");
            return Err(invalid(format!("{setting}: a setting must begin with `{sections}`")));
        }
        config = set(&config, setting).map_err(|why| invalid(format!("{setting}: {why}")))?;
    }
    config.validate().map_err(invalid)?;
    Ok(config)
}

/// Returns `config` with one setting changed.
pub fn set(
    config: &ClusterConfig,
    setting: &str,
) -> Result<ClusterConfig, Box<dyn std::error::Error>> {
    let (path, text) = setting.split_once('=').ok_or("write KEY=VALUE")?;
    let mut all = serde_json::to_value(config)?;
    let mut place = &mut all;
    for key in path.trim().split('.') {
        let table = place.as_object_mut().ok_or("this setting is not a table")?;
        place = table.entry(key).or_insert(Value::Object(Default::default()));
    }
    // A word needs no quotes, which the shell would remove.
    *place = serde_json::to_value(text.trim().parse().unwrap_or(toml::Value::from(text.trim())))?;
    Ok(serde_json::from_value(all)?)
}
