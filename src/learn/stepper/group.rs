//! Group of cores in which every message and every disk write is moved by hand.
//!
//! After each step the group checks the invariants of the core, and the safety properties across
//! all cores. It continues after a violation, so that the damage can be seen.

mod effects;
mod requests;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use kvraft_core_api::{
    Config, Configuration, Entry, Input, Lease, MembershipChange, Payload, Role, SnapshotMetadata,
    Status, TermAndVote,
};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

use crate::stepper::assertion;
use crate::stepper::clients::Clients;
use crate::stepper::disk::Disk;
use crate::stepper::frame::Sentence;
use crate::stepper::log::Log;
use crate::stepper::machine::Machine;
use crate::stepper::network::{Envelope, Network};
use crate::stepper::properties::{Checks, Property};
use crate::stepper::setup::Setup;
use crate::stepper::stepped_core::SteppedCore;

pub const TICK_MILLIS: u64 = 10;

/// Cores, their disks, and the messages between them.
#[derive(Clone)]
pub struct Group<C: SteppedCore> {
    now: Instant,
    setup: Setup,
    nodes: BTreeMap<NodeId, Node<C>>,
    pub network: Network<C::Message>,
    pub checks: Checks,
    /// All snapshots so far, of any node.
    snapshots: BTreeMap<LogIndex, (SnapshotMetadata, Machine)>,
    clients: Clients,
    /// Index and term of the entries that the logs had at the start. They set no value.
    old_entries: BTreeSet<(LogIndex, Term)>,
    last_request: u64,
    trace: String,
    journal: Journal,
    /// Reasons since the last frame, each with its node.
    reasons: Vec<(NodeId, C::Reason)>,
}

#[derive(Clone)]
struct Node<C: SteppedCore> {
    /// `None` if the node has crashed.
    core: Option<C>,
    disk: Disk<C::HardState>,
    machine: Machine,
    /// Messages that wait for a disk write.
    held: Vec<(WriteId, NodeId, C::Message)>,
    /// The core's own votes, which it receives once the effects of its step are carried out.
    signed: VecDeque<C::Message>,
    restarts: u64,
    notes: C::Notes,
}

/// Events since the last frame.
#[derive(Clone, Default)]
struct Journal {
    sentences: Vec<Sentence>,
    nodes: BTreeSet<NodeId>,
    delivered: Vec<u64>,
    /// Receivers of each node's messages that a partition or a cut has lost.
    blocked: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// Number of violations in earlier frames.
    old_violations: usize,
}

impl<C: SteppedCore> Group<C> {
    /// Creates a group of `size` nodes. `logs` gives them existing entries: for each node the terms
    /// of the entries after the first.
    pub fn new(size: u64, setup: Setup, logs: &[Vec<Term>]) -> Group<C> {
        let mut group = Group {
            now: Instant::default(),
            setup,
            nodes: BTreeMap::new(),
            network: Network::new(),
            checks: Checks::of(C::PROPERTIES),
            snapshots: BTreeMap::new(),
            clients: Clients::default(),
            old_entries: BTreeSet::new(),
            last_request: 0,
            trace: String::new(),
            journal: Journal::default(),
            reasons: Vec::new(),
        };
        let last_election = last_election(size, logs);
        let voters = (1..=size).map(NodeId).collect();
        let members = Payload::Configuration(Configuration { voters, ..Configuration::default() });
        let first = Entry { term: Term(1), index: LogIndex(1), payload: members };
        for id in 1..=size {
            let mut entries = vec![first.clone()];
            for (&term, index) in logs.get(id as usize - 1).into_iter().flatten().zip(2..) {
                let payload = Payload::Command(Bytes::from(format!("old{index}-t{term}")));
                entries.push(Entry { term, index: LogIndex(index), payload });
                group.old_entries.insert((LogIndex(index), term));
            }
            let vote = last_election.get(&NodeId(id)).cloned().unwrap_or_default();
            let log = Log { entries, ..Log::default() };
            group.add(
                NodeId(id),
                Disk { log, hard_state: C::hard_state_with(vote), ..Disk::default() },
            );
        }
        // The greetings of a new group tell nothing.
        group.network = Network::new();
        group
    }

    fn add(&mut self, id: NodeId, disk: Disk<C::HardState>) {
        let node = Node {
            core: None,
            disk,
            machine: Machine::default(),
            held: Vec::new(),
            signed: VecDeque::new(),
            restarts: 0,
            notes: C::Notes::default(),
        };
        self.nodes.insert(id, node);
        self.check_log_matching(id);
        self.start(id);
    }

    /// Adds a node with an empty disk, which waits for messages from a leader.
    pub fn join(&mut self, id: NodeId) {
        self.add(id, Disk::default());
    }

