//! Scripting layer over the simulator: sends requests, passes the responses to the clients that
//! check them, and waits for conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_config::retention::Retention;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency, Request, Response};
use kvraft_kv::{Answer, Query};
use kvraft_replica::{Counters, Event, Replica, ReplicaStatus};
use kvraft_sim::node::Node;
use kvraft_sim::schedule::{CrashLoss, SimFault};
use kvraft_sim::script::{Script, ScriptEvent};
use kvraft_sim::simulation::Simulation;
use kvraft_sim::{PropertyViolation, RunSettings, Schedule};
use kvraft_storage::MemoryDisk;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{Instant, NodeId, Random, RequestId};

use crate::replica::clients::{Clients, TIMEOUT};
use crate::replica::forwards::is_applied_here;

pub type TestResult<T = ()> = Result<T, String>;

pub const MILLI: Duration = Duration::from_millis(1);

/// Duration of a fault that lasts until the test ends it.
pub const FOREVER: Duration = Duration::from_secs(86_400);

/// Request ids above this one belong to the test itself, not to its clients.
const TEST_TICKETS: u64 = 1 << 50;

pub struct World {
    pub sim: Simulation<Raft>,
    pub random: Random,
    pub clients: Clients,
    /// Response to the latest [`World::send`].
    pub response: Option<Response>,
    /// Responses to any [`World::send`] that the test has not removed.
    pub responses: Vec<Response>,
    /// Results of all answered admin requests.
    pub orders: BTreeMap<RequestId, AdminResult>,
    /// Unanswered admin requests, with their nodes.
    pending_orders: BTreeMap<RequestId, NodeId>,
    /// Unanswered requests of `clients`.
    open_requests: BTreeSet<RequestId>,
    /// Final counters of the replicas that crashed.
    crashed: Vec<Counters>,
    last_request: u64,
    last_order: u64,
}

/// Returns a schedule without faults and clients, in which messages take no time.
fn schedule(nodes: u64, seed: u64) -> Schedule {
    let setting = RunSettings {
        network: Policy::default(),
        disk: MILLI..2 * MILLI,
        // Small enough for each run to fill many segments.
        segment_bytes: 8 << 10,
        cache_bytes: 200,
        max_message_bytes: 500,
        max_in_flight: 2,
        keys: 1,
        value_bytes: 0,
        snapshot_log_bytes: 2 << 10,
        snapshot_chunk_bytes: 300,
        keep_entries: 4,
        hash_every: 16,
        lease: false,
        old_programs: false,
        founding_version: kvraft_kv::version::LATEST_VERSION,
        lying_disks: false,
        damages_majority: false,
        server: Default::default(),
        bugs: EnabledBug::none(),
        strict: true,
    };
    let (faults, clients) = (Vec::new(), Vec::new());
    Schedule {
        seed,
        nodes,
        spares: 0,
        duration: FOREVER,
        setting,
        faults,
        clients,
        users: false,
        hosts: false,
        scenario: None,
    }
}

fn index(id: NodeId) -> usize {
    id.0 as usize - 1
}

fn describe(violation: PropertyViolation) -> String {
    format!("{}: {}", violation.rule.name, violation.how)
}

/// Access to the simulation.
impl World {
    pub fn new(size: u64, seed: u64) -> TestResult<World> {
        World::with_spares(size, 0, seed)
    }

    /// Same as [`World::new`], with `spares` further nodes that can be added.
    pub fn with_spares(size: u64, spares: u64, seed: u64) -> TestResult<World> {
        World::of(Schedule { spares, ..schedule(size, seed) })
    }

    /// Same as [`World::new`], for a cluster that begins with this version of the state machine.
    pub fn founded_at(version: u16, size: u64, seed: u64) -> TestResult<World> {
        let mut schedule = schedule(size, seed);
        schedule.setting.founding_version = version;
        World::of(schedule)
    }

