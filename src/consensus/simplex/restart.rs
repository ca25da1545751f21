//! Persistent state, and recovery after a crash.
//!
//! # Problem
//! A node that forgets a vote may contradict it after a restart. It is then a liar, and uses up the
//! group's tolerance. A power cut can also restart all nodes at once. If none of them remembers the
//! certificates, no proposer can justify a block again.
//!
//! # Rule
//! A statement is signed only after it is durable, in one write with its block, the block's
//! ancestors, and the certificates that lead from the log's last block to the current view. The
//! core asks its driver for the signature with a message to itself ([`Message::Sign`]), which waits
//! for that write like any other message.
//!
//! After a restart the node reads the uncommitted end of its log, has its recorded statements
//! signed again, and sends them. It repeats its recent votes with every heartbeat.
//!
//! A node that has lost its disk must never sign with its key again. Its driver then leaves
//! [`Message::Sign`] unanswered. The node still follows the group, but counts towards `f`.
//!
//! # What can go wrong
//! `Nullify` looks harmless, because it supports no block (known bug `nullify-forgotten`):
//! 1. S1 signs `Nullify(5)`, does not record it, and restarts.
//! 2. It receives the notarization of view 5, and signs `Finalize(5)`.
//! 3. With one liar, view 5 is now both nullified and finalized.
//!
//! # Scripts
//! `a_vote_waits_for_the_disk`, `all_restart_and_nothing_is_lost`; `museum_nullify_forgotten`.

use kvraft_core_api::{Config, CoreHardState, Effect, Entry, PersistedState, TermAndVote, ToBytes};
use kvraft_types::known_bugs::ByzantineBug;
use kvraft_types::{Instant, LogIndex, WriteId};
use serde::{Deserialize, Serialize};

use crate::apply::ApplyProgress;
use crate::certificates::Certificates;
use crate::chain::Chain;
use crate::snapshot::Snapshots;
use crate::{
    Block, Certificate, Evidence, GENESIS, Kind, Message, Simplex, Statement, View, Vote, Voters,
};

/// First bytes of an encoded hard state. The last one is the version of the format.
const MAGIC: &[u8] = b"simplex votes\x01";

/// Last byte of the hard state of a node that has lost votes.
const LOST_VOTES: u8 = 1;

/// Persistent state besides the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    pub view: View,
    /// Own statements that still bind the node.
    pub statements: Vec<Statement>,
    /// Certificates of the committed and the finalized block, and those too new to be in the log.
    pub certificates: Vec<Certificate>,
    /// View and last index of a committed block. A restart reads only the log after it.
    pub committed: (View, LogIndex),
    pub evidence: Vec<Evidence>,
    /// True while the node [may not sign](crate::lost_votes).
    #[serde(skip)]
    pub has_lost_votes: bool,
}

impl CoreHardState for HardState {
    fn term_and_vote(&self) -> TermAndVote {
        TermAndVote { term: self.view.max(GENESIS.next()), voted_for: None }
    }

    fn committed(&self) -> (View, LogIndex) {
        self.committed
    }

    fn after_loss(&self) -> HardState {
        HardState { has_lost_votes: true, ..self.clone() }
    }
}

impl ToBytes for HardState {
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = postcard::to_extend(self, MAGIC.to_vec()).expect("memory has room");
        bytes.extend(self.has_lost_votes.then_some(LOST_VOTES));
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Option<HardState> {
        let (state, rest) = postcard::take_from_bytes(bytes.strip_prefix(MAGIC)?).ok()?;
        let has_lost_votes = rest == [LOST_VOTES];
        (rest.is_empty() || has_lost_votes).then_some(HardState { has_lost_votes, ..state })
    }
}

/// Reading of the uncommitted end of the log after a start.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Recovery {
    entries: Vec<Entry>,
    /// View and index of the log's last entry.
    pub last: (View, LogIndex),
    is_reading: bool,
}

impl Simplex {
    /// Returns true if the node has signed such a statement, or may have.
    pub(crate) fn has_signed(&self, view: View, kind: Kind) -> bool {
        self.lost_votes.is_some() || self.statements.contains_key(&(view, kind))
    }

    /// Records a statement, and has it signed once it is durable.
    pub(crate) fn sign(&mut self, statement: Statement) {
        self.statements.insert((statement.view(), statement.kind()), statement);
        let after = Some(self.draft().seq);
        self.effect(Effect::Send { to: self.id(), message: Message::Sign(statement), after });
    }

    /// Sends and counts a vote that the driver has signed.
    pub(crate) fn publish(&mut self, vote: Vote) {
        if let Statement::Propose { view, block: hash } = vote.statement {
            if let Some(block) = self.chain.blocks.get(&view).filter(|it| it.hash() == hash) {
                self.broadcast(&Message::Propose { vote, block: block.clone() });
            }
        } else {
            self.broadcast(&Message::Vote(vote));
        }
        self.forward_unsent();
        self.count(vote);
    }

    /// Repeats the votes that may still complete a certificate. A lost proposal is not repeated,
    /// because it is large and the next view replaces it.
    pub(crate) fn repeat_votes(&mut self) {
        let matters = |&&(view, kind): &&(View, Kind)| match kind {
            Kind::Propose => false,
            Kind::Notarize | Kind::Nullify => view == self.view,
            Kind::Finalize => true,
        };
        let own = self.statements.keys().filter(matters);
        let votes: Vec<_> = own.filter_map(|it| self.tally.get(it.0, it.1, self.id())).collect();
        votes.into_iter().for_each(|vote| self.broadcast(&Message::Vote(vote)));
    }

