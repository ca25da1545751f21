//! Event loop of the simulator.
//!
//! Time does not advance in ticks. A queue holds all future events, ordered by time and then by the
//! order in which they were scheduled. The simulator takes the first event, sets the clock to its
//! time and processes it. An event that has become obsolete (a deadline moved, a node crashed) is
//! ignored when its time comes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use super::clients::Clients;
use super::coverage::{Coverage, CoverageEvent};
use super::etcd_api::EtcdApi;
use super::node::Node;
use super::properties::soundness::unsound;
use super::properties::{Properties, PropertyResult, PropertyViolation, progress};
use super::scenario_state::SimScenarioRunner;
use super::schedule::{Schedule, SimFault};
use super::script::{InFlightMessage, Script};
use super::trace::Trace;
use super::{SimulatedCore, format};
use kvraft_chaos::Fault;
use kvraft_chaos::Network;
use kvraft_chaos::link::{Link, Policy, set_faults};
use kvraft_core_api::{Configuration, Lie};
use kvraft_kv::founding_commands;
use kvraft_replica::{Event, PeerMessage};
use kvraft_types::{Instant, LogIndex, NodeId, Random, RequestId, Term};

/// Scheduled event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScheduledEvent {
    /// A node's deadline may have expired.
    Wake {
        node: usize,
        life: u64,
    },
    /// A disk has completed an operation.
    Disk {
        node: usize,
        life: u64,
    },
    /// Messages arrive over a link.
    Arrival {
        link: usize,
    },
    /// A message arrives without any delay.
    AtOnce,
    /// A node notices that the leader of `term` seems to have exited.
    ExitHint {
        node: usize,
        term: Term,
    },
    /// A client performs its next action.
    Client {
        client: usize,
    },
    /// The threads of a node run their tasks.
    Threads {
        node: usize,
    },
    /// A client's request times out.
    Patience {
        client: usize,
        ticket: RequestId,
    },
    FaultBegins {
        fault: usize,
    },
    FaultEnds {
        fault: usize,
    },
    /// A node restarts after it went down.
    Start {
        node: usize,
    },
    /// A removed node shuts down.
    Retire {
        node: usize,
    },
    /// The scenario may begin its next step.
    Scene,
}

/// State of a simulated run.
pub struct Simulation<C: SimulatedCore> {
    pub now: Instant,
    queue: BinaryHeap<Reverse<(Instant, u64, ScheduledEvent)>>,
    enqueued: u64,
    pub schedule: Schedule,
    pub nodes: Vec<Node<C>>,
    pub links: Vec<Link<InFlightMessage<C>>>,
    arrivals: Vec<Option<Instant>>,
    pub at_once: VecDeque<(usize, usize, InFlightMessage<C>)>,
    pub clients: Clients,
    pub(crate) etcd: EtcdApi,
    pub in_force: BTreeMap<usize, ActiveFault>,
    /// Scenario in progress, if there is one.
    pub stage: Option<SimScenarioRunner>,
    /// Regions of the scenario.
    pub regions: Network,
    /// Active faults of the scenario, each with the index of its step.
    pub injected: Vec<(usize, Fault)>,
    /// Members in the latest configuration that any node has applied.
    pub members: (LogIndex, Configuration),
    /// Time and winner of each election so far.
    pub elected: Vec<(Instant, NodeId)>,
    /// Committed entries of which faults have left no copy. `None` while no damage has exceeded a
    /// minority.
    pub(crate) destroyed: Option<BTreeSet<LogIndex>>,
    /// Changes of the members that no leader has begun or answered yet, each with its deadline.
    pub(crate) undecided_changes: BTreeMap<RequestId, Instant>,
    pub properties: Properties<C>,
    pub coverage: Coverage,
    pub story: Trace,
    /// Latest acknowledgement from each node to each other node in the trace.
    pub told: BTreeMap<(NodeId, NodeId), (Term, LogIndex)>,
    /// Latest commit index of each leader in the trace.
    pub commits: BTreeMap<NodeId, LogIndex>,
    /// Lines of the trace about messages to all nodes.
    pub(crate) broadcasts: BTreeSet<String>,
    pub steps: u64,
    /// Hash of all events so far.
    pub digest: u64,
    /// True once the faults have ended. No further fault begins.
    pub peace: bool,
    pub(crate) script: Option<Script<C>>,
}