    fn of(schedule: Schedule) -> TestResult<World> {
        let seed = schedule.seed;
        let mut script = Script::default();
        script.retention = Some(Retention::Revisions(20));
        script.adapt_timeouts = true;
        Ok(World {
            sim: Simulation::scripted(schedule, script).map_err(describe)?,
            random: Random::from_seed(seed),
            clients: Clients::new(4),
            response: None,
            responses: Vec::new(),
            orders: BTreeMap::new(),
            pending_orders: BTreeMap::new(),
            open_requests: BTreeSet::new(),
            crashed: Vec::new(),
            last_request: TEST_TICKETS,
            last_order: 0,
        })
    }

    pub fn script(&mut self) -> &mut Script<Raft> {
        self.sim.script().expect("the run is scripted")
    }

    /// Returns the settings of the replicas that start from now on.
    pub fn settings(&mut self) -> &mut RunSettings {
        &mut self.sim.schedule.setting
    }

    pub fn now(&self) -> Instant {
        self.sim.now
    }

    /// Returns all nodes, up or down.
    pub fn ids(&self) -> Vec<NodeId> {
        self.sim.nodes.iter().map(|node| node.id).collect()
    }

    pub fn random_node(&mut self) -> NodeId {
        NodeId(1 + self.random.below(self.sim.nodes.len() as u64))
    }

    pub fn node(&mut self, id: NodeId) -> &mut Node<Raft> {
        &mut self.sim.nodes[index(id)]
    }

    pub fn replica(&self, id: NodeId) -> Option<&Replica<Raft, MemoryDisk>> {
        self.sim.nodes[index(id)].replica.as_ref()
    }

    /// Returns the status of `id`, if it is up.
    pub fn status(&self, id: NodeId) -> Option<ReplicaStatus> {
        self.replica(id).map(Replica::status)
    }

    /// Returns the status of each node that is up.
    pub fn statuses(&self) -> impl Iterator<Item = ReplicaStatus> {
        self.sim.nodes.iter().filter_map(|node| self.status(node.id))
    }

    /// Returns the sum of a counter over all runs of all replicas.
    pub fn total(&self, of: impl Fn(&Counters) -> u64) -> u64 {
        let running: u64 = self.statuses().map(|status| of(&status.counters)).sum();
        running + self.crashed.iter().map(of).sum::<u64>()
    }

    /// Calls the simulation, and handles the events that result.
    fn drive<T>(
        &mut self,
        call: impl FnOnce(&mut Simulation<Raft>) -> Result<T, PropertyViolation>,
    ) -> TestResult<T> {
        let result = call(&mut self.sim).map_err(describe)?;
        for (id, event) in std::mem::take(&mut self.script().events) {
            self.handle(id, event)?;
        }
        Ok(result)
    }

    fn handle(&mut self, id: NodeId, event: ScriptEvent<Raft>) -> TestResult {
        match event {
            ScriptEvent::Response { ticket, response, revision } => {
                if self.open_requests.remove(&ticket) {
                    is_applied_here(id, revision, &response)?;
                    self.clients.answered(ticket, response)?;
                } else {
                    self.responses.push(response.clone());
                    if ticket.0 == self.last_request {
                        self.response = Some(response);
                    }
                }
            }
            ScriptEvent::AdminResult { ticket, result } => {
                self.pending_orders.remove(&ticket);
                if self.orders.insert(ticket, result).is_some() {
                    return Err(format!("admin request {ticket} is answered twice"));
                }
            }
            ScriptEvent::Observed(_) => {}
            ScriptEvent::Crashed { counters, unanswered } => {
                self.crashed.push(*counters);
                self.pending_orders.retain(|_, node| *node != id);
                self.clients.lost(unanswered);
            }
        }
        Ok(())
    }
}

/// Faults.
impl World {
    /// Starts a fault, and returns its index for [`World::end_fault`].
    pub fn fault(&mut self, kind: SimFault, lasts: Duration) -> TestResult<usize> {
        let fault = self.drive(|sim| sim.start_fault(kind, lasts))?;
        // An invalid link policy would have no effect.
        self.sim.schedule.validate()?;
        Ok(fault)
    }

    pub fn end_fault(&mut self, fault: usize) -> TestResult {
        self.drive(|sim| sim.fault_ends(fault))
    }

    pub fn random_loss(&mut self) -> CrashLoss {
        if self.random.chance(0.7) { CrashLoss::Some } else { CrashLoss::Unsynced }
    }