    fn start(&mut self, id: NodeId) {
        let (now, Setup { leases, keep_entries, chunk, bugs, .. }) = (self.now, self.setup);
        self.guarded(id, |group| {
            group.load_snapshot(id, group.nodes[&id].disk.log.snapshot.index);
            let Node { core, disk, restarts, .. } = group.node(id);
            let mut config = Config::new(id, id.0 * 1000 + *restarts);
            config.lease = leases.then_some(Lease { clock_error: Duration::from_millis(10) });
            config.keep_entries = keep_entries;
            config.snapshot_chunk_bytes = chunk.unwrap_or(10);
            config.bugs = bugs;
            *core = Some(C::recover(now, config, disk.log.saved(disk.hard_state.clone())));
            // Simplex needs a first step before it accepts messages.
            if core.as_ref().and_then(C::next_deadline) == Some(now) {
                group.step(id, Input::Elapsed);
            }
        });
    }

    /// Replaces the state machine of a node with the snapshot of `index`.
    fn load_snapshot(&mut self, id: NodeId, index: LogIndex) {
        let machine = self.snapshots.get(&index).map(|(_, machine)| machine.clone());
        self.node(id).machine = machine.unwrap_or_default();
    }

    fn node(&mut self, id: NodeId) -> &mut Node<C> {
        self.journal.nodes.insert(id);
        self.nodes.get_mut(&id).expect("callers name only nodes that exist")
    }

    pub fn node_ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the core of a node that is up.
    pub fn core(&self, id: NodeId) -> Option<&C> {
        self.nodes.get(&id)?.core.as_ref()
    }

    pub(crate) fn is_writing(&self, id: NodeId) -> bool {
        !self.nodes[&id].disk.writing.is_empty()
    }

    pub(crate) fn say(&mut self, sentence: Sentence) {
        if self.setup.explains {
            self.journal.sentences.push(sentence);
        }
    }

    fn explain(&mut self, id: NodeId, reason: C::Reason) {
        let sentence = C::sentence(&reason);
        let text = format!("Node {id} {}.", sentence.text);
        self.say(Sentence { text, ..sentence });
        self.reasons.push((id, reason));
    }

    pub(crate) fn has_said_anything(&self) -> bool {
        !self.journal.sentences.is_empty()
    }

    /// Lets a node work. A failed assertion stops it, as it stops a real node.
    fn guarded(&mut self, id: NodeId, work: impl FnOnce(&mut Self)) {
        let outcome = assertion::catch(|| {
            work(self);
            while let Some(message) = self.node(id).signed.pop_front() {
                self.step(id, Input::Receive { from: id, message });
            }
        });
        let Err(message) = outcome else { return };
        let first = message.lines().next().unwrap_or_default();
        // Removes the details that `assert_eq` adds.
        let rule = first.split_once("failed: ").map_or(first, |(_, rule)| rule);
        self.checks.report(Property::Invariants, format!("node {id} fails its check: {rule}"));
        self.say(Sentence::notable("safety", format!("Node {id} stops: its state is not valid.")));
        self.crash(id);
    }

