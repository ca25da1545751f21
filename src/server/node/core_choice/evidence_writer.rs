//! Copies of the core's evidence, as files in the node's directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use kvraft_control::evidence::keys::PublicKeys;
use kvraft_control::evidence::{EvidenceFile, evidence_file};
use kvraft_simplex::Simplex;
use kvraft_types::NodeId;

/// Writes one file for each liar, once after each start of the node.
pub struct EvidenceWriter {
    directory: PathBuf,
    keys: PublicKeys,
    written: BTreeSet<NodeId>,
}

impl EvidenceWriter {
    pub fn new(directory: PathBuf, keys: PublicKeys) -> EvidenceWriter {
        EvidenceWriter { directory, keys, written: BTreeSet::new() }
    }

    pub fn write_new(&mut self, core: &Simplex) {
        for evidence in core.evidence().filter(|it| self.written.insert(it.culprit())) {
            tracing::warn!("a node has lied: {evidence}");
            let path = evidence_file(&self.directory, evidence.culprit());
            let file = EvidenceFile::new(self.keys.clone(), evidence);
            // The sync must not delay the node's votes.
            tokio::task::spawn_blocking(move || {
                if let Err(error) = file.write(&path) {
                    tracing::error!("cannot write {}: {error}", path.display());
                }
            });
        }
    }
}
