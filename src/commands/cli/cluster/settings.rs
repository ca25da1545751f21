//! Settings of a new cluster, written as `KEY=VALUE`.

use crate::Global;
use crate::failure::Failure;
use kvraft_config::settings::{self, Change, Edit, EditError};
use kvraft_config::{ClusterConfig, ClusterDirectory, Regions};
use kvraft_supervisor::engine::{Engine, Feature};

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
        config = apply(&config, setting).map_err(|why| invalid(format!("{setting}: {why}")))?;
    }
    config.validate().map_err(invalid)?;
    Ok(config)
}

fn apply(config: &ClusterConfig, setting: &str) -> Result<ClusterConfig, EditError> {
    setting.parse::<Edit>()?.apply(config)
}

fn refuse(setting: &str, error: EditError) -> Failure {
    Failure::usage(format!("--set {setting}: {error}"))
}

fn parse(settings: &[String]) -> Result<Vec<Edit>, Failure> {
    settings.iter().map(|it| it.parse().map_err(|error| refuse(it, error))).collect()
}

/// Refuses settings that `engine` would ignore.
pub fn check_engine(engine: &dyn Engine, edits: &[Edit]) -> Result<(), Failure> {
    let sets_timings = edits.iter().any(|edit| edit.setting.section() == "timings");
    let takes_settings = engine.supports(Feature::NodeSettings);
    if sets_timings && !takes_settings {
        return Err(Failure::usage("etcd takes its timings from flags")
            .next("for example: --etcd-flag=--election-timeout=500"));
    }
    if edits.iter().any(|edit| edit.setting.section() == "requests") && !takes_settings {
        return Err(Failure::usage("etcd takes its limits on requests from flags")
            .next("for example: --etcd-flag=--max-txn-ops=1024"));
    }
    Ok(())
}

/// Turns `SECTION={a=1,b=2}` into edits that restore the section's defaults, and set these keys.
fn edits_of(config: &ClusterConfig, setting: &str) -> Result<Vec<Edit>, EditError> {
    let (section, value) = setting.split_once('=').ok_or(EditError::NoValue)?;
    let Ok(toml::Value::Table(table)) = value.trim().parse() else {
        return Ok(vec![setting.parse()?]);
    };
    let prefix = format!("{}.", section.trim());
    let mut edits = Vec::new();
    let all = settings::current(config);
    for old in all.iter().filter(|current| current.key.starts_with(&prefix)) {
        edits.push(Edit::unset(&old.key)?);
    }
    for (key, value) in table {
        edits.extend(edits_of(config, &format!("{prefix}{key}={value}"))?);
    }
    Ok(edits)
}

/// Returns `config` with the values of `--set`.
pub fn set_all(
    mut config: ClusterConfig,
    engine: &dyn Engine,
    settings: &[String],
) -> Result<ClusterConfig, Failure> {
    for setting in settings {
        let edits = edits_of(&config, setting).map_err(|error| refuse(setting, error))?;
        check_engine(engine, &edits)?;
        for edit in edits {
            config = edit.apply(&config).map_err(|error| refuse(setting, error))?;
        }
    }
    config.validate().map_err(Failure::usage)?;
    Ok(config)
}

/// Same as [`set_all`] for a cluster that stays, whose name must be that of its directory.
pub fn for_up(
    config: ClusterConfig,
    engine: &dyn Engine,
    settings: &[String],
) -> Result<ClusterConfig, Failure> {
    if let Some(edit) = parse(settings)?.iter().find(|it| it.setting.change == Change::Never) {
        return Err(Failure::usage(format!("--set cannot choose `{}`", edit.key()))
            .next("use the options --name, --nodes, --regions, --consensus and --transport"));
    }
    set_all(config, engine, settings)
}

/// Gives a new cluster its regions, and election timeouts that fit them. Refuses other regions for
/// an existing one. `settings` are the values of `--set`, which may change the round trips.
pub fn spread(
    config: &mut ClusterConfig,
    regions: &Regions,
    settings: &[String],
    directory: &ClusterDirectory,
) -> Result<(), Failure> {
    config.regions = Some(regions.clone());
    if ClusterConfig::read(&directory.cluster_toml()).is_ok_and(|old| old.regions != config.regions)
    {
        return Err(Failure::usage(format!(
            "the cluster `{}` exists with other regions",
            config.name
        ))
        .next("regions never change: start another cluster with --name"));
    }
    // The caller reports the settings that are wrong.
    let mut given = settings.iter().filter_map(|setting| apply(config, setting).ok()?.round_trips);
    let round_trips = given.next_back().unwrap_or_default();
    config.timings.fit(regions, &round_trips);
    Ok(())
}

/// Refuses an option that contradicts `--set`.
pub fn check_agrees(by_set: &ClusterConfig, by_options: &ClusterConfig) -> Result<(), Failure> {
    if by_set != by_options {
        return Err(Failure::usage("--set and another option give one setting different values"));
    }
    Ok(())
}

/// True if one of the values of `--set` is for `key`.
pub fn is_given(config: &ClusterConfig, settings: &[String], key: &str) -> bool {
    let mut edits = settings.iter().flat_map(|setting| edits_of(config, setting)).flatten();
    edits.any(|edit| edit.has_value() && edit.key() == key)
}

/// Accepts `--set` for an existing cluster only if it changes nothing, so that a command line can
/// be repeated.
pub fn check_existing(
    global: &Global,
    directory: &ClusterDirectory,
    settings: &[String],
) -> Result<(), Failure> {
    for setting in settings {
        let existing = ClusterConfig::read(&directory.cluster_toml())?;
        if apply(&existing, setting).map_err(|error| refuse(setting, error))? != existing {
            let why = format!("the cluster `{}` exists with another value", global.name);
            return Err(Failure::usage(format!("--set {setting}: {why}"))
                .suggest("change it", global.command("config set").arg(setting)));
        }
    }
    Ok(())
}
