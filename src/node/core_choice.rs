//! Choice of the consensus core that a node runs. The rest of this crate is generic over the core.

mod evidence_writer;
mod raft_liar;

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use super::NodeError;
use super::run::{CoreParts, run_node as run_with};
use evidence_writer::EvidenceWriter;
use kvraft_api::keys::{PublicKeys, public_keys_file, secret_key_file};
use kvraft_api::observe::log::LogContext;
use kvraft_api::rpc::TransportError;
use kvraft_consensus::raft::Raft;
use kvraft_consensus::{Algorithm, Config, Lie, Signer};
use kvraft_engine::config::{ConfigError, NodeConfig};
use kvraft_simplex::keys::{Ed25519, Keyring};
use kvraft_simplex::liar::Liar;
use kvraft_simplex::{Simplex, Voters};
use raft_liar::RaftLiar;

/// Runs the node with its cluster's core.
pub async fn run_node(config: NodeConfig, context: LogContext) -> Result<(), NodeError> {
    match config.consensus {
        Algorithm::Raft => run_with(config, context, raft()).await,
        Algorithm::Bft => {
            let parts = simplex(&config)?;
            run_with(config, context, parts).await
        }
    }
}

fn raft() -> CoreParts<Raft> {
    let signer = |config: &Config, lies: &BTreeSet<Lie>| -> Option<Box<dyn Signer<Raft>>> {
        (!lies.is_empty()).then(|| Box::new(RaftLiar::new(lies.clone(), config)) as _)
    };
    CoreParts { keys: None, signer: Box::new(signer), inspect: None }
}

fn simplex(node: &NodeConfig) -> Result<CoreParts<Simplex>, NodeError> {
    let (public, keys) = read_keys(node).map_err(|error| TransportError {
        address: node.peer.clone(),
        doing: "sign messages at",
        source: io::Error::new(io::ErrorKind::InvalidData, error),
    })?;
    let (voters, scheme) = (Voters::new(&keys.nodes().collect()), keys.clone());
    let signer = move |config: &Config, lies: &BTreeSet<Lie>| -> Option<Box<dyn Signer<Simplex>>> {
        let keyring = Keyring::new(config.id, scheme.clone(), config.bugs);
        Some(match lies.is_empty() {
            true => Box::new(keyring),
            false => Box::new(Liar::new(keyring, lies.clone(), voters.clone(), config)),
        })
    };
    let mut writer = EvidenceWriter::new(node.directory.clone(), public);
    let inspect = Box::new(move |core: &Simplex| writer.write_new(core));
    Ok(CoreParts { keys: Some(Rc::new(keys)), signer: Box::new(signer), inspect: Some(inspect) })
}

fn read_keys(node: &NodeConfig) -> Result<(PublicKeys, Ed25519), ConfigError> {
    let path = public_keys_file(&node.directory);
    let public = PublicKeys::read(&path)?;
    if public.cluster != node.cluster {
        let (found, own) = (public.cluster, node.cluster);
        let why = format!("these keys belong to cluster {found}, but the node to cluster {own}");
        return Err(ConfigError::wrong(&path, why));
    }
    let keys = public.signer(node.node, &secret_key_file(&node.directory))?;
    Ok((public, keys))
}
