//! Files with the proof that a node has lied. A file can be checked without its cluster.

pub mod keys;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::evidence::keys::{PublicKeys, from_hex};
use kvraft_config::replace_file;
use kvraft_simplex::{Digest, Evidence, Kind, Signature, Statement, Vote};
use kvraft_text::limited;
use kvraft_types::{NodeId, Term};

/// Maximum size of a file in bytes. That of 31 nodes has about 4,000.
const MAX_BYTES: u64 = 64 << 10;

/// Returns the file with the proof against `culprit`, in the directory of a cluster or of a node.
pub fn evidence_file(directory: &Path, culprit: NodeId) -> PathBuf {
    directory.join("evidence").join(format!("node-{culprit}.json"))
}

/// Two votes that contradict each other, and the keys of their cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvidenceFile {
    pub public_keys: PublicKeys,
    pub votes: [SignedVote; 2],
}

/// Vote with its bytes in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedVote {
    pub signer: NodeId,
    /// `propose`, `notarize`, `nullify` or `finalize`.
    pub kind: String,
    pub view: Term,
    /// Hash of the block; absent for `nullify`.
    pub block: Option<String>,
    pub signature: String,
}

impl From<Vote> for SignedVote {
    fn from(Vote { statement, signer, signature }: Vote) -> SignedVote {
        let kind = match statement.kind() {
            Kind::Propose => "propose",
            Kind::Notarize => "notarize",
            Kind::Nullify => "nullify",
            Kind::Finalize => "finalize",
        };
        SignedVote {
            signer,
            kind: kind.to_owned(),
            view: statement.view(),
            block: statement.block().map(|block| hex::encode(block.0)),
            signature: hex::encode(signature.0.as_flattened()),
        }
    }
}

impl SignedVote {
    fn decode(&self) -> Result<Vote, String> {
        let view = self.view;
        let block = || from_hex(self.block.as_deref().unwrap_or_default(), "`block`").map(Digest);
        let statement = match self.kind.as_str() {
            "propose" => Statement::Propose { view, block: block()? },
            "notarize" => Statement::Notarize { view, block: block()? },
            "nullify" => Statement::Nullify { view },
            "finalize" => Statement::Finalize { view, block: block()? },
            other => return Err(format!("`{other}` is not a kind of vote")),
        };
        let signature = Signature::from(from_hex::<64>(&self.signature, "`signature`")?);
        Ok(Vote { statement, signer: self.signer, signature })
    }
}

impl EvidenceFile {
    pub fn new(public_keys: PublicKeys, evidence: &Evidence) -> EvidenceFile {
        EvidenceFile { public_keys, votes: evidence.votes.map(SignedVote::from) }
    }

    /// Reads the file at `path`, without checking the evidence.
    pub fn read(path: &Path) -> io::Result<EvidenceFile> {
        let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
        serde_json::from_str(&limited::read_text(path, MAX_BYTES)?)
            .map_err(|error| invalid(format!("it is not a file of evidence: {error}")))
    }

    /// Writes the file durably, and creates its directory.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        replace_file(path, format!("{}\n", serde_json::to_string_pretty(self)?).as_bytes())
    }

    /// Returns the evidence if it holds under `keys`. Anyone can make up a file that holds under
    /// its own keys, so these should come from a trusted source.
    pub fn verify(&self, keys: &PublicKeys) -> Result<Evidence, String> {
        if keys.cluster != self.public_keys.cluster || keys.keys != self.public_keys.keys {
            return Err(format!("it is for other keys than those of cluster {}", keys.cluster));
        }
        let evidence = Evidence { votes: [self.votes[0].decode()?, self.votes[1].decode()?] };
        evidence.verify(&keys.verifier()?).map(|_| evidence).map_err(|why| why.to_string())
    }
}
