//! Group of cores in which tests move every message and every disk write by hand.
//!
//! After each step the group checks the invariants of the core, and the safety properties of the
//! paper's figure 3 across all cores.

mod network;
mod properties;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;

use bytes::Bytes;
use kvraft::consensus::raft::{HardState, Message, Raft};
use kvraft::consensus::{
    Config, Configuration, Consensus, Effect, Entry, Input, Lease, MembershipChange, Payload,
    Persist, Proposal, Role, SnapshotMetadata,
};
use kvraft::known_bugs::EnabledBug;
use kvraft::sim::raft::RaftPrinter;
use kvraft::types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

use crate::raft::disk::{Disk, Received};
use crate::raft::log::Log;

type Outcome = Result<(), Box<dyn Error>>;

/// Settings for the cores of a group.
#[derive(Clone, Copy, Default)]
pub struct Setup {
    /// True if writes are pending until the test completes them.
    pub manual_disks: bool,
    /// True if leaders use leases for reads.
    pub leases: bool,
    /// Number of entries kept in the log although a snapshot covers them.
    pub keep_entries: u64,
    /// Bytes of a snapshot per message; ten by default.
    pub chunk: Option<usize>,
    pub bugs: EnabledBug,
}

/// Cores, their disks, and the messages between them.
#[derive(Default)]
pub struct Group {
    now: Instant,
    setup: Setup,
    nodes: BTreeMap<NodeId, Node>,
    messages: VecDeque<(NodeId, NodeId, Message)>,
    /// Messages that the network holds back.
    held_messages: Vec<(NodeId, NodeId, Message)>,
    /// Sets of nodes that can communicate with each other; empty if all can.
    partition: Vec<BTreeSet<NodeId>>,
    /// Links that are cut in one direction.
    cuts: BTreeSet<(NodeId, NodeId)>,
    trace: String,
    /// Leader of each term so far (Election Safety).
    leaders: BTreeMap<Term, NodeId>,
    /// Entry applied at each index so far, by any node (State Machine Safety).
    applied: BTreeMap<LogIndex, Entry>,
    /// All snapshots so far, of any node.
    snapshots: BTreeMap<LogIndex, SnapshotMetadata>,
    /// Last entry that any node had applied when each read arrived. The read must not miss it.
    read_from: BTreeMap<RequestId, LogIndex>,
    /// Number of reads served, so that tests can check that there were any.
    pub served: u64,
    /// Numbers of installed snapshots and of completed membership changes, for the same purpose.
    pub installed: u64,
    pub changed: u64,
}

struct Node {
    /// `None` if the node has crashed.
    raft: Option<Raft>,
    disk: Disk,
    /// Messages that wait for a disk write.
    held: Vec<(WriteId, NodeId, Message)>,
    restarts: u64,
}

impl Group {
    /// Creates a group of `size` nodes. `logs` gives them existing entries: for each node the terms
    /// of the entries after the first, such as `2,2|2|3`.
    pub fn new(size: u64, setup: Setup, logs: Option<&str>) -> Result<Group, Box<dyn Error>> {
        let voters: BTreeSet<NodeId> = (1..=size).map(NodeId).collect();
        let configuration = Configuration { voters, ..Configuration::default() };
        let mut group = Group { setup, ..Group::default() };
        let logs: Vec<&str> = logs.map(|logs| logs.split('|').collect()).unwrap_or_default();
        for id in 1..=size {
            let payload = Payload::Configuration(configuration.clone());
            let mut log = vec![Entry { term: Term(1), index: LogIndex(1), payload }];
            let past = logs.get(id as usize - 1).copied().unwrap_or_default();
            for term in past.split(',').filter(|term| !term.is_empty()) {
                let index = LogIndex(log.len() as u64 + 1);
                let payload = Payload::Command(Bytes::from(format!("old{index}-t{term}")));
                log.push(Entry { term: Term(term.parse()?), index, payload });
            }
            let log = Log { entries: log, ..Log::default() };
            group.add(NodeId(id), Disk { log, ..Disk::default() });
        }
        Ok(group)
    }

    fn add(&mut self, id: NodeId, disk: Disk) {
        self.nodes.insert(id, Node { raft: None, disk, held: Vec::new(), restarts: 0 });
        self.start(id);
    }

    /// Adds a node with an empty disk, which waits for messages from a leader.
    pub fn join(&mut self, id: NodeId) {
        self.add(id, Disk::default());
    }

