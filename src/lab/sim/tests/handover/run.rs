//! One run of a simulated cluster under a pattern.

use std::collections::BTreeSet;
use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_consensus::raft::Raft;
use kvraft_core_api::Consensus;
use kvraft_kv::protocol::{Request, Response};
use kvraft_kv::{Command, Operation};
use kvraft_replica::Event;
use kvraft_sim::script::{Script, ScriptEvent};
use kvraft_sim::simulation::Simulation;
use kvraft_sim::{RunSettings, Schedule};
use kvraft_types::known_bugs::{EnabledBug, PeerBug};
use kvraft_types::{Instant, Random, RequestId, Term};

use crate::pattern::{Load, Pattern};

const SECOND: Duration = Duration::from_secs(1);
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Most clients of any load.
const MAX_CLIENTS: usize = 10;

#[derive(Clone, Copy)]
pub enum Leader {
    /// Node 0 leads at first, and the rule is on.
    ByRule,
    Fixed(usize),
}

#[derive(Default)]
pub struct Outcome {
    pub puts: u64,
    /// Terms that a leader has given up.
    pub handovers: BTreeSet<Term>,
}

#[derive(Clone, Copy, Default)]
struct Client {
    /// Earliest time of the next put.
    due: Instant,
    is_waiting: bool,
}

struct Run<'a> {
    pattern: &'a Pattern,
    sim: Simulation<Raft>,
    clients: [Client; MAX_CLIENTS],
    requests: u64,
    outcome: Outcome,
}

/// Returns the settings of a real cluster, without snapshots.
fn settings(bugs: EnabledBug) -> RunSettings {
    RunSettings {
        network: Policy::default(),
        disk: Duration::from_micros(500)..Duration::from_millis(2),
        segment_bytes: 1 << 20,
        cache_bytes: 1 << 20,
        max_message_bytes: 1 << 20,
        max_in_flight: 64,
        keys: 1,
        value_bytes: 0,
        snapshot_log_bytes: 1 << 40,
        snapshot_chunk_bytes: 1 << 20,
        keep_entries: 1_000,
        hash_every: 1 << 20,
        lease: false,
        old_programs: false,
        founding_version: kvraft_kv::version::LATEST_VERSION,
        lying_disks: false,
        damages_majority: false,
        server: Default::default(),
        bugs,
        strict: false,
    }
}

/// Runs the pattern for `duration`, which begins with its first slow phase.
pub fn run(pattern: &Pattern, leader: Leader, duration: Duration) -> Outcome {
    let mut run = Run::start(pattern, leader);
    let began = run.sim.now;
    let mut phases = Random::from_seed(pattern.seed);
    let mut phase_end = began;
    let mut is_slow = false;
    while run.sim.now < began + duration {
        if run.sim.now >= phase_end {
            is_slow = !is_slow;
            phase_end = phase_end + pattern.phase(&mut phases, is_slow);
            run.set_links(is_slow);
        }
        let progress = run.sim.now.since(began).div_duration_f64(duration);
        let load = pattern.loads[(progress * pattern.loads.len() as f64) as usize];
        let next_put = run.send_due_puts(load);
        run.receive_until(next_put.min(phase_end));
    }
    run.outcome
}

impl Run<'_> {
    fn start(pattern: &Pattern, leader: Leader) -> Run<'_> {
        let (first, bugs) = match leader {
            Leader::ByRule => (0, EnabledBug::none()),
            Leader::Fixed(node) => (node, EnabledBug::with(PeerBug::SlowLeaderStays)),
        };
        let schedule = Schedule {
            seed: pattern.seed,
            nodes: pattern.nodes as u64,
            spares: 0,
            duration: 86_400 * SECOND,
            setting: settings(bugs),
            faults: Vec::new(),
            clients: Vec::new(),
            users: false,
            hosts: false,
            scenario: None,
        };
        let mut script = Script::default();
        script.adapt_timeouts = true;
        let mut sim = Simulation::scripted(schedule, script).unwrap();
        sim.run(sim.now + SECOND, |_| false).unwrap();
        sim.turn(first, Event::Campaign).unwrap();
        sim.run(sim.now + 2 * SECOND, |_| false).unwrap();
        assert!(sim.nodes[first].leads);
        Run { pattern, sim, clients: Default::default(), requests: 0, outcome: Outcome::default() }
    }

    fn set_links(&mut self, is_slow: bool) {
        for from in 0..self.pattern.nodes {
            for to in (0..self.pattern.nodes).filter(|to| *to != from) {
                self.sim.set_policy(from, to, self.pattern.policy(from, to, is_slow));
            }
        }
    }

    /// Returns the time at which the next client is due.
    fn send_due_puts(&mut self, load: Load) -> Instant {
        let now = self.sim.now;
        let mut next = now + SECOND;
        for number in 0..load.clients_per_node * self.pattern.nodes {
            let client = &mut self.clients[number];
            if client.is_waiting {
                continue;
            }
            if now < client.due {
                next = next.min(client.due);
                continue;
            }
            *client = Client { due: now + load.interval, is_waiting: true };
            self.requests += 1;
            let ticket = RequestId(self.requests * MAX_CLIENTS as u64 + number as u64);
            let operation =
                Operation::Put { key: "k".into(), value: vec![7; load.value_bytes].into() };
            let put = Request::Write { command: Command { session: None, operation }.encode() };
            self.sim.ask(number % self.pattern.nodes, ticket, put, CLIENT_TIMEOUT).unwrap();
        }
        next
    }

    /// Runs until a client has its response, or until `limit`.
    fn receive_until(&mut self, limit: Instant) {
        // Ten minutes can exceed the number of events from which a run counts as stuck.
        self.sim.steps = 0;
        while !self.take_responses() && self.sim.run(limit, |_| true).unwrap() {}
        let cores = self.sim.nodes.iter().filter_map(|node| Some(node.replica.as_ref()?.core()));
        let handovers = cores.filter_map(|core| core.speed(self.sim.now)?.handover);
        self.outcome.handovers.extend(handovers.map(|it| it.term));
    }

    fn take_responses(&mut self) -> bool {
        let mut has_any = false;
        for (_, event) in self.sim.script().unwrap().events.drain(..) {
            let ScriptEvent::Response { ticket, response, .. } = event else { continue };
            self.clients[ticket.0 as usize % MAX_CLIENTS].is_waiting = false;
            self.outcome.puts += u64::from(matches!(response, Response::Written(_)));
            has_any = true;
        }
        has_any
    }
}