impl<C: SimulatedCore> Simulation<C> {
    /// Starts the run that `schedule` describes. Records a trace if `tracing` is true.
    pub fn new(schedule: Schedule, tracing: bool) -> Result<Simulation<C>, PropertyViolation> {
        Simulation::create(schedule, tracing, None)
    }

    pub(crate) fn create(
        schedule: Schedule,
        tracing: bool,
        script: Option<Script<C>>,
    ) -> Result<Simulation<C>, PropertyViolation> {
        let size = (schedule.nodes + schedule.spares) as usize;
        let voters = (1..=schedule.nodes).map(NodeId).collect();
        let initial = Configuration { voters, ..Configuration::default() };
        let mut properties = Properties::new(schedule.setting.strict);
        let mut nodes = Vec::with_capacity(size);
        for id in (1..=size as u64).map(NodeId) {
            let mut node = Node::new(id, schedule.seed, &schedule.setting);
            node.limits = schedule.limits();
            if id.0 <= schedule.nodes {
                let version = schedule.setting.founding_version.min(node.supports);
                let commands = founding_commands(C::FAULT_MODEL, version);
                node.create_log(Some((&initial, &commands)))
                    .map_err(|error| unsound(format!("node {id} cannot be created: {error}")))?;
                properties.created(id, &initial, commands);
            }
            nodes.push(node);
        }
        let link = |index: usize| {
            let seed = schedule.seed ^ (index as u64 + 1).wrapping_mul(0xa076_1d64_78bd_642f);
            Link::new(Random::from_seed(seed))
        };
        let mut simulation = Simulation {
            now: Instant::default(),
            queue: BinaryHeap::new(),
            enqueued: 0,
            nodes,
            links: (0..size * size).map(link).collect(),
            arrivals: vec![None; size * size],
            at_once: VecDeque::new(),
            clients: Clients::new(&schedule),
            etcd: EtcdApi::new(&schedule, C::HAS_LEADER),
            in_force: BTreeMap::new(),
            stage: schedule.scenario.clone().map(SimScenarioRunner::new),
            regions: Network::default(),
            injected: Vec::new(),
            members: (LogIndex(0), initial),
            elected: Vec::new(),
            destroyed: None,
            undecided_changes: BTreeMap::new(),
            told: BTreeMap::new(),
            commits: BTreeMap::new(),
            broadcasts: BTreeSet::new(),
            properties,
            coverage: Coverage::default(),
            story: Trace::new(tracing),
            steps: 0,
            digest: schedule.seed,
            peace: false,
            script,
            schedule,
        };
        for (id, lies) in C::liars(&simulation.schedule) {
            simulation.properties.liars.insert(id);
            simulation.clients.deceivers.extend(lies.contains(&Lie::DeceiveClients).then_some(id));
            let lies = lies.iter().map(|lie| lie.slug()).collect::<Vec<_>>().join(", ");
            simulation.story.record(simulation.now, || format!("{id} is a liar: {lies}"));
        }
        simulation.apply_policies();
        for node in 0..size {
            simulation.start(node)?;
        }
        simulation.enqueue_initial_events();
        Ok(simulation)
    }

    fn enqueue_initial_events(&mut self) {
        for client in 0..self.schedule.clients.len() {
            let pause = self.clients.pause(client);
            self.enqueue(self.now + pause, ScheduledEvent::Client { client });
        }
        self.arrange_faults();
    }

    /// Schedules an event.
    pub fn enqueue(&mut self, at: Instant, scheduled: ScheduledEvent) {
        self.enqueued += 1;
        self.queue.push(Reverse((at.max(self.now), self.enqueued, scheduled)));
    }

