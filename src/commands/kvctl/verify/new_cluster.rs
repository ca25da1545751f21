//! Options for the temporary cluster of `kvctl verify --up`.

use clap::builder::ArgPredicate;

use kvraft_cli::Global;
use kvraft_cli::cluster::engine_options::EngineOptions;
use kvraft_cli::cluster::settings::new_config;
use kvraft_cli::cluster::up::initial_nodes;
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::failure::Failure;
use kvraft_config::node_flags::{CLIENT_THREADS_VARIABLE, LIMITS_VARIABLE};
use kvraft_config::{ClusterConfig, Durability, LoweredLimits, MAX_NODES};
use kvraft_core_api::Algorithm;
use kvraft_supervisor::engine::Feature;
use kvraft_types::Random;
use kvraft_types::limits::Limits;

const HEADING: &str = "Temporary cluster";
const DEFAULT_NODES: u32 = 5;
/// A run writes only a few megabytes, and must fill several segments.
const MAX_SEGMENT_BYTES: usize = 512 << 10;
const CLIENT_THREADS: [u16; 3] = [0, 1, 3];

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

    /// Creates the cluster. The seed lowers the limits of kvraft's nodes and chooses the number of
    /// their client threads, unless the user does.
    pub async fn create(
        &self,
        mut config: ClusterConfig,
        seed: u64,
    ) -> Result<TemporaryCluster, Failure> {
        let engine = self.engine.resolve(&mut config, &[]).await?;
        let is_open = |variable| {
            engine.engine().supports(Feature::NodeSettings) && std::env::var_os(variable).is_none()
        };
        let mut random = Random::from_seed(seed ^ u64::from_le_bytes(*b"limits!!"));
        if is_open(LIMITS_VARIABLE) {
            let kept = [0, 100, config.storage.keep_entries];
            config.storage.keep_entries = kept[random.below(kept.len() as u64) as usize];
            let mut limits = Limits::draw_low(&mut random);
            limits.segment_bytes = limits.segment_bytes.min(MAX_SEGMENT_BYTES);
            config.lowered_limits = Some(LoweredLimits(limits));
        }
        if is_open(CLIENT_THREADS_VARIABLE) {
            config.clients.threads = Some(CLIENT_THREADS[seed as usize % CLIENT_THREADS.len()]);
        }
        TemporaryCluster::new(&config, &engine)
    }

    pub fn loses_writes(&self) -> bool {
        self.durability == Some(Durability::None)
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
