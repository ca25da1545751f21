//! The simulated cluster: replicas, their in-memory disks, and a network that may lose, delay,
//! reorder and duplicate messages, but never invents one.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft::chaos::SkewedClock;
use kvraft::consensus::raft::{Message, Raft};
use kvraft::consensus::{Config, Configuration, Consensus, MembershipChange, Payload};
use kvraft::known_bugs::EnabledBug;
use kvraft::kv::version::LATEST_VERSION;
use kvraft::kv::{Answer, Query, StateMachineOptions};
use kvraft::replica::{
    AdminRequest, AdminResult, Consistency, Counters, Event, Observation, Options, Output,
    PeerMessage, Replica, ReplicaStatus, Request, Response,
};
use kvraft::retention::Retention;
use kvraft::storage::{Crash, Identity, LogOptions, MemoryDisk, SegmentLog};
use kvraft::types::{ClusterId, Instant, LogIndex, NodeId, Random, RequestId};

use crate::clients::{Clients, TIMEOUT};
use crate::leases::{Book, is_about_a_lease};
use crate::relays::is_applied_here;

pub const CLUSTER: ClusterId = ClusterId(7);

pub struct World {
    now: Instant,
    pub nodes: BTreeMap<NodeId, Node>,
    pub network: Vec<Letter>,
    /// Nodes below this id cannot communicate with the others.
    pub cut: Option<NodeId>,
    /// Node that receives no log entries, but all other messages.
    pub lose_entries_to: Option<NodeId>,
    pub clients: Clients,
    pub crashes: u64,
    /// State hash at each applied index, from the first replica that reached it.
    hashes: BTreeMap<LogIndex, u128>,
    /// Results of all answered admin requests.
    pub orders: BTreeMap<RequestId, AdminResult>,
    last_order: u64,
    /// Answer to [`World::ask`].
    pub alone: Option<Response>,
    /// Bugs of all replicas that start from now on.
    pub bugs: EnabledBug,
    /// Log bytes between two snapshots of replicas that start from now on.
    pub snapshot_log_bytes: u64,
    /// Number of log entries that they keep before a snapshot.
    pub keep_entries: u64,
    /// Maximum bytes of these entries.
    pub keep_log_bytes: u64,
    /// True if the test also compares the states itself.
    pub compare: bool,
    /// Record of what clients were told about leases.
    pub leases: Book,
}

pub struct Node {
    pub disk: MemoryDisk,
    /// `None` if the node is down.
    pub replica: Option<Replica<Raft, MemoryDisk>>,
    /// Unanswered requests, with their start on the node's own clock.
    asked: Vec<(RequestId, Instant)>,
    starts: u64,
    /// Counters of earlier runs of the node.
    done: Vec<Counters>,
    /// Newest version of the state machine that its program supports.
    pub supports: u16,
    /// Unanswered admin requests.
    ordered: Vec<RequestId>,
    pub clock: SkewedClock,
    /// Events that arrived while the process was stopped, as by SIGSTOP.
    held: Option<Vec<Event<Message>>>,
}

pub struct Letter {
    from: NodeId,
    to: NodeId,
    message: PeerMessage<Message>,
}

impl Node {
    fn of(disk: MemoryDisk) -> Node {
        let (asked, done, ordered) = Default::default();
        let clock = SkewedClock::new(Instant::default(), Instant::default());
        Node {
            disk,
            replica: None,
            asked,
            starts: 0,
            done,
            supports: LATEST_VERSION,
            ordered,
            clock,
            held: None,
        }
    }
}

impl World {
    pub fn new(size: u64, random: &mut Random) -> Result<World, String> {
        let voters = (1..=size).map(NodeId).collect();
        let initial = Configuration { voters, ..Configuration::default() };
        let mut nodes = BTreeMap::new();
        for node in (1..=size).map(NodeId) {
            let mut disk = MemoryDisk::new();
            SegmentLog::create(&mut disk, Identity { cluster: CLUSTER, node }, &initial)
                .map_err(|error| error.to_string())?;
            disk.set_stepped(true);
            nodes.insert(node, Node::of(disk));
        }
        let mut world = World {
            now: Instant::default(),
            nodes,
            network: Vec::new(),
            cut: None,
            lose_entries_to: None,
            clients: Clients::new(4),
            crashes: 0,
            hashes: BTreeMap::new(),
            orders: BTreeMap::new(),
            last_order: 0,
            alone: None,
            bugs: EnabledBug::none(),
            snapshot_log_bytes: 2 << 10,
            keep_entries: 4,
            keep_log_bytes: u64::MAX,
            compare: true,
            leases: Book::default(),
        };
        for id in (1..=size).map(NodeId) {
            world.start(id, random)?;
        }
        Ok(world)
    }

