//! The driver of one core: it signs, verifies and carries out effects, as a replica does.

use std::collections::VecDeque;

use bytes::Bytes;
use kvraft_core_api::{
    Config, Consensus, Effect, Entry, Input, Persist, Refusal, Signer, SnapshotMetadata,
};
use kvraft_simplex::keys::{Keyring, Scheme};
use kvraft_simplex::{Block, Digest, Evidence, HardState, Message, Signature, Simplex, Vote};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, WriteId};

use crate::disk::{Disk, Machine};

/// Signatures that are fast, and that no test forges because each node signs only as itself.
#[derive(Clone, Copy)]
pub struct FastScheme(pub NodeId);

impl Scheme for FastScheme {
    /// The commands of these tests are not signed.
    fn verify_commands(&self, _: &[kvraft_core_api::SignedCommand<'_>]) -> bool {
        false
    }

    fn sign(&self, bytes: &[u8]) -> Option<Signature> {
        let mut signature = Signature::default();
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed(bytes, self.0.0);
        signature.0[0][..8].copy_from_slice(&hash.to_le_bytes());
        Some(signature)
    }

    fn verify(&self, signer: NodeId, bytes: &[u8], signature: &Signature) -> bool {
        FastScheme(signer).sign(bytes) == Some(*signature)
    }

    fn domain(&self) -> Digest {
        Digest::default()
    }
}

/// The only command that the state machine of these tests cannot apply.
pub const POISON: Bytes = Bytes::from_static(b"poison");

fn check_command(command: &Bytes) -> Result<(), String> {
    if *command == POISON { Err("it is poison".into()) } else { Ok(()) }
}

/// Something that a node has done.
pub enum Action {
    Sent {
        to: NodeId,
        message: Message,
    },
    Signed {
        vote: Vote,
        block: Option<Block>,
    },
    /// The state machine has reached a new state, by applying an entry or installing a snapshot.
    Reached {
        state: Machine,
        entry: Option<Entry>,
    },
    Wrote {
        ticket: RequestId,
        index: LogIndex,
    },
    Read {
        ticket: RequestId,
        at: LogIndex,
    },
    Refused {
        ticket: RequestId,
        why: Refusal,
    },
    Rejected {
        from: NodeId,
        why: String,
    },
    Convicted(Evidence),
}

/// Operation that the disk has not completed yet.
enum DiskWork {
    Write(Persist<HardState>),
    Answer(Input<Simplex>),
}

pub struct Node {
    pub config: Config,
    pub disk: Disk,
    /// `None` while the node is down.
    pub core: Option<Simplex>,
    keys: Keyring<FastScheme>,
    pub machine: Machine,
    pub actions: Vec<Action>,
    /// Minimum number of entries between two snapshots.
    snapshot_every: u64,
    last_snapshot: LogIndex,
    work: VecDeque<DiskWork>,
    held: Vec<(WriteId, NodeId, Message)>,
    receiving: Vec<u8>,
}

impl Node {
    /// Returns a node that is down.
    pub fn new(config: Config, disk: Disk, snapshot_every: u64) -> Node {
        Node {
            keys: Keyring::new(config.id, FastScheme(config.id), config.bugs),
            config,
            disk,
            core: None,
            machine: Machine::default(),
            actions: Vec::new(),
            snapshot_every,
            last_snapshot: LogIndex(0),
            work: VecDeque::new(),
            held: Vec::new(),
            receiving: Vec::new(),
        }
    }

    pub fn id(&self) -> NodeId {
        self.config.id
    }

    pub fn start(&mut self, now: Instant) {
        self.config.seed += 1;
        self.machine = self.disk.machine();
        self.last_snapshot = self.machine.index;
        self.core = Some(Simplex::recover(now, self.config.clone(), self.disk.saved()));
        self.step(now, Input::Elapsed);
    }

    /// Stops the node. The first `surviving` of its unfinished writes still reach the disk.
    pub fn crash(&mut self, surviving: usize) {
        for work in self.work.drain(..).take(surviving) {
            if let DiskWork::Write(write) = work {
                self.disk.write(write);
            }
        }
        *self = Node::new(self.config.clone(), self.disk.clone(), self.snapshot_every);
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.core.as_ref()?.next_deadline()
    }

    pub fn receive(&mut self, now: Instant, from: NodeId, message: Message) {
        let Some(core) = &self.core else { return };
        match self.keys.verify(core, &message, check_command) {
            Ok(true) => self.step(now, Input::Receive { from, message }),
            Ok(false) => {}
            Err(why) => self.actions.push(Action::Rejected { from, why }),
        }
    }

    pub fn has_disk_work(&self) -> bool {
        !self.work.is_empty()
    }

