//! Statements, votes and certificates.
//!
//! # Problem
//! A Raft follower believes its leader's "this entry is committed". Here no single node's word
//! counts. A node must be able to show a third node what the others have said.
//!
//! # Rule
//! A node signs each [`Statement`] that it makes, which turns it into a [`Vote`]. Equal votes of a
//! quorum form a [`Certificate`]. A certificate is true whoever delivers it.
//!
//! | statement | its certificate | meaning |
//! |---|---|---|
//! | `Propose` | none | the proposer offers this block |
//! | `Notarize` | *notarization* | no other block of this view can be notarized |
//! | `Nullify` | *nullification* | this view is never finalized, so it may be skipped |
//! | `Finalize` | *finalization* | this block and its ancestors are committed |
//!
//! The core holds no key and checks no signature. Its driver does both, with
//! [`keys`](crate::keys).
//!
//! # What can go wrong
//! `Notarize` and `Finalize` name the same view and block. If only these were signed, a liar could
//! present a notarization as a finalization. So the signed bytes include the kind of the statement.
//! They also identify the cluster, so that a vote from another cluster with the same keys is void.

use std::collections::BTreeMap;
use std::fmt;

use kvraft_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::{Digest, View};

/// Something that a node says about a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Statement {
    /// The proposer of `view` offers `block`.
    Propose { view: View, block: Digest },
    /// `block` is the first valid proposal of `view` that the signer has seen.
    Notarize { view: View, block: Digest },
    /// The signer's timer has expired in `view`, and it never signs `Finalize` for it.
    Nullify { view: View },
    /// `block` is notarized, and the signer never signs `Nullify` for `view`.
    Finalize { view: View, block: Digest },
}

/// Kind of a [`Statement`]. An honest node makes at most one statement of each kind in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Propose = 1,
    Notarize = 2,
    Nullify = 3,
    Finalize = 4,
}

impl Statement {
    pub fn view(&self) -> View {
        match *self {
            Statement::Propose { view, .. }
            | Statement::Notarize { view, .. }
            | Statement::Nullify { view }
            | Statement::Finalize { view, .. } => view,
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Statement::Propose { .. } => Kind::Propose,
            Statement::Notarize { .. } => Kind::Notarize,
            Statement::Nullify { .. } => Kind::Nullify,
            Statement::Finalize { .. } => Kind::Finalize,
        }
    }

    /// Returns the hash of the block that the statement is about.
    pub fn block(&self) -> Option<Digest> {
        match *self {
            Statement::Propose { block, .. }
            | Statement::Notarize { block, .. }
            | Statement::Finalize { block, .. } => Some(block),
            Statement::Nullify { .. } => None,
        }
    }

    /// Returns the bytes that a signature covers. `domain` identifies the cluster.
    pub fn signed_bytes(&self, domain: &Digest) -> Vec<u8> {
        let (view, block) = (self.view().0.to_le_bytes(), self.block().unwrap_or_default());
        [b"kvraft vote", &[self.kind() as u8][..], &domain.0, &view, &block.0].concat()
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({}", self.kind(), self.view())?;
        self.block().map_or(Ok(()), |block| write!(f, ", {block}"))?;
        f.write_str(")")
    }
}

/// Signature of 64 bytes, in two halves.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Signature(pub [[u8; 32]; 2]);

impl From<[u8; 64]> for Signature {
    fn from(bytes: [u8; 64]) -> Signature {
        Signature([0, 32].map(|half| std::array::from_fn(|at| bytes[half + at])))
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Digest(self.0[0]).fmt(f)
    }
}

/// Signed statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Vote {
    pub statement: Statement,
    pub signer: NodeId,
    pub signature: Signature,
}

/// Statement that a quorum has signed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificate {
    pub statement: Statement,
    /// A map, so that no signer counts twice.
    pub signatures: BTreeMap<NodeId, Signature>,
}

impl Certificate {
    pub fn view(&self) -> View {
        self.statement.view()
    }

    /// Returns the votes that the certificate consists of.
    pub fn votes(&self) -> impl Iterator<Item = Vote> + '_ {
        let statement = self.statement;
        self.signatures.iter().map(move |(&signer, &signature)| Vote {
            statement,
            signer,
            signature,
        })
    }
}
