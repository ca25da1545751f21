//! `kvctl check --evidence`: checks the proof that a node has lied, without its cluster.

use std::path::{Path, PathBuf};

use serde::Serialize;

use kvraft_cli::Global;
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format};
use kvraft_config::Home;
use kvraft_control::evidence::EvidenceFile;
use kvraft_control::evidence::keys::{PublicKeys, public_keys_file};
use kvraft_types::{ClusterId, NodeId};

#[derive(Serialize)]
struct EvidenceOutput<'a> {
    verdict: &'static str,
    cluster: ClusterId,
    node: Option<NodeId>,
    public_key: Option<&'a String>,
    keys_from: &'a Path,
    why: String,
}

pub fn run(global: &Global, path: &Path, keys_from: Option<PathBuf>) -> CommandResult {
    let file = EvidenceFile::read(path)
        .map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))?;
    // The keys in the file prove nothing, because anyone can sign two votes with keys of their own.
    let Some(keys_from) = keys_from.or_else(|| local_keys(file.public_keys.cluster)) else {
        let why = "cannot check the evidence: its cluster is not on this machine";
        return Err(Failure::new(Exit::Undecided, why)
            .next("name that cluster's public-keys.toml with --keys"));
    };
    let keys = PublicKeys::read(&keys_from).map_err(|error| Failure::usage(error.to_string()))?;
    let checked = file.verify(&keys);
    let node = checked.as_ref().ok().map(|evidence| evidence.culprit());
    let result = EvidenceOutput {
        verdict: if node.is_some() { "convicted" } else { "invalid" },
        cluster: keys.cluster,
        node,
        public_key: node.and_then(|node| keys.keys.get(&node.to_string())),
        keys_from: &keys_from,
        why: checked.map_or_else(|why| why, |evidence| evidence.to_string()),
    };
    match (global.output, node) {
        (Format::Json, _) => output::json(&result)?,
        (Format::Name, _) => output::verbatim(result.verdict)?,
        (Format::Table, None) => output::line(format!("invalid evidence: {}", result.why))?,
        (Format::Table, Some(node)) => {
            output::line(&result.why)?;
            output::line(format!("both signatures are valid, so node {node} has lied"))?;
            output::verbatim(format!(
                "public key: {}",
                result.public_key.map_or("", String::as_str)
            ))?;
        }
    }
    Ok(if node.is_some() { 0 } else { Exit::Violated as u8 })
}

/// Returns the file with the public keys of `cluster`, if it is one of this user's.
fn local_keys(cluster: ClusterId) -> Option<PathBuf> {
    let clusters = Home::from_environment().ok()?.list().ok()?;
    let mut files = clusters.iter().map(|(_, directory)| public_keys_file(directory.path()));
    files.find(|path| PublicKeys::read(path).is_ok_and(|keys| keys.cluster == cluster))
}
