//! Options that make a new cluster run a real etcd.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use crate::failure::Failure;
use kvraft_config::etcd::{self, EtcdSettings};
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_supervisor::engine::{self, Engine, EngineSettings, Etcd, Kvraft};

const HEADING: &str = "Engine (for a new cluster)";

const HOW_TO_GET: &str = "install etcd 3.4 or later (apt install etcd-server, or \
                          https://etcd.io/docs/latest/install/), or name one with --binary";

const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum EngineName {
    Kvraft,
    Etcd,
}

#[derive(Clone, Debug, clap::Args)]
pub struct EngineOptions {
    /// Store that the nodes run; see docs/real-etcd.md [default: kvraft]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub engine: Option<EngineName>,
    /// Program for --engine etcd [default: etcd on PATH]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub binary: Option<PathBuf>,
    /// Flag to pass on to etcd, such as --snapshot-count=100; can be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, help_heading = HEADING)]
    pub etcd_flag: Vec<String>,
}

impl EngineOptions {
    pub fn engine(&self) -> &'static dyn Engine {
        if self.is_etcd() { &Etcd } else { &Kvraft }
    }

    /// Returns the option that selects the engine in a suggested command, if it needs one.
    pub fn flag(&self) -> Option<String> {
        self.is_etcd().then(|| " --engine etcd".to_owned())
    }

    pub fn is_etcd(&self) -> bool {
        self.engine == Some(EngineName::Etcd)
    }

    /// Puts a scenario's flags for etcd before those on the command line. Returns false if the
    /// options do not select an etcd.
    pub fn add_flags(&mut self, flags: &[String]) -> bool {
        if self.is_etcd() {
            self.etcd_flag.splice(..0, flags.iter().cloned());
        }
        self.is_etcd()
    }

    /// Finds the engine's program, checks it, and adapts the `config` of a new cluster.
    pub async fn resolve(&self, config: &mut ClusterConfig) -> Result<EngineSettings, Failure> {
        if !self.is_etcd() {
            return match self.binary.is_none() && self.etcd_flag.is_empty() {
                true => Ok(EngineSettings::Kvraft),
                false => Err(Failure::usage("--binary and --etcd-flag need --engine etcd")),
            };
        }
        let settings = EtcdSettings::new(self.program()?, self.etcd_flag.clone());
        settings.check_flags().map_err(Failure::usage)?;
        settings.apply_to(config);
        check_config(&Etcd, config)?;
        config.validate().map_err(Failure::usage)?;
        check_program(&settings).await.map(|_| EngineSettings::Etcd(settings))
    }

    /// Refuses options that differ from those with which the cluster was created.
    pub fn check_existing(&self, directory: &ClusterDirectory) -> Result<(), Failure> {
        let path = directory.path();
        let engine = engine::of(path).name();
        let has_settings = self.binary.is_some() || !self.etcd_flag.is_empty();
        if (self.engine.is_some() && self.engine().name() != engine)
            || (has_settings && engine != Etcd.name())
        {
            return Err(Failure::usage(format!("this cluster exists with the engine {engine}"))
                .next("choose another --name, or remove it with `kvctl cluster down --purge`"));
        }
        if has_settings {
            let EtcdSettings { binary, flags, .. } = EtcdSettings::read(path)?;
            if (self.binary.is_some() && self.program()? != binary)
                || (!self.etcd_flag.is_empty() && self.etcd_flag != flags)
            {
                return Err(Failure::usage("this cluster exists with another etcd or other flags")
                    .next("start it without them, and change them with `kvctl cluster upgrade`"));
            }
        }
        Ok(())
    }

    fn program(&self) -> Result<PathBuf, Failure> {
        find_program(self.binary.as_deref())
    }
}

/// Returns the absolute path of the `given` etcd, or of the one on `PATH`.
pub fn find_program(given: Option<&Path>) -> Result<PathBuf, Failure> {
    let name = given.unwrap_or(Path::new("etcd"));
    let path = env::var_os("PATH").filter(|_| name.components().count() == 1);
    let on_path = path.iter().flat_map(env::split_paths).map(|it| it.join(name));
    let found = on_path.chain(given.map(PathBuf::from)).find(|it| it.is_file());
    found.and_then(|it| std::path::absolute(it).ok()).ok_or_else(|| {
        Failure::failed(format!("cannot find the program {}", name.display())).next(HOW_TO_GET)
    })
}

/// Checks and returns etcd's version. etcd parses its other flags first, so this checks them too.
pub async fn check_program(settings: &EtcdSettings) -> Result<String, Failure> {
    let program = settings.binary.display();
    let unusable = |why: String| Failure::failed(format!("{program} {why}")).next(HOW_TO_GET);
    let mut command = tokio::process::Command::new(&settings.binary);
    command.arg("--version").args(&settings.flags).stdin(Stdio::null()).kill_on_drop(true);
    command.envs(etcd::architecture_variable(env::consts::ARCH));
    let output = tokio::time::timeout(VERSION_TIMEOUT, command.output()).await;
    let output = output.unwrap_or_else(|late| Err(late.into()));
    let output = output.map_err(|why| unusable(format!("does not run: {why}")))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let first = text.lines().next().unwrap_or_default();
    match text.lines().find_map(|line| line.strip_prefix("etcd Version: ")) {
        Some(version) if etcd::minor_version(version) >= Some(4) => Ok(version.to_owned()),
        Some(version) => Err(unusable(format!("is etcd {version}, which is not supported"))),
        None if text.contains("etcd [flags]") => {
            Err(Failure::usage(format!("{program} refuses its flags: {first}")))
        }
        None => Err(unusable(format!("is not etcd: --version printed `{first}`"))),
    }
}

/// Refuses the settings that the engine's nodes cannot follow.
pub fn check_config(engine: &dyn Engine, config: &ClusterConfig) -> Result<(), Failure> {
    engine.check_config(config).map_err(|refusal| Failure::usage(refusal.to_string()))
}

/// Replaces the program and the flags of an existing cluster's members.
pub fn replace(directory: &ClusterDirectory, settings: EtcdSettings) -> Result<(), Failure> {
    save(directory, &EngineSettings::Etcd(settings))
}

/// Records the engine of a new cluster.
pub fn save(directory: &ClusterDirectory, engine: &EngineSettings) -> Result<(), Failure> {
    if let EngineSettings::Etcd(_) = engine {
        directory.create()?;
    }
    engine.save(directory.path()).map_err(|error| {
        let path = etcd::settings_file(directory.path());
        Failure::failed(format!("cannot write {}: {error}", path.display()))
    })
}
