//! Creation of a cluster: its directory and `cluster.toml`.

use std::io;

use super::ports::{self, Ports};
use super::{LaunchError, failed, name_of};
use kvraft_config::{
    ClusterConfig, ClusterDirectory, ConfigError, Durability, Home, LogFormat, SlowMotion, Timings,
    TlsMode, TlsSettings, Transport, create_file,
};
use kvraft_core_api::Algorithm;

/// Requested settings. `None` keeps the setting of an existing cluster, and means the default for a
/// new one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestedSettings {
    pub nodes: Option<u32>,
    pub consensus: Option<Algorithm>,
    pub transport: Option<Transport>,
    pub durability: Option<Durability>,
    pub record: Option<bool>,
    pub slow: Option<SlowMotion>,
    pub log_format: Option<LogFormat>,
    pub tls: Option<TlsMode>,
    /// Ports. They can also be changed for an existing cluster while it is down.
    pub ports: Ports,
}

/// Default number of nodes of a new cluster.
pub const DEFAULT_NODES: u32 = 5;

/// Creates the cluster that `config` describes, unless it exists. Returns its configuration, and
/// true if the cluster is new.
pub fn create(
    home: &Home,
    config: &ClusterConfig,
    requested: &RequestedSettings,
) -> Result<(ClusterConfig, bool), LaunchError> {
    let directory = home.cluster(&config.name);
    let path = directory.cluster_toml();
    let new = with_requested(config, requested);
    directory.check_owner()?;
    if !path.exists() {
        new.validate().map_err(|message| ConfigError::wrong(&path, message))?;
        directory.create()?;
        ports::choose_for_new(&directory, &new, &requested.ports)?;
        match create_file(&path, new.to_commented_toml().as_bytes()) {
            Ok(()) => return Ok((new, true)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(failed(format!("write {}", path.display()))(error)),
        }
    }
    let existing = ClusterConfig::read(&path)?;
    check_requested(&existing, requested, &directory)?;
    ports::choose(&directory, &existing, &requested.ports)?;
    Ok((existing, false))
}

pub fn with_requested(config: &ClusterConfig, requested: &RequestedSettings) -> ClusterConfig {
    let slow = requested.slow.unwrap_or(config.timings.slow);
    ClusterConfig {
        nodes: requested.nodes.unwrap_or(config.nodes),
        consensus: requested.consensus.unwrap_or(config.consensus),
        transport: requested.transport.unwrap_or(config.transport),
        durability: requested.durability.unwrap_or(config.durability),
        record: requested.record.unwrap_or(config.record),
        log_format: requested.log_format.unwrap_or(config.log_format),
        timings: Timings { slow, ..config.timings.clone() },
        tls: TlsSettings { mode: requested.tls.unwrap_or(config.tls.mode), ..config.tls },
        ..config.clone()
    }
}

/// Refuses requested settings that differ from those of the existing cluster.
fn check_requested(
    existing: &ClusterConfig,
    requested: &RequestedSettings,
    directory: &ClusterDirectory,
) -> Result<(), LaunchError> {
    // After the directory was renamed, the file may still contain the old name.
    let name = name_of(directory);
    let differs = |what, existing: String, asked: String, how: String| {
        let name = name.clone();
        let advice = format!(
            "{how}, choose another --name, or start over after `kvctl cluster down --purge --name \
             {name}`"
        );
        Err(LaunchError::Differs { name, what, existing, asked, advice })
    };
    let set =
        |setting: String| format!("change it with `kvctl config set {setting} --name {name}`");
    if let Some(nodes) = requested.nodes.filter(|nodes| *nodes != existing.nodes) {
        let mut how = "omit -n to use it as it is".to_owned();
        if existing.consensus.capabilities().membership_changes {
            how += &format!(
                ", change its nodes with `kvctl member add --name {name}` and `kvctl member \
                 remove ID --name {name}`"
            );
        }
        return differs("-n", existing.nodes.to_string(), nodes.to_string(), how);
    }
    if let Some(consensus) = requested.consensus.filter(|it| *it != existing.consensus) {
        let how = "omit --consensus to use it as it is".to_owned();
        return differs("--consensus", existing.consensus.to_string(), consensus.to_string(), how);
    }
    if let Some(transport) = requested.transport.filter(|it| *it != existing.transport) {
        let how = "omit --transport to use it as it is".to_owned();
        return differs("--transport", existing.transport.to_string(), transport.to_string(), how);
    }
    if let Some(durability) = requested.durability.filter(|it| *it != existing.durability) {
        let how = format!(
            "omit --durability to use it as it is, {}",
            set(format!("durability={durability}"))
        );
        let (existing, asked) = (existing.durability.to_string(), durability.to_string());
        return differs("--durability", existing, asked, how);
    }
    if let Some(record) = requested.record.filter(|it| *it != existing.record) {
        let how = set(format!("record={record}"));
        return differs("record =", existing.record.to_string(), record.to_string(), how);
    }
    if let Some(slow) = requested.slow.filter(|it| *it != existing.timings.slow) {
        let how = set(format!("timings.slow={}", slow.0));
        return differs("--slow", existing.timings.slow.to_string(), slow.to_string(), how);
    }
    if let Some(format) = requested.log_format.filter(|it| *it != existing.log_format) {
        let how = set(format!("log_format={format}"));
        return differs("--log-format", existing.log_format.to_string(), format.to_string(), how);
    }
    if let Some(mode) = requested.tls.filter(|it| *it != existing.tls.mode) {
        let how = format!("switch it with `kvctl cluster tls {mode} --name {name}`");
        return differs("the TLS mode", existing.tls.mode.to_string(), mode.to_string(), how);
    }
    Ok(())
}
