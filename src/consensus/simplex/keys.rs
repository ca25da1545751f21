//! Signing and verifying, which happen outside the core.
//!
//! # Problem
//! A recording contains whole cores, so a core must not hold a secret key. And verification is the
//! most expensive part of a view, while most signatures arrive several times: as a vote, in a
//! certificate, and in the next header.
//!
//! # Rule
//! The driver owns a [`Keyring`], which is its [`Signer`](kvraft_core_api::Signer). It answers
//! each [`Message::Sign`] of its core with a vote. It passes a peer's message to the core only if
//! every vote and every proposed command in it is valid. The keyring remembers recent valid votes,
//! and nothing about invalid ones.
//!
//! Signatures are Ed25519 under the rules of ZIP 215, with which all nodes agree on what is valid.
//! Otherwise a liar could craft a signature that some honest nodes put into a certificate and
//! others refuse.
//!
//! # What can go wrong
//! - The cache remembers only that a signer has voted in a view (known bug `unverified-vote`). The
//!   liar sends a different vote in that signer's name, and it counts.
//! - The cache remembers a failure too (`bad-proof-hides-good`). The liar sends a forged
//!   certificate first, and the node then refuses the real one.

mod client_key;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use ed25519_zebra::{SigningKey, VerificationKey};
use kvraft_core_api::SignedCommand;
use kvraft_types::known_bugs::{ByzantineBug, EnabledBug};
use kvraft_types::{ClusterId, NodeId};

use crate::{Digest, Evidence, Message, Signature, Statement, Vote};
pub use client_key::ClientKey;

/// Number of valid votes that a keyring remembers.
const REMEMBERED: usize = 1024;

/// Signature scheme. Simulations replace [`Ed25519`] with a faster one.
pub trait Scheme {
    /// Signs `bytes` as this node; returns `None` if it has no secret key.
    fn sign(&self, bytes: &[u8]) -> Option<Signature>;
    /// Returns true if `signer` has a key, and has signed `bytes` with it.
    fn verify(&self, signer: NodeId, bytes: &[u8], signature: &Signature) -> bool;
    /// Returns the digest that separates the signatures of this cluster from all others.
    fn domain(&self) -> Digest;
    /// Returns true if the signatures of all these commands are valid.
    fn verify_commands(&self, commands: &[SignedCommand<'_>]) -> bool;
}

/// Reason why keys cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("the public key of node {0} is not an Ed25519 key")]
    Malformed(NodeId),
    #[error("nodes {0} and {1} have the same public key, so one node would vote twice")]
    Shared(NodeId, NodeId),
    #[error("the secret key does not belong to the public key of node {0}")]
    Foreign(NodeId),
}

/// Reason why a message or a piece of evidence is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Forgery {
    #[error("the signature of node {signer} on {statement} is invalid")]
    Signature { signer: NodeId, statement: Statement },
    #[error("an honest node may sign both votes")]
    NoContradiction,
}

/// The public keys of a cluster, and at most one secret key.
#[derive(Clone)]
pub struct Ed25519 {
    domain: Digest,
    public: BTreeMap<NodeId, VerificationKey>,
    secret: Option<SigningKey>,
}

impl Ed25519 {
    /// Returns the public key for a secret key, which is any 32 random bytes.
    pub fn public_key(secret: [u8; 32]) -> [u8; 32] {
        VerificationKey::from(&SigningKey::from(secret)).into()
    }

    /// Returns a scheme that only verifies.
    pub fn new(cluster: ClusterId, keys: &BTreeMap<NodeId, [u8; 32]>) -> Result<Ed25519, KeyError> {
        let (mut public, mut owners) = (BTreeMap::new(), BTreeMap::new());
        let mut members = cluster.0.to_le_bytes().to_vec();
        for (&id, &key) in keys {
            if let Some(other) = owners.insert(key, id) {
                return Err(KeyError::Shared(other, id));
            }
            public.insert(id, VerificationKey::try_from(key).or(Err(KeyError::Malformed(id)))?);
            members.extend(id.0.to_le_bytes().into_iter().chain(key));
        }
        Ok(Ed25519 { domain: Digest::of("cluster", [&members[..]]), public, secret: None })
    }

    /// Adds the secret key of node `id`.
    pub fn with_secret(self, id: NodeId, secret: [u8; 32]) -> Result<Ed25519, KeyError> {
        let listed = self.public.get(&id).map(|key| <[u8; 32]>::from(*key));
        if listed != Some(Ed25519::public_key(secret)) {
            return Err(KeyError::Foreign(id));
        }
        Ok(Ed25519 { secret: Some(SigningKey::from(secret)), ..self })
    }