    /// Cuts the power of `id`: its disk loses all unsynced data, or some of it.
    pub fn crash(&mut self, id: NodeId) -> TestResult {
        let loss = self.random_loss();
        self.drive(|sim| {
            sim.crash(index(id), loss);
            Ok(())
        })
    }

    /// Starts `id`, unless it is up.
    pub fn start(&mut self, id: NodeId) -> TestResult {
        self.drive(|sim| sim.start(index(id)))?;
        self.replica(id).map(drop).ok_or_else(|| format!("node {id} does not start"))
    }

    /// Ends all faults, starts all nodes, and waits until they have applied the same entries, new
    /// ones included.
    pub fn heal(&mut self) -> TestResult {
        while let Some(fault) = self.sim.in_force.keys().next().copied() {
            self.end_fault(fault)?;
        }
        self.ids().into_iter().try_for_each(|id| self.start(id))?;
        let before = self.clients.acknowledged();
        self.run_until(1_000, |world| {
            let ends = world.statuses().flat_map(|s| [s.machine_applied, s.consensus.last_index]);
            world.clients.acknowledged() > before + 3
                && ends.collect::<BTreeSet<_>>().len() == 1
                && world.pending_orders.is_empty()
        })
    }
}

/// Passage of time.
impl World {
    /// Processes the next event. Returns false if none is due by `until`.
    pub fn step(&mut self, until: Instant) -> TestResult<bool> {
        // A link reorders messages only by delaying them, but some tests let no time pass.
        if self.sim.at_once.len() > 1 && self.random.chance(0.2) {
            let other = self.random.below(self.sim.at_once.len() as u64);
            self.sim.at_once.swap(0, other as usize);
        }
        self.drive(|sim| sim.run(until, |_| true))
    }

    /// Lets time pass without client requests.
    pub fn idle(&mut self, time: Duration) -> TestResult {
        let until = self.now() + time;
        while self.step(until)? {}
        Ok(())
    }

    /// Lets clients write until `done`, for at most `steps` times 5 ms. Returns false on a timeout.
    pub fn reaches(&mut self, steps: u32, done: impl Fn(&World) -> bool) -> TestResult<bool> {
        let before = self.clients.acknowledged();
        for _ in 0..steps {
            self.idle(5 * MILLI)?;
            if done(self) {
                return Ok(true);
            }
            // Clients then stop, so that all replicas can catch up.
            if self.clients.acknowledged() <= before + 3 {
                self.client_step()?;
            }
        }
        Ok(false)
    }

    /// Runs like [`World::reaches`], for all `steps`.
    pub fn run(&mut self, steps: u32) -> TestResult {
        self.reaches(steps, |_| false).map(drop)
    }

    /// Runs like [`World::reaches`], but fails on a timeout.
    pub fn run_until(&mut self, steps: u32, done: impl Fn(&World) -> bool) -> TestResult {
        match self.reaches(steps, done)? {
            true => Ok(()),
            false => Err(format!("timed out after {} ms:\n{}", steps * 5, self.sim.describe())),
        }
    }

    /// Waits until `writes` more writes are acknowledged.
    pub fn write(&mut self, writes: u64) -> TestResult {
        let wanted = self.clients.acknowledged() + writes;
        while self.clients.acknowledged() < wanted {
            let next = wanted.min(self.clients.acknowledged() + 3);
            self.run_until(1_000, |world| world.clients.acknowledged() >= next)?;
        }
        Ok(())
    }

    /// Waits until all nodes that are up follow the same leader, and returns it.
    pub fn leader(&mut self) -> TestResult<NodeId> {
        let agreed = |world: &World| {
            let leaders: BTreeSet<_> = world.statuses().map(|it| it.consensus.leader).collect();
            leaders.first().copied().flatten().filter(|_| leaders.len() == 1)
        };
        self.run_until(1_000, |world| agreed(world).is_some())?;
        Ok(agreed(self).expect("the wait succeeded"))
    }