    fn start(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Setup { leases, keep_entries, chunk, bugs, .. } = self.setup;
        let clock_error = std::time::Duration::from_millis(10);
        let config = Config {
            lease: leases.then_some(Lease { clock_error }),
            keep_entries,
            snapshot_chunk_bytes: chunk.unwrap_or(10),
            bugs,
            ..Config::new(id, id.0 * 1000 + node.restarts)
        };
        node.raft = Some(Raft::recover(self.now, config, node.disk.saved()));
    }

    /// Returns the events since the last call.
    pub fn take_trace(&mut self) -> String {
        std::mem::take(&mut self.trace)
    }

    fn trace_line(&mut self, line: String) {
        self.trace.push_str(&line);
        self.trace.push('\n');
    }

    pub fn transfer(&mut self, id: NodeId, request_id: RequestId, to: Option<NodeId>) -> Outcome {
        self.step(id, Input::Transfer { ticket: request_id, to })
    }

    pub fn change(
        &mut self,
        id: NodeId,
        request_id: RequestId,
        changes: Vec<MembershipChange>,
    ) -> Outcome {
        self.step(id, Input::ChangeMembership { ticket: request_id, changes })
    }

    /// Makes `id` take a snapshot, if it has new entries that are applied and durable.
    pub fn snapshot(&mut self, id: NodeId) -> Outcome {
        let node = self.nodes.get_mut(&id).ok_or("no such node")?;
        let Some(raft) = &node.raft else { return Ok(()) };
        let status = raft.status();
        let index = status.applied_index.min(status.durable_index);
        let log = node.disk.effective_log();
        let Some(term) = log.get(index).map(|e| e.term) else { return Ok(()) };
        if index <= status.snapshot_index {
            return Ok(());
        }
        // Configuration at `index` according to this node's log. It must be the same on all nodes.
        let configuration = log.members_at(index);
        let mark = SnapshotMetadata { index, term, configuration };
        let known = self.snapshots.entry(index).or_insert_with(|| mark.clone());
        assert_eq!(*known, mark, "all nodes take the same snapshot");
        node.disk.snapshots.insert(index, mark);
        self.trace_line(format!("{id} takes a snapshot of {index}/{term}"));
        self.step(id, Input::SnapshotSaved { index })
    }

    pub fn campaign(&mut self, id: NodeId) -> Outcome {
        self.step(id, Input::Campaign)
    }

    /// Tells `id` that its leader seems to have exited.
    pub fn hint(&mut self, id: NodeId) -> Outcome {
        let raft = self.nodes.get(&id).and_then(|node| node.raft.as_ref());
        let hint = raft.and_then(|raft| raft.exit_hint(raft.leader()?));
        hint.map_or(Ok(()), |message| self.step(id, Input::Receive { from: id, message }))
    }

    pub fn propose(&mut self, id: NodeId, request_id: RequestId, command: &str) -> Outcome {
        let command = Bytes::copy_from_slice(command.as_bytes());
        self.step(id, Input::Propose(vec![Proposal { ticket: request_id, command }]))
    }

    pub fn read(&mut self, id: NodeId, request_id: RequestId) -> Outcome {
        let applied = self.applied.keys().next_back().copied().unwrap_or_default();
        self.read_from.insert(request_id, applied);
        self.step(id, Input::Read { ticket: request_id })
    }