    pub fn ignore_syncs(&self) {
        for node in self.nodes.values() {
            node.disk.set_ignore_syncs(true);
        }
    }

    /// Stops all files from growing, or allows it again.
    pub fn set_disk_full(&self, full: bool) {
        for node in self.nodes.values() {
            let used = node.disk.files().values().map(|file| file.len() as u64).sum();
            node.disk.set_capacity(full.then_some(used));
        }
    }

    /// Sends a request to the only node, and lets time pass until it answers.
    pub fn ask_alone(&mut self, request: Request) -> Response {
        let id = NodeId(1);
        let ticket = RequestId(self.now.0.as_nanos() as u64);
        let mut event =
            Some(Event::Client { ticket, request, timeout: Duration::from_secs(5), trace: None });
        for _ in 0..10_000 {
            let node = self.nodes.get_mut(&id).expect("there is one");
            let disk = node.disk.handle();
            let replica = node.replica.as_mut().expect("it is up");
            replica.handle(self.now, Event::Elapsed);
            if disk.step() {
                replica.handle(self.now, Event::Disk);
            }
            event.take().into_iter().for_each(|event| replica.handle(self.now, event));
            for output in replica.finish_turn(self.now).expect("the disk only has no space") {
                if let Output::Reply { response, .. } = output {
                    self.now = self.now + Duration::from_millis(5);
                    return response;
                }
            }
            self.now = self.now + Duration::from_millis(1);
        }
        panic!("ten seconds, and no answer");
    }

    pub fn relayed(&self) -> u64 {
        self.total(|counters| counters.relayed)
    }

    /// Returns the sum of a counter over all runs of all replicas.
    pub fn total(&self, of: impl Fn(&Counters) -> u64) -> u64 {
        let alive = self.nodes.values().filter_map(|node| node.replica.as_ref());
        let lives = alive.map(|replica| replica.status().counters);
        let all = lives.chain(self.nodes.values().flat_map(|node| node.done.iter().copied()));
        all.map(|counters| of(&counters)).sum()
    }

    /// Returns the status of `id`, if it is up.
    pub fn status(&self, id: NodeId) -> Option<ReplicaStatus> {
        Some(self.nodes.get(&id)?.replica.as_ref()?.status())
    }

