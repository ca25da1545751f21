//! A node (the real core, its disk and its state machine), and the events that it handles.
//!
//! All code here is deterministic: the same node and the same event always produce the same new
//! node and the same messages. So the explorer calculates each result once and stores it.
//!
//! Events that are invisible outside a node happen immediately: committed entries are applied, and
//! log entries are read. With an instant disk, writes also complete immediately. Otherwise each
//! write is a separate step, because a crash may precede it.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use kvraft_consensus::raft::canonical::NOW;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_consensus::{
    Config, Consensus, Effect, Entry, Input, MembershipChange, Proposal, Role, SnapshotChunk,
    SnapshotMetadata,
};
use kvraft_replica::record::panic_message;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

use crate::raft::log::Log;
use crate::spec::disk::{Disk, Snapshot};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub raft: Raft,
    pub disk: Disk,
    /// Messages that wait for a disk write.
    pub held: Vec<(WriteId, NodeId, Message)>,
    /// All applied entries, in order.
    pub machine: Vec<Entry>,
    /// Number of restarts. Counted only if reads are explored, because their requests identify the
    /// start of the node.
    pub restarts: u64,
}

/// Settings of all nodes during an exploration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setup {
    /// True if each disk write is a separate step.
    pub slow_disks: bool,
    /// Maximum bytes of entries in a message. A larger entry is sent alone.
    pub max_message_bytes: Option<usize>,
    pub counts_restarts: bool,
    /// True if only violations of the properties count. The core's own invariants are then not
    /// checked, and a node that stops itself is not a finding.
    pub properties_only: bool,
    pub bugs: EnabledBug,
}

/// Event for a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    Receive {
        from: NodeId,
        message: Message,
    },
    /// The disk completes the oldest write.
    Persist,
    /// The node crashes, loses everything that is not on its disk, and restarts.
    Crash,
    /// The node becomes a candidate.
    Campaign,
    /// The node's clock shows `NOW`, `LATE` or `FAR`.
    Clock(Instant),
    Propose(u64),
    Read(RequestId),
    Change(Vec<MembershipChange>),
    TakeSnapshot,
}

/// Result of an event.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub node: Node,
    pub sent: Vec<(NodeId, Message)>,
    pub served: Vec<(RequestId, LogIndex)>,
    pub refused: Vec<RequestId>,
    pub accepted: bool,
    /// Reason, if the node rejected a message of a correct member, or an invariant of the core was
    /// violated.
    pub broken: Option<String>,
}

/// State of a node for the properties, without data that does not concern them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFacts {
    pub id: NodeId,
    pub role: Role,
    pub term: Term,
    /// The core's log, including pending writes.
    pub log: Log,
    pub machine: Vec<Entry>,
    /// True if there are pending writes.
    pub writes: bool,
    /// True if the node may become a candidate.
    pub may_campaign: bool,
    /// Term on disk, which survives a crash.
    pub durable_term: Term,
    pub knows_leader: bool,
}

impl Node {
    pub fn new(id: NodeId, setup: &Setup, disk: Disk) -> Node {
        let mut node = Node {
            raft: recover(id, setup, &disk, 0),
            machine: Vec::new(),
            held: Vec::new(),
            disk,
            restarts: 0,
        };
        node.canonicalize();
        node
    }

    pub fn facts(&self) -> NodeFacts {
        let status = self.raft.status();
        NodeFacts {
            id: status.id,
            role: status.role,
            term: status.term,
            log: self.disk.effective_log(),
            machine: self.machine.clone(),
            writes: !self.disk.writing.is_empty(),
            may_campaign: !matches!(status.role, Role::Leader | Role::Learner),
            durable_term: self.disk.hard_state.term,
            knows_leader: status.leader.is_some(),
        }
    }

    /// Removes differences that do not affect the behavior, and counts writes from the last
    /// completed one.
    fn canonicalize(&mut self) {
        let placeholder = recover(NodeId(1), &Setup::default(), &Disk::default(), 0);
        let (raft, done) = std::mem::replace(&mut self.raft, placeholder).canonical();
        self.raft = raft;
        self.disk.writing.iter_mut().for_each(|write| write.seq.0 -= done.0);
        self.held.iter_mut().for_each(|held| held.0.0 -= done.0);
    }
}