    /// Processes all events up to `until`, or until `done` returns true. Returns true in the latter
    /// case.
    pub fn run(
        &mut self,
        until: Instant,
        mut done: impl FnMut(&mut Simulation<C>) -> bool,
    ) -> Result<bool, PropertyViolation> {
        let max_steps = STEPS_PER_MINUTE * (1 + self.schedule.duration.as_secs() / 60);
        while let Some(Reverse((at, _, scheduled))) = self.queue.peek().copied() {
            if at > until {
                break;
            }
            self.queue.pop();
            self.now = at;
            if self.steps >= max_steps {
                let how = format!("the run exceeded {max_steps} events:\n{}", self.describe());
                return Err(PropertyViolation { rule: &progress::RULE, how });
            }
            self.dispatch(scheduled)?;
            if done(self) {
                return Ok(true);
            }
        }
        self.now = until;
        Ok(false)
    }

    fn dispatch(&mut self, scheduled: ScheduledEvent) -> PropertyResult {
        self.steps += 1;
        match scheduled {
            ScheduledEvent::Wake { node, life } => self.wake(node, life),
            ScheduledEvent::Disk { node, life } => self.disk_done(node, life),
            ScheduledEvent::Arrival { link } => self.arrive(link),
            ScheduledEvent::ExitHint { node, term } => self.pass_hint(node, term),
            ScheduledEvent::AtOnce => match self.at_once.pop_front() {
                Some((from, to, message)) => self.deliver(from, to, message),
                None => Ok(()),
            },
            ScheduledEvent::Client { client } => self.client_acts(client),
            ScheduledEvent::Threads { node } => self.run_threads(node),
            ScheduledEvent::Patience { client, ticket } => self.client_gives_up(client, ticket),
            ScheduledEvent::FaultBegins { fault } => self.fault_begins(fault),
            ScheduledEvent::FaultEnds { fault } => self.fault_ends(fault),
            ScheduledEvent::Start { node } => self.start(node),
            ScheduledEvent::Retire { node } => {
                self.retire(node);
                Ok(())
            }
            ScheduledEvent::Scene => self.poll_scenario(),
        }
    }

    fn wake(&mut self, index: usize, life: u64) -> PropertyResult {
        let node = &mut self.nodes[index];
        if node.life != life || node.wake.is_none_or(|wake| wake > self.now) {
            return Ok(());
        }
        node.wake = None;
        let local = node.clock.local(self.now);
        let due = node.replica.as_ref().and_then(|replica| replica.next_deadline());
        match due {
            Some(due) if due <= local && node.paused == 0 => self.turn(index, Event::Elapsed),
            _ => {
                self.arrange_wake(index);
                Ok(())
            }
        }
    }

    pub fn arrange_wake(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.paused > 0 {
            return;
        }
        let Some(due) = node.replica.as_ref().and_then(|replica| replica.next_deadline()) else {
            return;
        };
        let at = node.clock.world(due).max(self.now);
        if node.wake.is_none_or(|wake| at < wake) {
            node.wake = Some(at);
            let life = node.life;
            self.enqueue(at, ScheduledEvent::Wake { node: index, life });
        }
    }

    /// Schedules the next wake-up again, because a change of the clock moves the deadline.
    pub fn clock_changed(&mut self, index: usize) {
        self.nodes[index].wake = None;
        self.arrange_wake(index);
    }

    fn disk_done(&mut self, index: usize, life: u64) -> PropertyResult {
        let node = &mut self.nodes[index];
        if node.life != life {
            return Ok(());
        }
        node.disk_busy = false;
        if !node.disk.step() {
            return Ok(());
        }
        self.offer(index, Event::Disk)?;
        // The disk of a paused node goes on.
        self.arrange_disk(index);
        Ok(())
    }

    pub fn arrange_disk(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.disk_busy || node.disk.waiting() == 0 {
            return;
        }
        node.disk_busy = true;
        let (at, life) = (self.now + node.draw_latency(), node.life);
        self.enqueue(at, ScheduledEvent::Disk { node: index, life });
    }

