//! Properties that must hold for every core, checked after every step. Each file defines one
//! property: those of the Raft paper's figure 3 under the same names, and others that follow from
//! them. A core adds its own through [`SimulatedCore`], as [`raft`](super::raft) does for leaders.
//!
//! # Cost of the checks
//! A replica reports the changes in its log and its state machine ([`Observation`]), and a property
//! examines only these changes. Each property is about *real* state: the writes handed to the disk,
//! the data found there after a crash, the messages sent, the entries applied.
//!
//! Most checks take constant time because of the `Chain`, a hash of an entry and all entries before
//! it. Two logs that have the same chain at an index are equal up to that index.
//!
//! `tests/consensus/spec/properties` states the same properties for whole states, in the
//! paper's words. It can examine only a few states that way: all those that the core can reach
//! within small bounds. If only one of the two checkers finds a bug, the other checker has a bug.
//!
//! # Rules and harm
//! Some rules (a vote is durable before it is sent) can be violated for a long time without harm. A
//! normal run ([`strict`](super::RunSettings::strict)) checks the rule itself and finds a violation
//! at once. A run with a deliberately enabled bug checks only for harm, because it is meant to show
//! the harm that the bug does.

pub mod access_control;
pub mod durability;
pub mod exactly_once;
pub mod expectation;
pub mod freshness;
pub mod linearizability;
pub mod log_matching;
pub mod log_model;
pub mod progress;
pub(crate) mod refusals;
pub mod replica_equality;
mod rule;
pub mod soundness;
pub mod state_machine_safety;
pub(crate) mod store_model;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;

use crate::Schedule;
use crate::bug_search::BugSearch;
use crate::coverage::CoverageEvent;
use kvraft_core_api::{
    Configuration, Consensus, CoreHardState, Entry, Lie, Payload, Persist, Signer, Status,
    TermAndVote,
};
use kvraft_replica::Observation;
use kvraft_types::{Instant, LogIndex, NodeId, Term};
use log_model::{LogModel, Tail};

pub use rule::{PropertyResult, PropertyViolation, Rule};

/// Returns a write of the core `C` in the form that the shared checks and the traces take.
pub fn with_term_and_vote<C: SimulatedCore>(
    persist: &Persist<C::HardState>,
) -> Persist<TermAndVote> {
    let mut entries = persist.entries.clone();
    C::as_applied(&mut entries);
    Persist {
        seq: persist.seq,
        snapshot: persist.snapshot.clone(),
        discard_log: persist.discard_log,
        hard_state: persist.hard_state.as_ref().map(CoreHardState::term_and_vote),
        truncate_from: persist.truncate_from,
        entries,
    }
}

/// Checkers of all properties, for one run.
#[derive(Debug)]
pub struct Properties<C: SimulatedCore> {
    pub(crate) strict: bool,
    pub(crate) logs: BTreeMap<NodeId, LogModel>,
    pub(crate) liars: BTreeSet<NodeId>,
    /// State of the core's own checks.
    pub(crate) own: C::Checks,
    log_matching: log_matching::LogMatching,
    pub(crate) committed: state_machine_safety::Committed,
    pub(crate) durability: durability::Promises,
    exactly_once: exactly_once::ExactlyOnce,
    pub(crate) access_control: access_control::AccessControl,
    replica_equality: replica_equality::ReplicaEquality,
}

impl<C: SimulatedCore> Properties<C> {
    /// Creates the checkers for a new cluster. `strict` enables the checks of rules that can be
    /// violated without harm.
    pub fn new(strict: bool) -> Properties<C> {
        Properties {
            strict,
            logs: BTreeMap::new(),
            liars: BTreeSet::new(),
            own: Default::default(),
            log_matching: Default::default(),
            committed: Default::default(),
            durability: Default::default(),
            exactly_once: Default::default(),
            access_control: Default::default(),
            replica_equality: Default::default(),
        }
    }

    /// Adds a founding member, whose log has `initial` and then `commands`.
    pub fn created(&mut self, id: NodeId, initial: &Configuration, commands: Vec<Bytes>) {
        let first = std::iter::once(Payload::Configuration(initial.clone()));
        let mut model = LogModel::born(first.chain(commands.into_iter().map(Payload::Command)));
        model.durable.hard = C::HardState::default().term_and_vote();
        model.held = model.durable.clone();
        self.logs.insert(id, model);
    }

    /// Adds a node that will join, with an empty log.
    pub fn created_empty(&mut self, id: NodeId) {
        self.logs.insert(id, LogModel::default());
    }

    /// Resets a node that restarts with an empty log, as if it had never promised anything.
    pub fn wiped(&mut self, id: NodeId) {
        self.created_empty(id);
        self.durability.forget(id);
    }

