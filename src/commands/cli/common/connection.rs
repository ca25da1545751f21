//! Connections from commands to the data of their cluster, and the options for them.

use std::time::Duration;

use crate::Global;
use crate::common::units;
use crate::failure::Failure;
use kvraft_client::Options;
pub use kvraft_handle::Connection as ClusterConnection;
use kvraft_types::NodeId;

/// Options for reaching the nodes of a cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct ConnectOptions {
    /// Time limit for the request. A write that times out reports whether its outcome is unknown.
    #[arg(
        long,
        default_value = "5s",
        value_name = "TIME",
        value_parser = units::parse_positive_duration
    )]
    pub timeout: Duration,
}

/// Options for reading from one node, or without contacting the leader.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ReadOptions {
    /// Read the local state of a replica: fast and possible without a quorum, but possibly outdated
    #[arg(long)]
    pub stale: bool,
    /// Node to contact, instead of any node
    #[arg(long, value_name = "ID", value_parser = parse_node)]
    pub node: Option<NodeId>,
}

/// Variable with the name of the client to which `KVRAFT_ENDPOINTS` belongs.
pub const CLIENT_VARIABLE: &str = "KVRAFT_CLIENT";

pub fn is_named_client() -> bool {
    std::env::var_os(CLIENT_VARIABLE).is_some_and(|name| !name.is_empty())
}

/// Parses a node ID.
pub fn parse_node(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("a node ID must be a number, 1 or greater".to_owned()),
        Ok(number) => Ok(NodeId(number)),
    }
}

impl ReadOptions {
    pub fn consistency(&self) -> kvraft_kv::protocol::Consistency {
        match self.stale {
            true => kvraft_kv::protocol::Consistency::Stale,
            false => kvraft_kv::protocol::Consistency::Linearizable,
        }
    }
}

/// Connects to the cluster, or only to `node` if it is given.
pub async fn connect<'a>(
    global: &'a Global,
    reach: &ConnectOptions,
    node: Option<NodeId>,
) -> Result<ClusterConnection<'a>, Failure> {
    let options = Options::default()
        .with_timeout(reach.timeout)
        .with_connect_timeout(reach.timeout.min(Options::default().connect_timeout));
    connect_with(global, node, options).await
}

/// Connects like [`connect`], with other client options.
pub async fn connect_with(
    global: &Global,
    node: Option<NodeId>,
    options: Options,
) -> Result<ClusterConnection<'_>, Failure> {
    global.cluster().client(node, options).await
}