    /// Completes the oldest operation of the disk.
    pub fn complete_disk_work(&mut self, now: Instant) {
        match self.work.pop_front() {
            Some(DiskWork::Answer(input)) => self.step(now, input),
            Some(DiskWork::Write(write)) => {
                let seq = write.seq;
                self.disk.write(write);
                self.step(now, Input::Persisted { seq });
                for (_, to, message) in
                    self.held.extract_if(.., |it| it.0 <= seq).collect::<Vec<_>>()
                {
                    self.assert_durable(&message);
                    self.send(now, to, message);
                }
            }
            None => {}
        }
    }

    fn assert_durable(&self, message: &Message) {
        let Message::Sign(statement) = message else { return };
        let Some(hash) = statement.block() else { return };
        let is_stored = self.disk.block(hash).is_some();
        assert!(is_stored, "node {} signs {statement} before the block is on disk", self.id());
    }

    pub fn step(&mut self, now: Instant, input: Input<Simplex>) {
        let Some(core) = &mut self.core else { return };
        let (before, known): (_, Vec<_>) = (core.checkpoint(), core.evidence().copied().collect());
        let effects = core.step(now, input);
        core.assert_invariants(&before);
        let found = core.evidence().filter(|evidence| !known.contains(evidence));
        self.actions.extend(found.copied().map(Action::Convicted));
        let (mut applied, mut to_sign) = (None, Vec::new());
        for effect in effects {
            match effect {
                Effect::Send { to, message, after: None } if to == self.id() => {
                    to_sign.push(message)
                }
                Effect::Apply { entries, .. } => {
                    entries.into_iter().for_each(|entry| self.apply(entry));
                    applied = Some(self.machine.index);
                }
                other => self.execute(now, other),
            }
        }
        if let Some(index) = applied {
            self.step(now, Input::Applied { index });
        }
        to_sign.into_iter().for_each(|message| self.send(now, self.id(), message));
    }

    fn execute(&mut self, now: Instant, effect: Effect<Simplex>) {
        match effect {
            Effect::Persist(write) => self.work.push_back(DiskWork::Write(write)),
            Effect::Send { to, message, after: Some(seq) } => self.held.push((seq, to, message)),
            Effect::Send { to, message, after: None } => self.send(now, to, message),
            Effect::ReadLog { from, to, max_bytes } => {
                self.answer(Input::LogRead { from, entries: self.disk.read(from, to, max_bytes) });
            }
            Effect::Accepted { ticket, index, .. } => {
                self.actions.push(Action::Wrote { ticket, index });
            }
            Effect::ServeRead { ticket, at } => self.actions.push(Action::Read { ticket, at }),
            Effect::Refuse { ticket, why } => self.actions.push(Action::Refused { ticket, why }),
            Effect::PeerRejected { from, why } => self.actions.push(Action::Rejected { from, why }),
            Effect::ReadSnapshot { to, index, offset, max_bytes } => {
                let chunk = self.disk.read_snapshot(index, offset, max_bytes);
                self.answer(Input::SnapshotRead { to, index, offset, chunk });
            }
            Effect::WriteSnapshot { index, term, offset, chunk } => {
                self.receiving.truncate(offset as usize);
                self.receiving.extend(&chunk.data);
                if !chunk.done {
                    let bytes = self.receiving.len() as u64;
                    return self.answer(Input::SnapshotWritten { index, bytes });
                }
                self.disk.snapshots.insert(index, std::mem::take(&mut self.receiving).into());
                let configuration = self.disk.configuration.clone();
                let snapshot = SnapshotMetadata { index, term, configuration };
                self.answer(Input::SnapshotReceived { snapshot });
            }
            Effect::InstallSnapshot { index } => {
                self.machine = Machine::load(&self.disk.snapshots[&index]);
                self.last_snapshot = index;
                self.actions.push(Action::Reached { state: self.machine, entry: None });
            }
            Effect::Compact { to } => self.disk.compact(to),
            Effect::Apply { .. } => unreachable!("`step` applies"),
        }
    }

    fn answer(&mut self, input: Input<Simplex>) {
        self.work.push_back(DiskWork::Answer(input));
    }

    fn send(&mut self, now: Instant, to: NodeId, message: Message) {
        let Message::Sign(statement) = message else {
            return self.actions.push(Action::Sent { to, message });
        };
        let vote = self.keys.vote(statement).expect("every node has its key");
        let block = statement.block().and_then(|hash| self.disk.block(hash));
        self.actions.push(Action::Signed { vote, block });
        self.step(now, Input::Receive { from: to, message: Message::Vote(vote) });
    }

    /// Applies an entry. Snapshots depend only on the log, so all nodes take the same ones.
    fn apply(&mut self, entry: Entry) {
        let Machine { index, term, .. } = self.machine;
        if entry.term != term && self.last_snapshot.distance_to(index) >= self.snapshot_every {
            self.last_snapshot = index;
            self.disk.snapshots.insert(index, self.machine.save());
            self.answer(Input::SnapshotSaved { index });
        }
        self.machine.apply(&entry);
        self.actions.push(Action::Reached { state: self.machine, entry: Some(entry) });
    }
}
