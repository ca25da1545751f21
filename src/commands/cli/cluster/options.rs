//! Options for the settings of a temporary cluster.

use super::engine_options::EngineOptions;
use super::kubernetes;
use super::settings::{new_config, set_all};
use super::up::initial_nodes;
use crate::Global;
use crate::failure::Failure;
use kvraft_config::{ClusterConfig, MAX_NODES, TlsMode, Transport};
use kvraft_core_api::Algorithm;
use kvraft_supervisor::engine::Feature;

#[derive(Debug, clap::Args)]
pub struct ClusterOptions {
    /// Number of nodes; --consensus bft needs at least 4
    #[arg(short, long, default_value_t = 3, value_name = "N",
          default_value_if("consensus", "bft", "4"),
          value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
    pub nodes: u32,
    /// Consensus algorithm; bft tolerates nodes that lie
    #[arg(long, default_value = "raft", value_name = "raft|bft")]
    pub consensus: Algorithm,
    /// Transport between nodes, and from clients to nodes
    #[arg(long, default_value = "unix", value_name = "unix|tcp")]
    pub transport: Transport,
    /// Require TLS and client certificates on every TCP port
    #[arg(long)]
    pub tls: bool,
    /// Start kube-apiserver on the cluster, and name it in KUBECONFIG; see docs/controllers.md
    #[arg(long)]
    pub kubernetes: bool,
    /// Setting, such as `timings.heartbeat_millis=20`; `kvctl config` lists them all; can be
    /// repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
    #[command(flatten)]
    pub engine: EngineOptions,
}

impl ClusterOptions {
    pub fn config(&self, global: &Global) -> Result<ClusterConfig, Failure> {
        let nodes = initial_nodes(Some(self.nodes), self.consensus, self.nodes)?;
        let mut config = new_config(global, nodes)?;
        (config.consensus, config.transport) = (self.consensus, self.transport);
        config.tls.mode = if self.tls { TlsMode::Require } else { TlsMode::Off };
        if self.kubernetes && self.engine.engine().supports(Feature::NodeSettings) {
            kubernetes::adapt(&mut config);
        }
        set_all(config, self.engine.engine(), &self.settings)
    }
}
