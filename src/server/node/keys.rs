//! Keys of a node whose peers may lie.

use std::io;

use super::NodeError;
use kvraft_config::{ConfigError, NodeConfig};
use kvraft_control::evidence::keys::{PublicKeys, public_keys_file, secret_key_file};
use kvraft_core_api::Configuration;
use kvraft_rpc::TransportError;
use kvraft_simplex::keys::Ed25519;

/// The cluster's public keys, and the scheme that signs with this node's secret key.
pub struct NodeKeys {
    pub public: PublicKeys,
    pub scheme: Ed25519,
}

impl NodeKeys {
    /// Reads the files in the node's directory.
    pub fn read(node: &NodeConfig) -> Result<NodeKeys, NodeError> {
        let public = PublicKeys::read(&public_keys_file(&node.directory));
        let public = public.map_err(|error| unusable(node, error))?;
        if public.cluster != node.cluster {
            let (found, own) = (public.cluster, node.cluster);
            let why = format!("these keys belong to cluster {found}, but the node to {own}");
            return Err(wrong_public_keys(node, why));
        }
        let scheme = public.signer(node.node, &secret_key_file(&node.directory));
        Ok(NodeKeys { scheme: scheme.map_err(|error| unusable(node, error))?, public })
    }

    /// Checks that the keys are those with which the cluster was founded.
    pub fn check(&self, node: &NodeConfig, founding: &Configuration) -> Result<(), NodeError> {
        match self.public.are_listed_in(founding) {
            true => Ok(()),
            false => Err(wrong_public_keys(node, "the founding entry of the log has other keys")),
        }
    }
}

fn wrong_public_keys(node: &NodeConfig, why: impl Into<String>) -> NodeError {
    unusable(node, ConfigError::wrong(&public_keys_file(&node.directory), why))
}

fn unusable(node: &NodeConfig, error: ConfigError) -> NodeError {
    let source = io::Error::new(io::ErrorKind::InvalidData, error);
    TransportError { address: node.peer.clone(), doing: "sign messages at", source }.into()
}