fn recover(id: NodeId, setup: &Setup, disk: &Disk, incarnation: u64) -> Raft {
    let mut config = Config::new(id, id.0 * 1000 + incarnation);
    let longest = Duration::from_millis(300);
    config.election_timeout = longest..longest;
    config.max_message_bytes = setup.max_message_bytes.unwrap_or(config.max_message_bytes);
    config.keep_entries = 0;
    config.bugs = setup.bugs;
    Raft::recover(NOW, config, disk.saved())
}

/// Snapshots that are sent between nodes. A chunk contains only the position of its snapshot in
/// this list.
#[derive(Default)]
pub struct SnapshotRegistry(Vec<Arc<Snapshot>>);

impl SnapshotRegistry {
    fn chunk(&mut self, snapshot: &Snapshot) -> SnapshotChunk {
        let known = self.0.iter().position(|known| **known == *snapshot);
        let position = known.unwrap_or_else(|| {
            self.0.push(Arc::new(snapshot.clone()));
            self.0.len() - 1
        });
        SnapshotChunk { data: Bytes::copy_from_slice(&(position as u64).to_le_bytes()), done: true }
    }

    fn snapshot(&self, chunk: &SnapshotChunk) -> Option<Arc<Snapshot>> {
        let position = u64::from_le_bytes(chunk.data.as_ref().try_into().ok()?);
        self.0.get(position as usize).cloned()
    }
}

/// Calculates the result of `event` for `node`.
pub fn apply_event(
    node: &Node,
    event: &Event,
    setup: &Setup,
    library: &mut SnapshotRegistry,
) -> Outcome {
    let mut step = Step {
        outcome: Outcome {
            node: node.clone(),
            sent: Vec::new(),
            served: Vec::new(),
            refused: Vec::new(),
            accepted: false,
            broken: None,
        },
        setup,
        library,
        now: if let Event::Clock(now) = event { *now } else { NOW },
    };
    // If a known or unknown bug violates an assertion of the core, that is a finding.
    install_panic_hook();
    QUIET.set(true);
    let result = catch_unwind(AssertUnwindSafe(|| step.handle(event)));
    QUIET.set(false);
    let Step { mut outcome, .. } = step;
    match result {
        Ok(()) => outcome.node.canonicalize(),
        Err(panic) => {
            outcome.broken = Some(panic_message(&*panic).unwrap_or("it panics").to_owned());
            outcome.node = node.clone();
        }
    }
    outcome
}

thread_local! {
    /// True while panics are findings, which are reported as such and not printed.
    static QUIET: Cell<bool> = const { Cell::new(false) };
}

fn install_panic_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let loud = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !QUIET.get() {
                loud(panic);
            }
        }));
    });
}

struct Step<'a> {
    outcome: Outcome,
    setup: &'a Setup,
    library: &'a mut SnapshotRegistry,
    now: Instant,
}