    fn input(&mut self, id: NodeId, input: Input<C>) {
        match self.core(id) {
            Some(_) => self.guarded(id, |group| group.step(id, input)),
            None => self
                .say(Sentence::detail(None, format!("Node {id} is down, and misses the request."))),
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }

    pub fn transfer(&mut self, id: NodeId, to: Option<NodeId>) {
        let ticket = self.next_request();
        self.input(id, Input::Transfer { ticket, to });
    }

    pub fn change(&mut self, id: NodeId, changes: Vec<MembershipChange>) {
        let ticket = self.next_request();
        self.input(id, Input::ChangeMembership { ticket, changes });
    }

    pub fn campaign(&mut self, id: NodeId) {
        self.input(id, Input::Campaign);
    }

    /// Tells `id` that its leader seems to have exited.
    pub fn hint(&mut self, id: NodeId) {
        let follows = |core: &&C| core.leader().is_some_and(|leader| leader != id);
        let has_leaders = C::FAULT_MODEL.capabilities().stable_leader;
        match self.core(id).filter(|core| has_leaders && follows(core)).map(C::status) {
            Some(Status { term, .. }) => self.input(id, Input::LeaderExited { term }),
            None => self.say(Sentence::detail(None, format!("Node {id} follows no leader."))),
        }
    }

    /// Makes `id` take a snapshot, if it has new entries that are applied and durable.
    pub fn snapshot(&mut self, id: NodeId) {
        let Some(Status { applied_index, durable_index, snapshot_index, .. }) =
            self.core(id).map(C::status)
        else {
            return self.say(Sentence::detail(None, format!("Node {id} is down.")));
        };
        let index = applied_index.min(durable_index);
        self.guarded(id, |group| {
            let log = group.node(id).disk.effective_log();
            let Some(&Entry { term, .. }) = log.get(index).filter(|_| index > snapshot_index)
            else {
                let text = format!("Node {id} has applied nothing new that a snapshot could hold.");
                return group.say(Sentence::detail("snapshot", text));
            };
            let mark = SnapshotMetadata { index, term, configuration: log.members_at(index) };
            let machine = group.nodes[&id].machine.at(index);
            let (known, _) = group.snapshots.entry(index).or_insert((mark.clone(), machine));
            assert_eq!(*known, mark, "all nodes take the same snapshot");
            group.node(id).disk.snapshots.insert(index, mark);
            group.trace_line(format!("{id} takes a snapshot of {index}/{term}"));
            group.step(id, Input::SnapshotSaved { index });
        });
    }

    /// Delivers the message at this position among those in flight.
    pub fn deliver_at(&mut self, position: usize) {
        let envelope = self.network.in_flight.remove(position);
        self.receive(envelope);
    }

    pub(crate) fn receive(&mut self, Envelope { number, from, to, message }: Envelope<C::Message>) {
        if self.core(to).is_none() {
            let state = if self.nodes.contains_key(&to) { "is down" } else { "has not started" };
            let text = format!("The message from node {from} is lost: node {to} {state}.");
            return self.say(Sentence::routine(None, text));
        }
        self.journal.delivered.push(number);
        match C::verify(from, &message) {
            Ok(()) => self.input(to, Input::Receive { from, message }),
            Err(reason) => self.explain(to, reason),
        }
    }

    /// Advances the time by ten milliseconds. Returns true if a timer expires.
    pub fn tick(&mut self) -> bool {
        self.now = self.now + Duration::from_millis(TICK_MILLIS);
        let mut due = self.node_ids();
        due.retain(|id| self.core(*id).and_then(C::next_deadline).is_some_and(|at| at <= self.now));
        due.iter().for_each(|id| self.wake(*id));
        !due.is_empty()
    }

    /// Advances the time to the timer of `id`, and fires only that one. The others are then late.
    pub(crate) fn time_out(&mut self, id: NodeId) {
        let Some((_, deadline)) = self.core(id).and_then(C::timer) else {
            return self.say(Sentence::detail(None, format!("Node {id} has no timer running.")));
        };
        self.now = self.now.max(deadline);
        self.wake(id);
    }

    /// Tells a node that its deadline has come.
    fn wake(&mut self, id: NodeId) {
        let has_timed_out = |core: &C| {
            let is_due = core.timer().is_some_and(|(_, deadline)| deadline <= self.now);
            is_due && matches!(core.checkpoint().role, Role::Follower | Role::Candidate)
        };
        let term = |group: &Self| group.core(id).map(|core| core.checkpoint().term);
        if self.setup.skips_pre_vote && self.core(id).is_some_and(has_timed_out) {
            let old_term = term(self);
            self.input(id, Input::Campaign);
            if term(self) != old_term {
                return;
            }
        }
        self.input(id, Input::Elapsed);
    }

    /// Completes all pending writes of `id`.
    pub fn persist(&mut self, id: NodeId) {
        self.guarded(id, |group| while group.finish_write(id) {});
    }

    /// Completes the oldest pending write of `id`.
    pub fn persist_one(&mut self, id: NodeId) {
        self.guarded(id, |group| _ = group.finish_write(id));
    }

    /// Crashes `id`, which loses its pending writes.
    pub fn crash(&mut self, id: NodeId) {
        let node = self.node(id);
        node.core = None;
        node.held.clear();
        node.signed.clear();
        node.notes = C::Notes::default();
        node.disk.crash();
        node.machine = Machine::default();
        self.abandon_clients(id);
    }

    pub fn restart(&mut self, id: NodeId) {
        self.crash(id);
        self.node(id).restarts += 1;
        self.start(id);
    }
}

/// Returns the votes that have elected the leader of the newest entry in `logs`.
///
/// No entry of a term exists before a majority has voted in that term. Without those votes, a node
/// with an older log could win the term again, and create other entries in it.
fn last_election(size: u64, logs: &[Vec<Term>]) -> BTreeMap<NodeId, TermAndVote> {
    let last_entry = |id: &NodeId| {
        let log = logs.get(id.0 as usize - 1).map_or(&[][..], Vec::as_slice);
        (log.last().copied().unwrap_or(Term(1)), log.len())
    };
    let mut nodes = Vec::from_iter((1..=size).rev().map(NodeId));
    nodes.sort_by_key(last_entry);
    let Some(&leader) = nodes.last().filter(|id| last_entry(id).0 > Term(1)) else {
        return BTreeMap::new();
    };
    let term = last_entry(&leader).0;
    // The nodes with the oldest logs had the least reason to refuse.
    let (followers, others): (Vec<_>, Vec<_>) =
        nodes.into_iter().partition(|id| last_entry(id).0 == term);
    let missing = (size as usize / 2 + 1).saturating_sub(followers.len());
    let voters = followers.into_iter().chain(others.into_iter().take(missing));
    voters.map(|id| (id, TermAndVote { term, voted_for: Some(leader) })).collect()
}
