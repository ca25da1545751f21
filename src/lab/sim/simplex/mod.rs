//! Simplex in the simulator: its liars, its properties, and the search for its known bugs.
//!
//! The seed decides which nodes lie and how. A liar is a whole replica whose signer is a
//! [`Liar`]. Half of the liars deceive their clients too. They go on lying after the other faults
//! have ended.

mod schedule;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::bug_search::{BugSearch, plan_for};
use crate::coverage::CoverageEvent;
use crate::format::PRINTER;
use crate::properties::{Properties, PropertyResult};
use crate::{Bias, Rule, Schedule, SimulatedCore, SimulationOptions};
use kvraft_core_api::{Config, CoreMessage, Entry, Lie, Payload, Persist, SignedCommand, Signer};
use kvraft_kv::Command;
use kvraft_simplex::keys::{Keyring, Scheme};
use kvraft_simplex::liar::Liar;
use kvraft_simplex::safety::SafetyCheck;
use kvraft_simplex::{Block, Digest, GENESIS, HardState, Message, Signature, Simplex, Voters};
use kvraft_types::NodeId;
use kvraft_types::known_bugs::ByzantineBug;

pub(crate) use schedule::adapt;

/// The votes of the honest nodes allow only one chain.
pub static SAFE_VOTES: Rule = Rule {
    name: "safe votes",
    section: "src/consensus/simplex/lib.rs",
    says: "an honest node never contradicts itself, a view has at most one notarized block, and a \
           finalized view is neither nullified nor skipped",
};

/// Evidence is true.
pub static FAIR_EVIDENCE: Rule = Rule {
    name: "fair evidence",
    section: "src/consensus/simplex/evidence.rs",
    says: "an honest node accuses only liars",
};

/// Signatures that are fast to compute. Anyone could forge them, but no simulated liar does.
#[derive(Clone, Copy, Debug)]
struct Checksums(NodeId);

impl Scheme for Checksums {
    fn sign(&self, bytes: &[u8]) -> Option<Signature> {
        let mut signature = Signature::default();
        signature.0[0][..8].copy_from_slice(&xxh3_64_with_seed(bytes, self.0.0).to_le_bytes());
        Some(signature)
    }

    fn verify(&self, signer: NodeId, bytes: &[u8], signature: &Signature) -> bool {
        Checksums(signer).sign(bytes).as_ref() == Some(signature)
    }

    fn domain(&self) -> Digest {
        Digest::default()
    }

    fn verify_commands(&self, commands: &[SignedCommand<'_>]) -> bool {
        commands.iter().all(|it| it.signature == client_checksum(it.command))
    }
}

fn client_checksum(command: &[u8]) -> [u8; 64] {
    let checksum = xxh3_64_with_seed(command, 0).to_le_bytes();
    std::array::from_fn(|at| checksum[at % checksum.len()])
}

impl SimulatedCore for Simplex {
    type Checks = SafetyCheck;
    type KnownBug = ByzantineBug;

    const HAS_LEADER: bool = false;

    fn liars(schedule: &Schedule) -> BTreeMap<NodeId, BTreeSet<Lie>> {
        schedule::liars(schedule)
    }

    fn signer(schedule: &Schedule, id: NodeId) -> Option<Box<dyn Signer<Simplex>>> {
        let keys = Keyring::new(id, Checksums(id), schedule.setting.bugs);
        let voters = Voters::new(&(1..=schedule.nodes).map(NodeId).collect());
        Some(match schedule::liars(schedule).remove(&id) {
            Some(lies) => Box::new(Liar::new(keys, lies, voters, &Config::new(id, schedule.seed))),
            None => Box::new(keys),
        })
    }

    fn sign_as_client(command: Bytes) -> Bytes {
        let Some(stamp) = Command::stamp(&command) else { return command };
        let session = stamp.id.0.to_le_bytes();
        let key = std::array::from_fn(|at| session[at % session.len()]);
        SignedCommand { key, signature: client_checksum(&command), command: &command }.encode()
    }

    fn as_applied(entries: &mut [Entry]) {
        let blocks = entries.chunk_by_mut(|a, b| a.term == b.term);
        for block in blocks.filter(|block| block[0].term > GENESIS) {
            block[0].payload = Payload::Noop;
        }
    }

    fn check_write(
        properties: &mut Properties<Simplex>,
        _: NodeId,
        persist: &Persist<HardState>,
    ) -> PropertyResult {
        let blocks = persist.entries.chunk_by(|a, b| a.term == b.term);
        blocks.filter_map(Block::from_entries).for_each(|block| properties.own.add_block(&block));
        Ok(())
    }

    fn check_send(
        properties: &mut Properties<Simplex>,
        from: NodeId,
        _: NodeId,
        message: &Message,
    ) -> PropertyResult {
        let liars = &properties.liars;
        match message {
            _ if liars.contains(&from) => Ok(()),
            Message::Vote(vote) | Message::Propose { vote, .. } => {
                let voters = Voters::new(&properties.logs.keys().copied().collect());
                let verdict = properties.own.add_vote(*vote, &voters, liars.len());
                verdict.or_else(|error| SAFE_VOTES.violated(error.to_string()))
            }
            Message::Evidence(evidence) if !liars.contains(&evidence.culprit()) => {
                FAIR_EVIDENCE.violated(format!("node {from} claims that {evidence}"))
            }
            _ => Ok(()),
        }
    }

    fn coverage_of(message: &Message) -> Option<CoverageEvent> {
        matches!(message, Message::Snapshot { .. }).then_some(CoverageEvent::SnapshotSent)
    }

    fn link_bytes(message: &Message) -> usize {
        128 + match message {
            Message::Requests { requests, .. } => requests.iter().map(|it| it.size()).sum(),
            Message::Certificate(certificate) => 72 * certificate.signatures.len(),
            Message::Snapshot { chunk, .. } => chunk.data.len(),
            other => other.log_bytes(),
        }
    }

    fn describe(message: &Message) -> String {
        message.describe(PRINTER)
    }

    fn is_notable(message: &Message) -> bool {
        !matches!(
            message,
            Message::Progress(_)
                | Message::Requests { .. }
                | Message::Certificate(_)
                | Message::WhichView { .. }
                | Message::InView { .. }
        )
    }

    fn is_broadcast(message: &Message) -> bool {
        matches!(message, Message::Propose { .. } | Message::Vote(_) | Message::Evidence(_))
    }

    fn entries_mut(_: &mut Message) -> Option<&mut Vec<Entry>> {
        None
    }

    fn search_for(bug: ByzantineBug) -> BugSearch {
        let plan = SimulationOptions { nodes: (4, 4), ..plan_for(bug, Bias::default()) };
        BugSearch { plan, seeds: 500, bias: "" }
    }
}