    pub fn start(&mut self, id: NodeId, random: &mut Random) -> Result<(), String> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        node.starts += 1;
        let consensus = Config {
            cache_bytes: 200,
            max_message_bytes: 500,
            snapshot_chunk_bytes: 300,
            keep_entries: self.keep_entries,
            ..Config::new(id, random.bits())
        };
        let options = Options {
            // Small enough for each run to fill many segments.
            log: LogOptions {
                segment_bytes: 8 << 10,
                zero_ahead_bytes: 1 << 10,
                ..LogOptions::default()
            },
            log_reserve: 1 << 10,
            snapshot_log_bytes: self.snapshot_log_bytes,
            keep_log_bytes: self.keep_log_bytes,
            hash_every: 16,
            retention: Retention::Revisions(20),
            machine: StateMachineOptions {
                supports: node.supports,
                ..StateMachineOptions::default()
            },
            ..Options::new(CLUSTER, consensus)
        };
        let options = options.with_bugs(self.bugs);
        node.held = None;
        let now = node.clock.local(self.now);
        let (mut replica, _) = Replica::open(now, options, node.disk.handle())
            .map_err(|error| format!("node {id} does not start: {error}"))?;
        replica.observe();
        node.replica = Some(replica);
        self.turn(id, Event::Elapsed)
    }

    /// Cuts the power of `id`: its disk loses all unsynced data, or some of it.
    pub fn crash(&mut self, id: NodeId, random: &mut Random) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(replica) = node.replica.take() else { return };
        node.done.push(replica.status().counters);
        drop(replica);
        node.ordered.clear();
        let keep_some = random.chance(0.7);
        node.disk.crash(if keep_some {
            Crash::KeepSome(random.bits())
        } else {
            Crash::LoseUnsynced
        });
        let asked = std::mem::take(&mut node.asked);
        self.clients.lost(asked.into_iter().map(|(ticket, _)| ticket).collect());
        self.crashes += 1;
    }

    /// Passes one event to a replica, and handles all its outputs.
    pub fn turn(&mut self, id: NodeId, event: Event<Message>) -> Result<(), String> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let Some(replica) = &mut node.replica else { return Ok(()) };
        if let Some(held) = &mut node.held {
            held.push(event);
            return Ok(());
        }
        let now = node.clock.local(self.now);
        replica.handle(now, event);
        let outputs = replica.finish_turn(now).map_err(|error| format!("node {id}: {error}"))?;
        let status = replica.status();
        let (at, is_whole) = (status.machine_applied, status.repair.is_none());
        let known = if is_whole { *self.hashes.entry(at).or_insert(status.state_hash) } else { 0 };
        if is_whole && known != status.state_hash && self.compare {
            return Err(format!("node {id} has another state than others had at index {at}"));
        }
        for observation in replica.take_observations() {
            if let Observation::Applied { index, payload, outcome: Some(outcome), .. } = observation
                && let Payload::Command(command) = payload
            {
                self.leases.applied(self.now, index, &command, &outcome);
            }
        }
        for output in outputs {
            match output {
                Output::Send { to, message } => {
                    self.network.push(Letter { from: id, to, message });
                }
                Output::Reply { ticket, response } => {
                    if ticket == RequestId(u64::MAX - 1) {
                        self.alone = Some(response);
                        continue;
                    }
                    if is_about_a_lease(ticket) {
                        self.leases.answered(ticket, &response)?;
                        continue;
                    }
                    let place = node.asked.iter().position(|(asked, _)| *asked == ticket);
                    let since = place.map(|place| node.asked.swap_remove(place).1);
                    let waited = since.map_or(TIMEOUT, |since| now.since(since));
                    is_applied_here(id, status.revision, &response, waited)?;
                    self.clients.answered(ticket, response)?;
                }
                Output::OrderDone { ticket, result } => {
                    node.ordered.retain(|ordered| *ordered != ticket);
                    if self.orders.insert(ticket, result).is_some() {
                        return Err(format!("order {ticket} is answered twice"));
                    }
                }
                Output::Configuration(_) => {}
                Output::PeerRejected { from, why } => {
                    return Err(format!("node {id} rejects what {from} says: {why}"));
                }
            }
        }
        Ok(())
    }

    pub fn somebody(&self, random: &mut Random) -> NodeId {
        NodeId(1 + random.below(self.nodes.len() as u64))
    }

    pub fn hostile_step(&mut self, random: &mut Random) -> Result<(), String> {
        let id = self.somebody(random);
        match random.below(1000) {
            0..400 => self.deliver(random, 0.03),
            400..700 => self.disk_step(id),
            700..796 => self.client_step(id, random),
            796..800 => self.order_step(id, random),
            800..960 => self.time_passes(Duration::from_millis(1 + random.below(15))),
            960..970 => {
                self.crash(id, random);
                Ok(())
            }
            970..988 if self.is_down(id) => self.start(id, random),
            988..992 => {
                self.cut = Some(self.somebody(random));
                Ok(())
            }
            992.. => {
                self.cut = None;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Sends a random operator request to `id`, which may or may not be the leader.
    fn order_step(&mut self, id: NodeId, random: &mut Random) -> Result<(), String> {
        let node = self.somebody(random);
        let order = match random.below(6) {
            0 => AdminRequest::Transfer { to: None },
            1 => AdminRequest::Transfer { to: Some(node) },
            2 => {
                AdminRequest::ChangeMembership { changes: vec![MembershipChange::Demote { node }] }
            }
            3 | 4 => {
                AdminRequest::ChangeMembership { changes: vec![MembershipChange::Promote { node }] }
            }
            _ => AdminRequest::TakeSnapshot,
        };
        self.order(id, order).map(drop)
    }

    /// Sends an operator request to `id`, if it is up.
    pub fn order(&mut self, id: NodeId, order: AdminRequest) -> Result<RequestId, String> {
        self.last_order += 1;
        let ticket = RequestId(self.last_order);
        if let Some(node) = self.nodes.get_mut(&id).filter(|node| node.replica.is_some()) {
            node.ordered.push(ticket);
        }
        let timeout = Duration::from_secs(2);
        self.turn(id, Event::Order { ticket, order, timeout })?;
        Ok(ticket)
    }

    pub fn is_down(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.replica.is_none())
    }

    /// Delivers a message, usually the oldest, or loses it.
    pub fn deliver(&mut self, random: &mut Random, loss: f64) -> Result<(), String> {
        if self.network.is_empty() {
            return Ok(());
        }
        let any = random.chance(0.2);
        let place = if any { random.below(self.network.len() as u64) as usize } else { 0 };
        let Letter { from, to, message } = self.network.remove(place);
        if random.chance(loss) {
            // A duplicate arrives later.
            self.network.push(Letter { from, to, message: message.clone() });
        }
        let apart = self.cut.is_some_and(|cut| (from < cut) != (to < cut));
        let has_entries = matches!(&message, PeerMessage::Consensus(m) if Raft::log_bytes(m) > 0);
        let is_kept_out = has_entries && self.lose_entries_to == Some(to);
        if apart || is_kept_out || random.chance(loss) {
            return Ok(());
        }
        self.turn(to, Event::Peer { from, message })
    }

    pub fn disk_step(&mut self, id: NodeId) -> Result<(), String> {
        match self.nodes.get(&id) {
            Some(node) if node.disk.step() => self.turn(id, Event::Disk),
            _ => Ok(()),
        }
    }

    pub fn client_step(&mut self, id: NodeId, random: &mut Random) -> Result<(), String> {
        if self.is_down(id) {
            return Ok(());
        }
        let Some((ticket, request)) = self.clients.ask(random) else { return Ok(()) };
        if let Some(node) = self.nodes.get_mut(&id) {
            node.asked.push((ticket, node.clock.local(self.now)));
        }
        self.turn(id, Event::Client { ticket, request, timeout: TIMEOUT, trace: None })
    }

    pub fn time_passes(&mut self, duration: Duration) -> Result<(), String> {
        self.now = self.now + duration;
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            let Some(node) = self.nodes.get(&id) else { continue };
            let deadline = node.replica.as_ref().and_then(Replica::next_deadline);
            let now = node.clock.local(self.now);
            if deadline.is_some_and(|deadline| deadline <= now) && node.held.is_none() {
                self.turn(id, Event::Elapsed)?;
            }
        }
        Ok(())
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    /// Pauses the process of `id`.
    pub fn pause(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.held.get_or_insert_default();
        }
    }

    /// Resumes the process of `id`, with all events that arrived in the meantime.
    pub fn resume(&mut self, id: NodeId) -> Result<(), String> {
        let held = self.nodes.get_mut(&id).and_then(|node| node.held.take());
        held.into_iter().flatten().try_for_each(|event| self.turn(id, event))
    }

    /// Describes each node in one line.
    pub fn describe(&self) -> String {
        let replicas = self.nodes.values().filter_map(|node| node.replica.as_ref());
        let lines = replicas.map(|replica| {
            let status = replica.status();
            let c = status.consensus;
            format!(
                "{} {} term {} leader {:?} first {} last {} durable {} commit {} applied {} \
                 ({}), {} pending, room {}",
                c.id,
                c.role,
                c.term,
                c.leader,
                c.first_index,
                c.last_index,
                c.durable_index,
                c.commit_index,
                c.applied_index,
                status.machine_applied,
                status.pending_requests,
                replica.room(),
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    /// True if every admin request to a node that is still up was answered.
    pub fn nothing_is_ordered(&self) -> bool {
        self.nodes.values().all(|node| node.ordered.is_empty())
    }

    pub fn all_equal(&self) -> bool {
        let replicas = self.nodes.values().filter_map(|node| node.replica.as_ref());
        let positions: Vec<_> = replicas
            .map(Replica::status)
            .map(|status| (status.machine_applied, status.consensus.last_index))
            .collect();
        positions.iter().all(|p| *p == positions[0] && p.0 == p.1)
    }

    /// Checks on every replica what clients rely on.
    pub fn check(&mut self) -> Result<(), String> {
        for (id, node) in &mut self.nodes {
            let now = node.clock.local(self.now);
            let Some(replica) = &mut node.replica else { continue };
            let answers = std::cell::RefCell::new(replica);
            self.clients.check(*id, |key| {
                let query = Query::Get { key: key.to_vec().into() }.encode();
                let request = Request::Read { query, consistency: Consistency::Stale };
                let ticket = RequestId(u64::MAX);
                let mut replica = answers.borrow_mut();
                replica
                    .handle(now, Event::Client { ticket, request, timeout: TIMEOUT, trace: None });
                let outputs = replica.finish_turn(now).expect("a read breaks nothing");
                let answer = outputs.into_iter().find_map(|output| match output {
                    Output::Reply { response: Response::Answer(answer), .. } => Some(answer),
                    _ => None,
                });
                Answer::decode(&answer.expect("a stale read is answered at once"))
                    .expect("our own answer")
            })?;
        }
        Ok(())
    }
}
