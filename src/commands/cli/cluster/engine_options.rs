//! Options that choose the store of a new cluster: kvraft, or a real etcd.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::settings::{check_agrees, is_given};
use crate::failure::Failure;
use kvraft_config::gateway_errors::GatewayErrors;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_handle::{EngineChoice, EngineName};
use kvraft_supervisor::engine::{Engine, EngineSettings, Feature};

const HEADING: &str = "Engine (for a new cluster)";

#[derive(Clone, Debug, clap::Args)]
pub struct EngineOptions {
    /// Store that the nodes run; see docs/real-etcd.md [default: kvraft]
    #[arg(long, value_name = "NAME", value_parser = name_parser(), help_heading = HEADING)]
    pub engine: Option<EngineName>,
    /// Program for --engine etcd [default: etcd on PATH]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub binary: Option<PathBuf>,
    /// Flag to pass on to etcd, such as --snapshot-count=100; can be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, help_heading = HEADING)]
    pub etcd_flag: Vec<String>,
    /// Version of etcd whose errors kvraft's JSON gateway sends; 3.6 has dropped fields that older
    /// clients read [default: 3.5]
    #[arg(long, value_name = "3.5|3.6", help_heading = HEADING)]
    pub gateway_errors: Option<GatewayErrors>,
}

fn name_parser() -> impl TypedValueParser<Value = EngineName> {
    PossibleValuesParser::new(EngineName::ALL.map(EngineName::as_str)).map(|text| {
        let named = EngineName::ALL.into_iter().find(|name| name.as_str() == text);
        named.expect("the parser accepts only these names")
    })
}

impl EngineOptions {
    pub fn engine(&self) -> &'static dyn Engine {
        self.choice().engine()
    }

    /// Returns the option that selects the engine in a suggested command, if it needs one.
    pub fn flag(&self) -> Option<String> {
        let engine = self.choice().name_unless_default().map(|name| format!(" --engine {name}"));
        engine.or_else(|| self.gateway_errors.map(|it| format!(" --gateway-errors {it}")))
    }

    /// Puts a scenario's flags for etcd before those on the command line. Returns false if the
    /// engine takes its settings from `cluster.toml` instead.
    pub fn add_flags(&mut self, flags: &[String]) -> bool {
        let takes_flags = !self.engine().supports(Feature::NodeSettings);
        if takes_flags {
            self.etcd_flag.splice(..0, flags.iter().cloned());
        }
        takes_flags
    }

    /// Finds the engine's program, checks it, and adapts the `config` of a new cluster. `settings`
    /// are the values of `--set`, which `config` already has.
    pub async fn resolve(
        &self,
        config: &mut ClusterConfig,
        settings: &[String],
    ) -> Result<EngineSettings, Failure> {
        let by_set = config.clone();
        let engine = self.choice().resolve(config).await?;
        if self.gateway_errors.is_some() && is_given(config, settings, "clients.gateway_errors") {
            check_agrees(&by_set, config)?;
        }
        Ok(engine)
    }

    /// Refuses options that differ from those with which the cluster was created.
    pub fn check_existing(&self, directory: &ClusterDirectory) -> Result<(), Failure> {
        self.choice().check_existing(directory)
    }

    fn choice(&self) -> EngineChoice<'_> {
        EngineChoice {
            name: self.engine,
            binary: self.binary.as_deref(),
            flags: &self.etcd_flag,
            gateway_errors: self.gateway_errors,
        }
    }
}
