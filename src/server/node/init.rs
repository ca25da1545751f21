//! Initialisation of a node, which creates its log.

use std::path::Path;

use super::keys::NodeKeys;
use super::{DirectoryLock, NodeError};
use kvraft_config::{Members, NodeConfig};
use kvraft_kv::founding_commands;
use kvraft_kv::version::LATEST_VERSION;
use kvraft_storage::{FileDisk, Identity, SegmentLog};

/// Creates the log of the node that `config` describes. Its first entry contains `members`, which
/// were read from `file`. Fails if there is a log already, because a node is initialised only once.
/// The cluster begins with the newest state machine, or with `max_version`.
pub fn init(
    config: &NodeConfig,
    members: &Members,
    file: &Path,
    max_version: Option<u16>,
) -> Result<(), NodeError> {
    if !members.member.iter().any(|member| member.id == config.node) {
        return Err(NodeError::NotAMember { node: config.node, file: file.to_owned() });
    }
    let mut founding = members.configuration();
    if config.consensus.capabilities().signatures {
        let keys = NodeKeys::read(config)?;
        keys.public.list_in(&mut founding);
        keys.check(config, &founding)?;
    }
    let _lock = DirectoryLock::take(&config.directory)?;
    let directory = config.directory.join("log");
    let mut disk = FileDisk::open(&directory, config.durability, Box::new(|| {}))?;
    let identity = Identity { cluster: config.cluster, node: config.node };
    let version = max_version.unwrap_or(LATEST_VERSION);
    let commands = founding_commands(config.consensus.fault_model(), version);
    SegmentLog::create(&mut disk, identity, &founding, &commands)
        .map_err(|source| NodeError::Log { directory, source })
}

/// Creates an empty log for a node that is to join a running cluster. The node waits for a leader
/// that sends it the log, and starts no election before that. Fails if there is a log already.
pub fn join(config: &NodeConfig) -> Result<(), NodeError> {
    let _lock = DirectoryLock::take(&config.directory)?;
    let directory = config.directory.join("log");
    let mut disk = FileDisk::open(&directory, config.durability, Box::new(|| {}))?;
    let identity = Identity { cluster: config.cluster, node: config.node };
    SegmentLog::create_empty(&mut disk, identity)
        .map_err(|source| NodeError::Log { directory, source })
}
