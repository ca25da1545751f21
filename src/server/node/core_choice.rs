//! Choice of the consensus core that a node runs. The rest of this crate is generic over the core.

mod evidence_writer;
mod raft_liar;

use std::collections::BTreeSet;

use super::NodeError;
use super::keys::NodeKeys;
use super::run::{CoreParts, Launch, RunEnd, run_node as run_with};
use evidence_writer::EvidenceWriter;
use kvraft_config::NodeConfig;
use kvraft_consensus::raft::Raft;
use kvraft_core_api::{Algorithm, Config, Lie, Signer};
use kvraft_simplex::keys::Keyring;
use kvraft_simplex::liar::Liar;
use kvraft_simplex::{Simplex, Voters};
use raft_liar::RaftLiar;

/// Runs the node with its cluster's core.
pub async fn run_node(config: NodeConfig, launch: Launch) -> Result<RunEnd, NodeError> {
    match config.consensus {
        Algorithm::Raft => run_with(config, launch, raft()).await,
        Algorithm::Bft => {
            let parts = simplex(&config)?;
            run_with(config, launch, parts).await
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
    let keys = NodeKeys::read(node)?;
    let (voters, scheme) = (Voters::new(&keys.scheme.nodes().collect()), keys.scheme.clone());
    let signer = move |config: &Config, lies: &BTreeSet<Lie>| -> Option<Box<dyn Signer<Simplex>>> {
        let keyring = Keyring::new(config.id, scheme.clone(), config.bugs);
        Some(match lies.is_empty() {
            true => Box::new(keyring),
            false => Box::new(Liar::new(keyring, lies.clone(), voters.clone(), config)),
        })
    };
    let mut writer = EvidenceWriter::new(node.directory.clone(), keys.public.clone());
    let inspect = Box::new(move |core: &Simplex| writer.write_new(core));
    Ok(CoreParts { keys: Some(keys), signer: Box::new(signer), inspect: Some(inspect) })
}
