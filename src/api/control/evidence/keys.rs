//! Files with the keys of a cluster whose nodes may lie.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use kvraft_config::{ConfigError, read_toml, replace_file};
use kvraft_core_api::Configuration;
use kvraft_simplex::keys::Ed25519;
use kvraft_types::{ClusterId, NodeId};

/// Returns the file with the public keys, in the directory of a cluster or of a node.
pub fn public_keys_file(directory: &Path) -> PathBuf {
    directory.join("public-keys.toml")
}

/// Returns the file with the secret key, in the directory of a node.
pub fn secret_key_file(directory: &Path) -> PathBuf {
    directory.join("node.key")
}

/// Public keys of all nodes. Each signature covers them, so nodes with other keys reject it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicKeys {
    pub cluster: ClusterId,
    /// Version of the cluster's state machine, which never changes. The log cannot hold it,
    /// because a repair may remove everything but the members. Evidence does not need it.
    #[serde(default = "unrecorded_version", skip_serializing)]
    pub state_machine: u16,
    /// Ed25519 keys in hexadecimal, by node number.
    pub keys: BTreeMap<String, String>,
}

/// Returns the version of a cluster whose file names none.
fn unrecorded_version() -> u16 {
    6
}

/// Contents of a node's secret file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SecretKey {
    secret: String,
}

impl PublicKeys {
    /// Draws a key for each node and writes the files into the node's directory.
    pub fn generate(
        cluster: ClusterId,
        state_machine: u16,
        directories: &BTreeMap<NodeId, PathBuf>,
    ) -> io::Result<PublicKeys> {
        let mut keys = BTreeMap::new();
        for (id, directory) in directories {
            let secret: [u8; 32] = rand::random();
            let text = format!("secret = \"{}\"\n", hex::encode(secret));
            replace_file(&secret_key_file(directory), text.as_bytes())?;
            keys.insert(id.to_string(), hex::encode(Ed25519::public_key(secret)));
        }
        let public = PublicKeys { cluster, state_machine, keys };
        directories.values().try_for_each(|directory| public.write(directory))?;
        Ok(public)
    }

    /// Writes the file into `directory`.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let keys: String =
            self.keys.iter().map(|(id, key)| format!("{id} = \"{key}\"\n")).collect();
        let text = format!(
            "# Public keys of the nodes. They never change, and anyone may have a copy.\n\
             cluster = {}\nstate_machine = {}\n\n[keys]\n{keys}",
            self.cluster, self.state_machine
        );
        replace_file(&public_keys_file(directory), text.as_bytes())
    }

    /// Reads and checks the file at `path`.
    pub fn read(path: &Path) -> Result<PublicKeys, ConfigError> {
        let keys: PublicKeys = read_toml(path)?;
        keys.verifier().map_err(|why| ConfigError::wrong(path, why))?;
        Ok(keys)
    }

    /// Returns the scheme that checks the nodes' signatures.
    pub fn verifier(&self) -> Result<Ed25519, String> {
        Ed25519::new(self.cluster, &self.decode()?).map_err(|error| error.to_string())
    }

    /// Returns the keys by node.
    pub fn decode(&self) -> Result<BTreeMap<NodeId, [u8; 32]>, String> {
        let decode = |(id, key): (&String, &String)| {
            let id = id.parse().map_err(|_| format!("`{id}` is not the number of a node"))?;
            Ok((NodeId(id), from_hex(key, &format!("the public key of node {id}"))?))
        };
        self.keys.iter().map(decode).collect()
    }

    /// Writes each node's key into its address in the founding configuration, as `KEY@ADDRESS`.
    pub fn list_in(&self, configuration: &mut Configuration) {
        for (id, address) in &mut configuration.addresses {
            if let Some(key) = self.keys.get(&id.to_string()) {
                *address = format!("{key}@{address}");
            }
        }
    }

    /// Returns true if `configuration` lists exactly these keys.
    pub fn are_listed_in(&self, configuration: &Configuration) -> bool {
        let key = |(id, address): (&NodeId, &String)| {
            (id.to_string(), split_key(address).0.unwrap_or_default().to_owned())
        };
        self.keys == configuration.addresses.iter().map(key).collect()
    }

    /// Returns the scheme with which `node` signs. `path` is the file with its secret key.
    pub fn signer(&self, node: NodeId, path: &Path) -> Result<Ed25519, ConfigError> {
        let SecretKey { secret } = read_toml(path)?;
        let signer = from_hex(&secret, "the secret key").and_then(|secret| {
            self.verifier()?.with_secret(node, secret).map_err(|error| error.to_string())
        });
        signer.map_err(|why| ConfigError::wrong(path, why))
    }
}

/// Splits an address of the founding configuration into the node's key, if any, and the rest.
pub fn split_key(address: &str) -> (Option<&str>, &str) {
    match address.split_once('@') {
        Some((key, rest)) if from_hex::<32>(key, "").is_ok() => (Some(key), rest),
        _ => (None, address),
    }
}

/// Decodes `N` bytes. `what` names them in the error.
pub(crate) fn from_hex<const N: usize>(text: &str, what: &str) -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    let decoded = hex::decode_to_slice(text, &mut bytes);
    decoded.map(|()| bytes).map_err(|_| format!("{what} must be {} hexadecimal digits", 2 * N))
}