    /// Checks the state of a node that starts for the first time or after a crash. `repaired` is
    /// true if its peers have repaired its log. Returns the number of requested writes that the
    /// node lost.
    pub fn started(&mut self, status: &Status, repaired: bool) -> Result<usize, PropertyViolation> {
        let Some(model) = self.logs.get_mut(&status.id) else { return Ok(0) };
        let hard = TermAndVote { term: status.term, voted_for: status.voted_for };
        let tail = Tail { index: status.last_index, term: status.last_term };
        let covered = status.snapshot_index;
        let log_matching = C::FAULT_MODEL.capabilities().log_matching;
        if let Some(chain) = self.committed.chain(tail.index)
            && repaired
            && !log_matching
            && tail.index == LogIndex(1)
        {
            // A Byzantine replica has removed everything but the founding entry.
            model.replace(tail, chain);
        } else if let Some(chain) = self.committed.chain(covered)
            && repaired
            && covered == tail.index
            && model.durable.chain(covered) != Some(chain)
        {
            // A snapshot has replaced the log.
            model.replace(tail, chain);
            self.durability.forget(status.id);
        } else if repaired {
            // The disk may have held a longer log than the node did, if a truncation was pending.
            // A Byzantine replica may remove committed entries, because it fetches them again.
            if log_matching {
                self.committed.is_not_cut(status.id, model, tail)?;
            }
            self.durability.repaired(status.id, model, tail);
        }
        let lost = durability::recovered(status.id, model, tail, &hard)?;
        model.applied = status.applied_index;
        self.committed.starts_from(status.id, status.applied_index);
        self.durability.survived(status.id, model)?;
        Ok(lost)
    }

    /// Checks the `terms` of a repaired log. A repair may replace an uncommitted entry of unknown
    /// term with another leader's entry. The entries after it may stay only if the new entry is
    /// committed, because then they never will be.
    pub(crate) fn restored(
        &mut self,
        id: NodeId,
        terms: &BTreeMap<LogIndex, Term>,
    ) -> PropertyResult {
        let Some(model) = self.logs.get_mut(&id) else { return Ok(()) };
        for (&index, &term) in terms {
            let old = [&model.durable, &model.held].map(|log| log.term(index));
            if old.contains(&Some(term)) || old == [None, None] {
                continue;
            }
            let Some(chain) = self.log_matching.chain(index, term) else {
                return log_matching::RULE.violated(format!(
                    "a repair gave node {id} an entry {index} of term {term}, which no leader \
                     created"
                ));
            };
            self.committed.is_not_cut(id, model, Tail { index: index.previous(), term })?;
            let next = model.durable.term(index.next());
            let keeps_next = next.is_some_and(|next| terms.get(&index.next()) == Some(&next));
            if keeps_next && self.committed.chain(index) != Some(chain) {
                return log_matching::RULE.violated(format!(
                    "a repair replaced entry {index} of node {id} with an uncommitted one of term \
                     {term}, and kept the entry after it"
                ));
            }
            model.overwrite(index, term, chain);
            self.durability.forget(id);
        }
        Ok(())
    }

    /// Checks a change in a node's log or state machine.
    pub fn observe(&mut self, id: NodeId, observation: &Observation<C>) -> PropertyResult {
        if let Observation::Asked(persist) = observation {
            C::check_write(self, id, persist)?;
        }
        let Some(model) = self.logs.get_mut(&id) else { return Ok(()) };
        match observation {
            Observation::Asked(persist) => {
                let persist = &with_term_and_vote::<C>(persist);
                self.durability.asked(id, model, persist);
                self.committed.is_not_removed(id, persist)?;
                let snapshot = persist.snapshot.as_ref().map(|mark| mark.index);
                let chain = snapshot.and_then(|index| self.committed.chain(index));
                log_matching::follows_snapshot(id, model, persist, chain)?;
                model.asked(persist, chain);
                match C::FAULT_MODEL.capabilities().log_matching {
                    true => self.log_matching.appended(id, model, persist),
                    // A lying proposer sends different entries for one index and term.
                    false => Ok(()),
                }
            }
            Observation::Durable(seq) => {
                model.durable(*seq);
                Ok(())
            }
            Observation::ReadLog { .. }
            | Observation::SnapshotSaved { .. }
            | Observation::Compacted { .. } => Ok(()),
            Observation::Installed { index } => self.committed.installed(id, model, *index),
            Observation::Applied { index, term, payload, outcome } => {
                let new = self.committed.applied(id, model, (*index, *term), payload)?;
                let Payload::Command(command) = payload else { return Ok(()) };
                if new {
                    self.access_control.committed(*index, command, outcome.as_ref())?;
                    outcome
                        .iter()
                        .try_for_each(|it| self.exactly_once.applied(*index, command, it))?;
                }
                self.access_control.decided(id, *index, outcome.is_some())
            }
        }
    }