    fn arrive(&mut self, link: usize) -> PropertyResult {
        if self.arrivals[link].is_none_or(|at| at > self.now) {
            return Ok(());
        }
        self.arrivals[link] = None;
        let messages: Vec<InFlightMessage<C>> = self.links[link].due(self.now).collect();
        self.arrange_arrival(link);
        let (from, to) = self.ends(link);
        for message in messages {
            self.deliver(from, to, message)?;
        }
        Ok(())
    }

    fn deliver(&mut self, from: usize, to: usize, message: InFlightMessage<C>) -> PropertyResult {
        let (sender, now) = (self.nodes[from].id, self.now);
        let node = &self.nodes[to];
        if !node.is_up() || self.script.as_ref().is_some_and(|it| it.loses(node.id, &message)) {
            return Ok(());
        }
        let (receiver, paused) = (node.id, node.paused > 0);
        if self.story.is_wanted() && self.should_trace(sender, receiver, &message) {
            self.story.record(now, || {
                let still = if paused { " (paused)" } else { "" };
                format!("{sender} → {receiver}{still}: {}", format::peer_message::<C>(&message))
            });
        }
        let to_leader = match &message {
            PeerMessage::Consensus(message) if self.nodes[to].leads => Some(message.clone()),
            _ => None,
        };
        self.nodes[to].addresses.learn_sender(sender);
        self.offer(to, Event::Peer { from: sender, message })?;
        match to_leader {
            Some(message) if !self.nodes[to].leads && self.nodes[to].is_up() => {
                C::check_step_down(receiver, sender, &message)
            }
            _ => Ok(()),
        }
    }

    pub fn arrange_arrival(&mut self, link: usize) {
        let Some(at) = self.links[link].next_deadline() else { return };
        if self.arrivals[link].is_none_or(|arranged| at < arranged) {
            self.arrivals[link] = Some(at);
            self.enqueue(at, ScheduledEvent::Arrival { link });
        }
    }

    fn ends(&self, link: usize) -> (usize, usize) {
        (link / self.nodes.len(), link % self.nodes.len())
    }

    /// Sets the policy of a link.
    pub fn set_policy(&mut self, from: usize, to: usize, policy: Policy) {
        let link = from * self.nodes.len() + to;
        // An invalid policy would have been refused with the schedule.
        let _ = self.links[link].set_policy(policy, self.now);
        self.arrivals[link] = None;
        self.arrange_arrival(link);
    }

    /// Sets the faults of a link, as a real node does.
    pub(crate) fn set_link_faults(&mut self, from: usize, to: usize, faults: &[Policy]) {
        let link = from * self.nodes.len() + to;
        // An invalid policy would have been refused with the scenario.
        let _ = set_faults(&mut self.links[link], faults, self.now);
        self.arrivals[link] = None;
        self.arrange_arrival(link);
    }

    /// Adds the counters of the replicas and links to the coverage.
    pub fn finish(&mut self) {
        self.coverage.add(CoverageEvent::Repeated, self.properties.repeated());
        for replica in self.nodes.iter().filter_map(|node| node.replica.as_ref()) {
            self.coverage.count_replica(&replica.status().counters);
        }
        for link in &self.links {
            let counters = link.counters();
            self.coverage.add(CoverageEvent::Lost, counters.lost + counters.overflowed);
            self.coverage.add(CoverageEvent::Duplicated, counters.duplicated);
            self.coverage.add(CoverageEvent::Reordered, counters.reordered);
            self.coverage.add(CoverageEvent::CutMessage, counters.cut);
        }
    }
}

/// Maximum number of events for each minute of faults. A run that exceeds it is caught in a loop.
const STEPS_PER_MINUTE: u64 = 3_000_000;

/// Active fault and the nodes it affects.
#[derive(Clone, Debug)]
pub struct ActiveFault {
    pub what: SimFault,
    /// Indexes of the affected nodes.
    pub nodes: Vec<usize>,
}