    /// Advances the time in steps of ten milliseconds, and triggers the deadlines of all nodes.
    pub fn elapse(&mut self, millis: u64) -> Outcome {
        for _ in 0..millis / 10 {
            self.now = self.now + std::time::Duration::from_millis(10);
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                let raft = self.nodes[&id].raft.as_ref();
                let due = raft.and_then(Raft::next_deadline).is_some_and(|due| due <= self.now);
                if due {
                    self.step(id, Input::Elapsed)?;
                }
            }
        }
        Ok(())
    }

    /// Advances the time, and delivers all messages within ten milliseconds.
    pub fn run(&mut self, millis: u64) -> Outcome {
        for _ in 0..millis / 10 {
            self.elapse(10)?;
            self.deliver_all()?;
        }
        Ok(())
    }

    /// Completes all pending writes of `id`.
    pub fn persist(&mut self, id: NodeId) -> Outcome {
        while self.persist_one(id)? {}
        Ok(())
    }

    /// Completes the oldest pending write of `id`. Returns false if there is none.
    pub fn persist_one(&mut self, id: NodeId) -> Result<bool, Box<dyn Error>> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(false) };
        let Some(seq) = node.disk.finish_one() else { return Ok(false) };
        let held = std::mem::take(&mut node.held);
        let (ready, waiting): (Vec<_>, Vec<_>) = held.into_iter().partition(|held| held.0 <= seq);
        node.held = waiting;
        for (_, to, message) in ready {
            self.post(id, to, message);
        }
        self.step(id, Input::Persisted { seq })?;
        Ok(true)
    }

    /// Crashes `id`, which loses its pending writes.
    pub fn crash(&mut self, id: NodeId) -> Outcome {
        let node = self.nodes.get_mut(&id).ok_or("no such node")?;
        node.raft = None;
        node.held.clear();
        node.disk.crash();
        Ok(())
    }

    pub fn restart(&mut self, id: NodeId) -> Outcome {
        self.nodes.get_mut(&id).ok_or("no such node")?.restarts += 1;
        self.start(id);
        Ok(())
    }

    pub fn node_ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub fn is_up(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.raft.is_some())
    }

    /// Returns the leader of the latest term that has one.
    pub fn leader(&self) -> Option<NodeId> {
        let rafts = self.nodes.values().filter_map(|node| node.raft.as_ref());
        let leaders = rafts.map(Raft::status).filter(|status| status.role == Role::Leader);
        leaders.max_by_key(|status| status.term).map(|status| status.id)
    }

    /// Returns the last entry that all members of the leader's configuration have applied.
    pub fn applied_by_all_members(&self) -> LogIndex {
        let status = |id: &NodeId| self.nodes.get(id)?.raft.as_ref().map(Raft::status);
        let Some(leader) = self.leader().and_then(|id| status(&id)) else { return LogIndex(0) };
        let members = leader.configuration.members();
        let applied = members.iter().map(|id| status(id).map_or(LogIndex(0), |s| s.applied_index));
        applied.min().unwrap_or_default()
    }

    pub fn last_applied(&self) -> LogIndex {
        self.applied.keys().next_back().copied().unwrap_or_default()
    }

    /// Steps a core, checks all properties, and executes its effects.
    fn step(&mut self, id: NodeId, input: Input<Raft>) -> Outcome {
        let now = self.now;
        let node = self.nodes.get_mut(&id).ok_or("no such node")?;
        let Some(raft) = &mut node.raft else { return Ok(()) };
        let (before, checkpoint) = (raft.status(), raft.checkpoint());
        let mut twin = raft.clone();
        let effects = raft.step(now, input.clone());
        assert_eq!(twin.step(now, input), effects, "a core is deterministic");
        assert!(twin == *raft);
        raft.assert_invariants(&checkpoint);
        let after = raft.status();
        let (committed, members) = (after.commit_index, after.configuration.clone());
        if (before.role, before.term) != (after.role, after.term) {
            self.trace_line(format!("{id} is {} of term {}", after.role, after.term));
        }
        if after.role == Role::Leader {
            let leader = *self.leaders.entry(after.term).or_insert(id);
            assert_eq!(leader, id, "one leader per term (Election Safety)");
            if before.role != Role::Leader {
                self.assert_leader_completeness(id);
            }
        }
        let removes = |effect: &Effect<Raft>| match effect {
            Effect::Persist(write) => write.truncate_from.is_some() || write.snapshot.is_some(),
            _ => false,
        };
        let removed = effects.iter().any(removes);
        if let Some(Effect::Persist(write)) = effects.first() {
            self.write(id, write.clone());
        }
        if removed {
            self.assert_configuration_matches_log(id, &members);
            self.assert_committed_is_in_the_log(id, committed);
        }
        for effect in effects {
            self.execute(id, effect)?;
        }
        self.assert_log_matching();
        Ok(())
    }

    fn write(&mut self, id: NodeId, write: Persist<HardState>) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.disk.writing.push_back(write);
        }
    }

    fn execute(&mut self, id: NodeId, effect: Effect<Raft>) -> Outcome {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        match effect {
            Effect::Persist(_) if self.setup.manual_disks => {}
            Effect::Persist(_) => self.persist(id)?,
            Effect::Send { to, message, after } => {
                let durable = node
                    .disk
                    .writing
                    .front()
                    .is_none_or(|first| after.is_none_or(|after| after < first.seq));
                match after {
                    Some(seq) if !durable => node.held.push((seq, to, message)),
                    _ => self.post(id, to, message),
                }
            }
            Effect::Apply { entries, .. } => {
                let words: Vec<_> =
                    entries.iter().map(|entry| RaftPrinter::CORE.entry(entry)).collect();
                let index = entries.last().map(|entry| entry.index).ok_or("applies nothing")?;
                for entry in entries {
                    if let Payload::Configuration(configuration) = &entry.payload {
                        self.changed += u64::from(configuration.outgoing.is_empty());
                    }
                    let known = self.applied.entry(entry.index).or_insert(entry.clone());
                    assert_eq!(
                        *known, entry,
                        "all nodes apply the same entries (State Machine Safety)"
                    );
                }
                self.trace_line(format!("{id} applies {}", words.join(", ")));
                self.step(id, Input::Applied { index })?;
            }
            Effect::ReadLog { from, to, .. } => {
                // Pending writes can be read as well.
                let entries = node.disk.effective_log().read(from, to);
                self.step(id, Input::LogRead { from, entries })?;
            }
            Effect::Accepted { ticket: request_id, index, term } => {
                self.trace_line(format!("{id} takes request {request_id} as entry {index}/{term}"));
            }
            Effect::ServeRead { ticket: request_id, at } => {
                assert!(at >= self.read_from[&request_id], "read {request_id} is stale");
                self.served += 1;
                self.trace_line(format!("{id} serves read {request_id} at {at}"));
            }
            Effect::Refuse { ticket: request_id, why } => {
                self.trace_line(format!("{id} refuses request {request_id}: {why:?}"));
            }
            Effect::ReadSnapshot { to, index, offset, max_bytes } => {
                let chunk = node.disk.read_snapshot(index, offset, max_bytes);
                self.step(id, Input::SnapshotRead { to, index, offset, chunk })?;
            }
            Effect::WriteSnapshot { index, term, offset, chunk } => {
                let mark = self.snapshots.get(&index).ok_or("unknown snapshot")?.clone();
                assert_eq!(mark.term, term);
                let answer = match node.disk.receive(mark.clone(), offset, chunk) {
                    Received::Part { bytes } => Input::SnapshotWritten { index, bytes },
                    Received::Whole => Input::SnapshotReceived { snapshot: mark },
                    Received::Rejected => Input::SnapshotRejected { index },
                };
                self.step(id, answer)?;
            }
            Effect::InstallSnapshot { index } => {
                assert!(node.disk.snapshots.contains_key(&index));
                self.installed += 1;
                self.trace_line(format!("{id} installs the snapshot of {index}"));
            }
            Effect::Compact { to } => {
                node.disk.log.compact(to);
                self.trace_line(format!("{id} forgets entries up to {to}"));
            }
            Effect::PeerRejected { from, why } => {
                self.trace_line(format!("{id} rejects a message of {from}: {why}"));
            }
        }
        Ok(())
    }

    /// Prints one line per node.
    pub fn trace_status(&mut self) {
        let lines: Vec<String> = self.nodes.iter().map(|(id, node)| status(*id, node)).collect();
        for line in lines {
            self.trace_line(line);
        }
    }

    pub fn trace_messages(&mut self) {
        let lines: Vec<String> = self
            .messages
            .iter()
            .map(|(from, to, message)| {
                format!("{from} → {to}: {}", RaftPrinter::CORE.message(message))
            })
            .collect();
        for line in lines {
            self.trace_line(line);
        }
    }
}

fn status(id: NodeId, node: &Node) -> String {
    let entries = &node.disk.log.entries;
    let mut terms: Vec<_> = entries.iter().map(|entry| entry.term.to_string()).collect();
    let (start, term) = node.disk.log.start;
    if start > LogIndex(0) {
        terms.insert(0, format!("…{start}/{term}"));
    }
    let log = terms.join(" ");
    let Some(raft) = &node.raft else { return format!("{id} crashed    disk [{log}]") };
    let status = raft.status();
    let vote = status.voted_for.map_or("-".to_owned(), |id| id.to_string());
    let role = status.role.to_string();
    format!(
        "{id} {role:9}  term {} vote {vote}  last {} commit {}  disk [{log}]",
        status.term, status.last_index, status.commit_index
    )
}