impl Step<'_> {
    fn handle(&mut self, event: &Event) {
        let node = &mut self.outcome.node;
        match event {
            Event::Receive { from, message } => {
                self.input(Input::Receive { from: *from, message: message.clone() });
            }
            Event::Persist => self.persist_one(),
            Event::Crash => {
                let Node { raft, disk, held, machine, restarts } = node;
                disk.crash();
                held.clear();
                *restarts += u64::from(self.setup.counts_restarts);
                machine.clear();
                if let Some(snapshot) = disk.snapshot(disk.log.snapshot.index) {
                    machine.clone_from(&snapshot.machine);
                }
                *raft = recover(raft.status().id, self.setup, disk, *restarts);
            }
            Event::Campaign => self.input(Input::Campaign),
            Event::Clock(_) => self.input(Input::Elapsed),
            Event::Propose(n) => {
                let command = Bytes::from(format!("c{n}"));
                let proposal = Proposal { ticket: RequestId(1000 + n), command };
                self.input(Input::Propose(vec![proposal]));
            }
            Event::Read(ticket) => self.input(Input::Read { ticket: *ticket }),
            Event::Change(changes) => {
                let changes = changes.clone();
                self.input(Input::ChangeMembership { ticket: RequestId(2000), changes });
            }
            Event::TakeSnapshot => self.take_snapshot(),
        }
        if !self.setup.slow_disks {
            while !self.outcome.node.disk.writing.is_empty() {
                self.persist_one();
            }
        }
    }

    fn persist_one(&mut self) {
        let node = &mut self.outcome.node;
        let Some(seq) = node.disk.finish_one() else { return };
        let (ready, waiting) = std::mem::take(&mut node.held).into_iter().partition(|h| h.0 <= seq);
        node.held = waiting;
        let ready: Vec<(WriteId, NodeId, Message)> = ready;
        self.outcome.sent.extend(ready.into_iter().map(|(_, to, message)| (to, message)));
        self.input(Input::Persisted { seq });
    }

    fn take_snapshot(&mut self) {
        let Node { raft, disk, machine, .. } = &mut self.outcome.node;
        let status = raft.status();
        let index = status.applied_index.min(status.durable_index);
        let log = disk.effective_log();
        let Some(term) = log.get(index).map(|entry| entry.term) else { return };
        if index <= status.snapshot_index {
            return;
        }
        let mark = SnapshotMetadata { index, term, configuration: log.members_at(index) };
        disk.keep(Snapshot { mark, machine: machine[..index.0 as usize].to_vec() });
        self.input(Input::SnapshotSaved { index });
    }

    fn input(&mut self, input: Input<Raft>) {
        let raft = &mut self.outcome.node.raft;
        let before = raft.checkpoint();
        let effects = raft.step(self.now, input);
        if !self.setup.properties_only {
            raft.assert_invariants(&before);
        }
        for effect in effects {
            self.execute(effect);
        }
    }

    fn execute(&mut self, effect: Effect<Raft>) {
        let Outcome { node, sent, served, refused, accepted, broken } = &mut self.outcome;
        match effect {
            Effect::Persist(write) => node.disk.writing.push_back(write),
            Effect::Send { to, message, after } => {
                let under_way = node.disk.writing.front().map(|write| write.seq);
                match after {
                    Some(seq) if under_way.is_some_and(|first| first <= seq) => {
                        node.held.push((seq, to, message));
                    }
                    _ => sent.push((to, message)),
                }
            }
            Effect::Apply { entries, .. } => {
                let Some(index) = entries.last().map(|entry| entry.index) else { return };
                node.machine.extend(entries);
                self.input(Input::Applied { index });
            }
            Effect::ReadLog { from, to, .. } => {
                let entries = node.disk.effective_log().read(from, to);
                self.input(Input::LogRead { from, entries });
            }
            Effect::ServeRead { ticket, at } => served.push((ticket, at)),
            Effect::Accepted { .. } => *accepted = true,
            Effect::Refuse { ticket, .. } => refused.push(ticket),
            Effect::ReadSnapshot { to, index, offset, .. } => {
                let snapshot = node.disk.snapshot(index);
                let chunk = snapshot.map(|snapshot| self.library.chunk(snapshot));
                self.input(Input::SnapshotRead { to, index, offset, chunk });
            }
            Effect::WriteSnapshot { index, term, chunk, .. } => {
                let Some(snapshot) = self.library.snapshot(&chunk) else {
                    panic!("unknown snapshot")
                };
                let mark = snapshot.mark.clone();
                assert_eq!((mark.index, mark.term), (index, term));
                node.disk.keep((*snapshot).clone());
                self.input(Input::SnapshotReceived { snapshot: mark });
            }
            Effect::InstallSnapshot { index } => {
                let Some(snapshot) = node.disk.snapshot(index) else {
                    panic!("installs what is not there")
                };
                node.machine = snapshot.machine.clone();
            }
            Effect::Compact { to } => node.disk.log.compact(to),
            Effect::PeerRejected { from, why } => {
                *broken =
                    Some(format!("it refuses what node {from}, a correct member, says: {why}"));
            }
        }
    }
}
