//! The engine that a user has chosen for a new cluster.

use std::path::Path;

use super::etcd_program::{check_program, find_program};
use kvraft_config::etcd::{EtcdSettings, settings_file};
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_supervisor::engine::{Engine, EngineSettings, Etcd, Kvraft, etcd_settings};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::settings_check::check_files;

const GATEWAY_ERRORS_OF_ETCD: &str =
    "--gateway-errors does not apply to etcd, which has the errors of its own version";

const CHOOSE_ANOTHER_NAME: &str =
    "choose another --name, or remove this cluster with `cluster down --purge`";

/// One of the engines.
#[derive(Clone, Copy, Debug)]
pub struct EngineName(&'static dyn Engine);

impl EngineName {
    pub const ALL: [EngineName; 2] = [EngineName(&Kvraft), EngineName(&Etcd)];

    pub fn as_str(self) -> &'static str {
        self.0.name()
    }
}

#[derive(Clone, Copy)]
pub struct EngineChoice<'a> {
    /// `None` for the default, or for the engine that an existing cluster has.
    pub name: Option<EngineName>,
    /// Program of the engine. `None` looks for one on `PATH`.
    pub binary: Option<&'a Path>,
    /// Flags to pass on to that program.
    pub flags: &'a [String],
    pub gateway_errors: Option<GatewayErrors>,
}

impl EngineChoice<'_> {
    pub fn engine(self) -> &'static dyn Engine {
        self.name.map_or(&Kvraft, |name| name.0)
    }

    /// Returns the name of the engine, unless it is the default.
    pub fn name_unless_default(self) -> Option<&'static str> {
        self.is_etcd().then(|| Etcd.name())
    }

    /// Finds the engine's program, checks it, and adapts the `config` of a new cluster.
    pub async fn resolve(self, config: &mut ClusterConfig) -> Result<EngineSettings, Failure> {
        if !self.is_etcd() {
            if self.has_settings() {
                return Err(Failure::usage("--binary and --etcd-flag need --engine etcd"));
            }
            if let Some(errors) = self.gateway_errors {
                config.clients.gateway_errors = errors;
            }
            return Ok(EngineSettings::default());
        }
        if self.gateway_errors.is_some() {
            return Err(Failure::usage(GATEWAY_ERRORS_OF_ETCD));
        }
        let settings = EtcdSettings::new(find_program(self.binary)?, self.flags.to_vec());
        settings.check_flags().map_err(Failure::usage)?;
        settings.apply_to(config);
        check_config(&Etcd, config)?;
        config.validate().map_err(Failure::usage)?;
        check_program(&settings).await?;
        Ok(settings.into())
    }

    /// Refuses a choice that differs from the one with which the cluster was created.
    pub fn check_existing(self, directory: &ClusterDirectory) -> Result<(), Failure> {
        let path = directory.path();
        let existing = kvraft_supervisor::engine::of(path).name();
        if self.name.is_some_and(|name| name.as_str() != existing)
            || (self.has_settings() && existing != Etcd.name())
        {
            let why = format!("this cluster exists with the engine {existing}");
            return Err(Failure::usage(why).next(CHOOSE_ANOTHER_NAME));
        }
        if let Some(wanted) = self.gateway_errors {
            if existing == Etcd.name() {
                return Err(Failure::usage(GATEWAY_ERRORS_OF_ETCD));
            }
            let current = ClusterConfig::read(&directory.cluster_toml())?.clients.gateway_errors;
            if wanted != current {
                let why = format!("this cluster exists with --gateway-errors {current}");
                return Err(Failure::usage(why).next(CHOOSE_ANOTHER_NAME));
            }
        }
        if self.has_settings() {
            let EtcdSettings { binary, flags, .. } = EtcdSettings::read(path)?;
            if (self.binary.is_some() && find_program(self.binary)? != binary)
                || (!self.flags.is_empty() && self.flags != flags)
            {
                return Err(Failure::usage("this cluster exists with another etcd or other flags")
                    .next("start it without them, and change them with `cluster upgrade`"));
            }
        }
        Ok(())
    }

    fn is_etcd(self) -> bool {
        self.engine().name() == Etcd.name()
    }

    fn has_settings(self) -> bool {
        self.binary.is_some() || !self.flags.is_empty()
    }
}

/// Refuses the settings that the engine's nodes cannot follow, or whose files they cannot use.
pub fn check_config(engine: &dyn Engine, config: &ClusterConfig) -> Result<(), Failure> {
    engine.check_config(config).map_err(|error| Failure::usage(error.to_string()))?;
    check_files(config).map_err(|error| Failure::usage(error.to_string()))
}

/// Records the engine of a cluster, with its settings.
pub fn save_engine(directory: &ClusterDirectory, settings: &EngineSettings) -> Result<(), Failure> {
    if etcd_settings(settings).is_some() {
        directory.create()?;
    }
    let path = settings_file(directory.path());
    let saved = settings.save(directory.path());
    saved.map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}