    /// Checks a message that a node sends.
    pub fn sends(&mut self, id: NodeId, to: NodeId, message: &C::Message) -> PropertyResult {
        C::check_send(self, id, to, message)
    }

    /// Checks a new leader.
    pub fn leads(&mut self, id: NodeId, term: Term) -> PropertyResult {
        if let Some(model) = self.logs.get_mut(&id) {
            model.leads = Some(term);
        }
        C::check_leader(self, id, term)
    }

    /// Records that a node stopped leading or went down.
    pub fn follows(&mut self, id: NodeId) {
        if let Some(model) = self.logs.get_mut(&id) {
            model.leads = None;
        }
    }

    /// Checks the state hash of a node that has applied everything up to `index`.
    pub fn state(&mut self, id: NodeId, index: LogIndex, hash: u128) -> PropertyResult {
        self.replica_equality.state(id, index, hash)
    }

    /// Returns the number of retries that were answered from their session.
    pub fn repeated(&self) -> u64 {
        self.exactly_once.repeated
    }

    /// Returns the last index known to be committed.
    pub fn committed(&self) -> LogIndex {
        self.committed.last()
    }

    /// Returns the model of a node's log.
    pub fn mirror(&self, id: NodeId) -> Option<&LogModel> {
        self.logs.get(&id)
    }
}

/// A core's own properties, coverage, message texts and known bugs.
///
/// The [properties](super::properties) that hold for every core are checked without it. A core
/// without a lasting leader can leave out the checks of leaders.
pub trait SimulatedCore: Consensus {
    /// State that the core's own checks keep during a run.
    type Checks: Debug + Default;
    /// Bug that can be enabled in a cluster of this core.
    type KnownBug;

    /// False if [`Consensus::leader`] changes with every block, so that no check should follow it.
    const HAS_LEADER: bool = true;

    /// Returns the nodes that lie in a run, and their lies.
    fn liars(_schedule: &Schedule) -> BTreeMap<NodeId, BTreeSet<Lie>> {
        BTreeMap::new()
    }

    /// Returns the holder of a node's keys, if the core signs its messages.
    fn signer(_schedule: &Schedule, _id: NodeId) -> Option<Box<dyn Signer<Self>>> {
        None
    }

    /// Returns a command as a client of this core sends it.
    fn sign_as_client(command: Bytes) -> Bytes {
        command
    }

    /// Changes the entries of a write into those that the state machine will get.
    fn as_applied(_entries: &mut [Entry]) {}

    /// Checks a write that `id` requests, before the model of its log changes.
    fn check_write(
        properties: &mut Properties<Self>,
        id: NodeId,
        persist: &Persist<Self::HardState>,
    ) -> PropertyResult;

    /// Checks a message that leaves `from`.
    fn check_send(
        properties: &mut Properties<Self>,
        from: NodeId,
        to: NodeId,
        message: &Self::Message,
    ) -> PropertyResult;

    /// Checks a node that has begun to lead `term`.
    fn check_leader(
        _properties: &mut Properties<Self>,
        _id: NodeId,
        _term: Term,
    ) -> PropertyResult {
        Ok(())
    }

    /// Checks a node that still believes that it leads, although another one has led a newer term
    /// since `_since`.
    fn check_superseded(_id: NodeId, _since: Instant, _now: Instant) -> PropertyResult {
        Ok(())
    }

    /// Checks a leader that stopped leading when it received a message.
    fn check_step_down(_id: NodeId, _from: NodeId, _message: &Self::Message) -> PropertyResult {
        Ok(())
    }

    /// Returns the kind of event as which a sent message counts.
    fn coverage_of(message: &Self::Message) -> Option<CoverageEvent>;

    /// Returns the approximate size of a message on the wire, for links with a limited rate.
    fn link_bytes(message: &Self::Message) -> usize;

    /// Describes a message in one line.
    fn describe(message: &Self::Message) -> String;

    /// Returns true if a message belongs in a trace. Routine messages do not.
    fn is_notable(message: &Self::Message) -> bool;

    /// Returns true if an honest node sends the message to all others, so that a trace shows it
    /// only once.
    fn is_broadcast(_message: &Self::Message) -> bool {
        false
    }

    /// Returns the position that a routine message acknowledges. A trace shows the message if the
    /// position is new.
    fn acknowledged(_message: &Self::Message) -> Option<(Term, LogIndex)> {
        None
    }

    /// Returns the entries in a message, so that a trace can omit some of them.
    fn entries_mut(message: &mut Self::Message) -> Option<&mut Vec<Entry>>;

    /// Returns the search plan for a known bug.
    fn search_for(bug: Self::KnownBug) -> BugSearch;
}