    /// Starts a cluster, and waits until its state machines have the latest version.
    pub fn at_latest_version(size: u64, seed: u64) -> TestResult<World> {
        let mut world = World::new(size, seed)?;
        world.run_until(3_000, |world| {
            world.statuses().all(|status| status.machine_version == status.machine_supports)
        })?;
        Ok(world)
    }
}

/// Requests.
impl World {
    /// Passes an event to `id`, or queues it if the node is paused.
    pub fn turn(&mut self, id: NodeId, event: Event<Message>) -> TestResult {
        self.drive(|sim| sim.offer(index(id), event))
    }

    /// Sends the request of a client to `id`.
    pub fn submit(&mut self, id: NodeId, (ticket, request): (RequestId, Request)) -> TestResult {
        self.drive(|sim| sim.ask(index(id), ticket, request, TIMEOUT)).map(drop)
    }

    /// Lets a random client send a request to a random node, if that is up.
    pub fn client_step(&mut self) -> TestResult {
        let id = self.random_node();
        if !self.node(id).is_up() {
            return Ok(());
        }
        let Some((ticket, request)) = self.clients.ask(&mut self.random) else { return Ok(()) };
        self.open_requests.insert(ticket);
        self.submit(id, (ticket, request))
    }

    /// Sends a request to `id` without waiting for the response.
    pub fn send(&mut self, id: NodeId, request: Request, timeout: Duration) -> TestResult {
        self.last_request += 1;
        self.response = None;
        let ticket = RequestId(self.last_request);
        self.drive(|sim| sim.ask(index(id), ticket, request, timeout)).map(drop)
    }

    /// Waits at most `limit` for the response to [`World::send`], without other requests.
    pub fn receive(&mut self, limit: Duration) -> TestResult<Response> {
        let until = self.now() + limit;
        while self.response.is_none() && self.step(until)? {}
        self.response.take().ok_or_else(|| format!("no response within {limit:?}"))
    }

    /// Sends a request to `id`, and lets clients write until it responds.
    pub fn ask(&mut self, id: NodeId, request: Request) -> TestResult<Response> {
        self.ask_within(id, request, TIMEOUT)
    }

    /// Sends a request like [`World::ask`], with another timeout.
    pub fn ask_within(
        &mut self,
        id: NodeId,
        request: Request,
        timeout: Duration,
    ) -> TestResult<Response> {
        self.send(id, request, timeout)?;
        self.run_until(1_000, |world| world.response.is_some())?;
        self.receive(Duration::ZERO)
    }

    /// Sends a request to the only node, and waits for its response without other requests.
    pub fn ask_alone(&mut self, request: Request) -> Response {
        let timeout = Duration::from_secs(5);
        self.send(NodeId(1), request, timeout).unwrap();
        // Time must pass between two attempts even if the node refuses at once.
        self.idle(5 * MILLI).unwrap();
        self.receive(2 * timeout).unwrap()
    }

    /// Sends an admin request to `id`, if it is up.
    pub fn order(&mut self, id: NodeId, order: AdminRequest) -> TestResult<RequestId> {
        self.last_order += 1;
        let ticket = RequestId(self.last_order);
        if self.node(id).is_up() {
            self.pending_orders.insert(ticket, id);
            self.turn(id, Event::Order { ticket, order, timeout: Duration::from_secs(2) })?;
        }
        Ok(ticket)
    }

    /// Waits for the result of an admin request.
    pub fn outcome(&mut self, ticket: RequestId) -> TestResult<AdminResult> {
        self.run_until(1_000, |world| world.orders.contains_key(&ticket))?;
        Ok(self.orders[&ticket].clone())
    }

    /// Checks that every replica has each acknowledged write exactly once.
    pub fn check(&mut self) -> TestResult {
        for id in self.ids() {
            for key in self.clients.keys() {
                let query = Query::Get { key: key.clone() }.encode();
                self.send(id, Request::Read { query, consistency: Consistency::Stale }, TIMEOUT)?;
                let Some(Response::Answer(answer)) = self.response.take() else {
                    return Err(format!("node {id} does not answer a stale read at once"));
                };
                let answer = Answer::decode(&answer).map_err(|error| error.to_string())?;
                self.clients.check(id, &key, &answer)?;
            }
        }
        Ok(())
    }
}