    /// Returns the nodes that have a key.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.public.keys().copied()
    }

    /// Proves to node `to`, which has sent `challenge`, that a connection comes from this node.
    pub fn introduce(&self, to: NodeId, challenge: &[u8; 32]) -> Option<Signature> {
        self.sign(&self.introduction(to, challenge))
    }

    /// Returns true if `proof` is the answer of node `from` to the `challenge` of node `to`.
    pub fn is_introduced(
        &self,
        (from, to): (NodeId, NodeId),
        challenge: &[u8; 32],
        proof: &Signature,
    ) -> bool {
        self.verify(from, &self.introduction(to, challenge), proof)
    }

    /// The bytes name the receiver. Otherwise a liar could pass another node's challenge to a peer
    /// that connects to it, and pose as that peer.
    fn introduction(&self, to: NodeId, challenge: &[u8; 32]) -> Vec<u8> {
        [&b"kvraft peer"[..], &self.domain.0, &to.0.to_le_bytes(), challenge].concat()
    }
}

impl Scheme for Ed25519 {
    fn sign(&self, bytes: &[u8]) -> Option<Signature> {
        let signature = self.secret.as_ref()?.sign(bytes);
        Some(Signature([*signature.r_bytes(), *signature.s_bytes()]))
    }

    fn verify(&self, signer: NodeId, bytes: &[u8], Signature([r, s]): &Signature) -> bool {
        let signature = ed25519_zebra::Signature::from_components(*r, *s);
        self.public.get(&signer).is_some_and(|key| key.verify(&signature, bytes).is_ok())
    }

    fn domain(&self) -> Digest {
        self.domain
    }

    fn verify_commands(&self, commands: &[SignedCommand<'_>]) -> bool {
        client_key::verify_all(commands)
    }
}

/// Omits the secret key.
impl fmt::Debug for Ed25519 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ed25519").field("domain", &self.domain).finish_non_exhaustive()
    }
}

impl Vote {
    /// Checks the signature.
    pub fn verify(&self, scheme: &impl Scheme) -> Result<(), Forgery> {
        let Vote { statement, signer, signature } = *self;
        let is_valid = scheme.verify(signer, &statement.signed_bytes(&scheme.domain()), &signature);
        is_valid.then_some(()).ok_or(Forgery::Signature { signer, statement })
    }
}

impl Evidence {
    /// Checks the evidence with only the public keys, and returns the node that it convicts.
    pub fn verify(&self, scheme: &impl Scheme) -> Result<NodeId, Forgery> {
        self.votes.iter().try_for_each(|vote| vote.verify(scheme))?;
        self.is_contradiction().then(|| self.culprit()).ok_or(Forgery::NoContradiction)
    }
}

/// Signs for one core, and verifies the messages for it.
#[derive(Clone, Debug)]
pub struct Keyring<S = Ed25519> {
    id: NodeId,
    scheme: S,
    /// Recent valid votes, and the order in which they arrived.
    valid: BTreeSet<Vote>,
    order: VecDeque<Vote>,
    bugs: EnabledBug,
    /// Statements with an invalid signature. Only a known bug adds any.
    invalid: BTreeSet<Statement>,
}

impl<S: Scheme> Keyring<S> {
    /// Returns the keyring of node `id`. `bugs` are those of its core.
    pub fn new(id: NodeId, scheme: S, bugs: EnabledBug) -> Keyring<S> {
        let (valid, order, invalid) = Default::default();
        Keyring { id, scheme, valid, order, bugs, invalid }
    }

    pub(crate) fn scheme(&self) -> &S {
        &self.scheme
    }

    /// Signs a statement; returns `None` if this node has no secret key.
    pub fn vote(&mut self, statement: Statement) -> Option<Vote> {
        let signature = self.scheme.sign(&statement.signed_bytes(&self.scheme.domain()))?;
        let vote = Vote { statement, signer: self.id, signature };
        self.remember(vote);
        Some(vote)
    }

    /// Checks every signature in a message, and stops at the first invalid one.
    pub fn check(&mut self, message: &Message) -> Result<(), Forgery> {
        for vote in message.votes() {
            let Vote { signer, statement, .. } = vote;
            if self.invalid.contains(&statement) && !matches!(message, Message::Vote(_)) {
                return Err(Forgery::Signature { signer, statement });
            }
            if self.is_known(&vote) {
                continue;
            }
            let verdict = vote.verify(&self.scheme);
            if verdict.is_err() && self.bugs.is(ByzantineBug::BadProofHidesGood) {
                self.invalid.insert(statement);
            }
            verdict?;
            self.remember(vote);
        }
        Ok(())
    }

    fn is_known(&self, vote: &Vote) -> bool {
        let slot = |vote: &Vote| (vote.signer, vote.statement.view(), vote.statement.kind());
        self.valid.contains(vote)
            || (self.bugs.is(ByzantineBug::UnverifiedVote)
                && self.order.iter().any(|known| slot(known) == slot(vote)))
    }

    fn remember(&mut self, vote: Vote) {
        if self.valid.insert(vote) {
            self.order.push_back(vote);
        }
        if self.order.len() > REMEMBERED {
            self.order.pop_front().map(|oldest| self.valid.remove(&oldest));
        }
    }
}

#[cfg(test)]
mod tests;
