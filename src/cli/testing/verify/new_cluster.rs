//! Options for the temporary cluster of `kvctl verify --up`.

use clap::builder::ArgPredicate;

use crate::Global;
use crate::cluster::engine_options::EngineOptions;
use crate::cluster::settings::new_config;
use crate::cluster::up::initial_nodes;
use crate::failure::Failure;
use kvraft_config::{ClusterConfig, Durability, MAX_NODES};
use kvraft_consensus::Algorithm;

const HEADING: &str = "Temporary cluster";
const DEFAULT_NODES: u32 = 5;

#[derive(Debug, clap::Args)]
pub struct NewCluster {
    /// Start a cluster for the run, and remove it with all its data at the end; --engine implies
    /// this
    #[arg(long, default_value_if("engine", ArgPredicate::IsPresent, "true"),
          help_heading = HEADING)]
    pub up: bool,
    /// Number of its nodes [default: 5, or 4 with --consensus bft]
    #[arg(short, long, value_name = "N", help_heading = HEADING,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    nodes: Option<u32>,
    /// Its consensus algorithm [default: raft]
    #[arg(long, value_name = "raft|bft", help_heading = HEADING)]
    consensus: Option<Algorithm>,
    /// Durability of its writes; with `none`, a power cut causes a violation [default: fsync]
    #[arg(long, value_name = "fsync|fsync-drop-unsynced|none", help_heading = HEADING)]
    durability: Option<Durability>,
    #[command(flatten)]
    pub engine: EngineOptions,
}

impl NewCluster {
    /// Returns `None` if the run is to use an existing cluster.
    pub fn config(&self, global: &Global) -> Result<Option<ClusterConfig>, Failure> {
        if !self.up {
            return self.refuse_settings().map(|()| None);
        }
        let algorithm = self.consensus.unwrap_or_default();
        let mut config = new_config(global, initial_nodes(self.nodes, algorithm, DEFAULT_NODES)?)?;
        config.consensus = algorithm;
        config.durability = self.durability.unwrap_or_default();
        config.validate().map_err(Failure::usage)?;
        Ok(Some(config))
    }

    /// clap's `requires` would not count the `--up` that `--engine` implies.
    fn refuse_settings(&self) -> Result<(), Failure> {
        let options = [
            ("--nodes", self.nodes.is_some()),
            ("--consensus", self.consensus.is_some()),
            ("--durability", self.durability.is_some()),
            ("--binary", self.engine.binary.is_some()),
            ("--etcd-flag", !self.engine.etcd_flag.is_empty()),
        ];
        match options.into_iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => Err(Failure::usage(format!("{name} applies only to a new cluster"))
                .next("add --up, which starts a temporary cluster for the run")),
            None => Ok(()),
        }
    }
}