    /// Returns the hard state that a write would contain now.
    pub fn hard_state(&self) -> HardState {
        let Certificates { notarizations, nullifications, finalizations } = &self.certificates;
        let (committed, finalized) =
            (self.chain.committed_view, self.certificates.finalized_view());
        // The header of the log's last block justifies everything before that block.
        let from = self.chain.tip().0.max(finalized);
        let recent = notarizations.range(from..).chain(nullifications.range(from..));
        let certificates = recent
            .map(|(_, certificate)| certificate)
            .chain(notarizations.get(&committed).filter(|_| committed < from))
            .chain(finalizations.get(&committed).filter(|_| committed < finalized))
            .chain(finalizations.get(&finalized));
        let is_forgotten = |statement: &Statement| {
            statement.kind() == Kind::Nullify && self.has_bug(ByzantineBug::NullifyForgotten)
        };
        HardState {
            view: self.view,
            statements: self.statements.values().copied().filter(|it| !is_forgotten(it)).collect(),
            certificates: certificates.cloned().collect(),
            committed: (committed, self.chain.committed_index),
            evidence: self.evidence.values().copied().collect(),
            has_lost_votes: self.lost_votes.is_some(),
        }
    }

    pub(crate) fn restore(now: Instant, config: Config, saved: PersistedState<Simplex>) -> Simplex {
        let PersistedState { hard_state, snapshot, term_runs, last_index, .. } = &saved;
        let configuration = saved.configurations.last().map_or(&snapshot.configuration, |it| &it.1);
        let first_block = term_runs.iter().find(|(_, view)| *view > GENESIS);
        let genesis = (GENESIS, first_block.map_or(*last_index, |(index, _)| index.previous()));
        // The repair of a damaged log may have removed committed blocks. They are fetched again.
        let committed = Some(hard_state.committed).filter(|(_, index)| index <= last_index);
        let (view, index) =
            genesis.max((snapshot.term, snapshot.index)).max(committed.unwrap_or_default());
        let last = (term_runs.last().map_or(view, |(_, view)| *view).max(view), *last_index);
        let mut certificates = Certificates::default();
        hard_state.certificates.iter().for_each(|it| certificates.insert(it.clone()));
        let statements = hard_state.statements.iter().map(|it| ((it.view(), it.kind()), *it));
        Simplex {
            voters: Voters::new(&configuration.voters),
            configuration: configuration.clone(),
            view: hard_state.view.max(view.next()),
            statements: statements.collect(),
            tally: Default::default(),
            certificates,
            evidence: hard_state.evidence.iter().map(|it| (it.culprit(), *it)).collect(),
            chain: Chain::starting_after(view, index),
            pool: Default::default(),
            reads: Default::default(),
            timer: Default::default(),
            proposer_times: Default::default(),
            catch_up: Default::default(),
            log_reads: Default::default(),
            snapshots: Snapshots::recover(&saved, index),
            applying: ApplyProgress::starting_after(snapshot.term, snapshot.index),
            recovery: Some(Recovery { entries: Vec::new(), last, is_reading: false }),
            lost_votes: hard_state.has_lost_votes.then(Default::default),
            heartbeat_due: now,
            requested: WriteId(0),
            durable: WriteId(0),
            draft: None,
            effects: Vec::new(),
            config,
        }
    }

    /// Reads the next part of the uncommitted log, or completes the start if there is none.
    pub(crate) fn read_uncommitted(&mut self) {
        let Some(recovery) = self.recovery.as_mut().filter(|it| !it.is_reading) else { return };
        let (from, to) =
            (self.chain.committed_index + (recovery.entries.len() as u64 + 1), recovery.last.1);
        if from <= to {
            recovery.is_reading = true;
            let max_bytes = self.config.max_message_bytes;
            return self.effect(Effect::ReadLog { from, to, max_bytes });
        }
        let entries = std::mem::take(&mut recovery.entries);
        self.recovery = None;
        self.resume(&entries);
    }

    pub(crate) fn log_read_for_recovery(&mut self, from: LogIndex, entries: &[Entry]) {
        let Some(recovery) = &mut self.recovery else { return };
        if from == self.chain.committed_index + (recovery.entries.len() as u64 + 1) {
            recovery.is_reading = false;
            recovery.entries.extend_from_slice(entries);
            // A failed read is repeated with the next heartbeat.
            if !entries.is_empty() {
                self.read_uncommitted();
            }
        }
    }

    fn resume(&mut self, uncommitted: &[Entry]) {
        for entries in uncommitted.chunk_by(|a, b| a.term == b.term) {
            let block = Block::from_entries(entries).expect("the log holds only whole blocks");
            let certificates = block.justification().certificates();
            certificates.for_each(|it| self.certificates.insert(it.clone()));
            self.chain.blocks.insert(block.view(), block.clone());
            self.chain.written.push_back((block, WriteId(0)));
        }
        self.forget_settled();
        self.report_progress();
        for statement in self.statements.clone().into_values() {
            self.send(self.id(), Message::Sign(statement));
        }
    }
}
