//! A whole group in virtual time, with random delays, faults, clients and liars from one seed.
//!
//! A run has a time of faults, and then a calm time in which only the liars go on. In the calm time
//! every honest node must answer a write and a read within ten seconds.
//!
//! A liar is either a [`Liar`] or a pair of *twins*: two honest cores with one key, of which each
//! reaches a part of the network (Bano et al., "Twins: BFT Systems Made Robust").

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kvraft_core_api::{Consensus, Input, Proposal, Signer};
use kvraft_simplex::keys::Keyring;
use kvraft_simplex::liar::Liar;
use kvraft_simplex::{Certificate, Evidence, Message, Simplex, Voters};
use kvraft_types::{Instant, NodeId, Random, RequestId};

use crate::disk::Disk;
use crate::node::{Action, FastScheme, Node};
use crate::plan::{Misconduct, Plan};
use crate::properties::{Properties, Violation};

const RECOVERY_LIMIT: Duration = Duration::from_secs(10);

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

enum Event {
    Arrive {
        from: NodeId,
        to: usize,
        message: Message,
    },
    Disk(usize),
    Client,
    /// Read right after an acknowledgement, when the other nodes are most likely to lag.
    ReadBack,
    Fault,
}

/// One process: an honest node, a liar, or a twin.
struct Process {
    node: Node,
    liar: Option<Liar<FastScheme>>,
    /// Only processes on the same side reach each other.
    side: u64,
    /// True for a liar that has stopped sending.
    is_mute: bool,
    is_disk_busy: bool,
}

/// Counts of a run's events, so that a test can tell whether its runs reach the rare cases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    pub answers: u64,
    pub fetched_blocks: u64,
    pub snapshots_installed: u64,
    pub convictions: u64,
    pub rejections: u64,
}

pub struct World {
    plan: Plan,
    now: Instant,
    random: Random,
    processes: Vec<Process>,
    events: BTreeMap<(Instant, u64), Event>,
    scheduled: u64,
    is_calm: bool,
    loss: f64,
    max_delay: Duration,
    pub properties: Properties,
    pub coverage: Coverage,
}

impl World {
    pub fn new(plan: Plan) -> World {
        let disk = Disk::founding(plan.nodes);
        let voters = Voters::new(&disk.configuration.voters);
        let mut processes = Vec::new();
        for id in voters.iter() {
            let misconduct = plan.liars.get(&id);
            for copy in 0..=u64::from(matches!(misconduct, Some(Misconduct::Twins))) {
                let mut config = plan.config(id);
                config.seed += copy << 32;
                let liar = match misconduct {
                    Some(Misconduct::Lies(lies)) => {
                        let keys = Keyring::new(id, FastScheme(id), config.bugs);
                        Some(Liar::new(keys, lies.clone(), voters.clone(), &config))
                    }
                    _ => None,
                };
                let node = Node::new(config, disk.clone(), plan.snapshot_every);
                processes.push(Process {
                    node,
                    liar,
                    side: 0,
                    is_mute: false,
                    is_disk_busy: false,
                });
            }
        }
        World {
            now: Instant::default(),
            random: Random::from_seed(plan.seed),
            processes,
            events: BTreeMap::new(),
            scheduled: 0,
            is_calm: false,
            loss: 0.0,
            max_delay: plan.delay,
            properties: Properties::new(voters, plan.liars.keys().copied().collect()),
            coverage: Coverage::default(),
            plan,
        }
    }

    /// Runs the time of faults.
    pub fn run_faults(&mut self) -> Result<(), Violation> {
        self.restart_all()?;
        self.schedule(Duration::ZERO, Event::Client);
        self.schedule(Duration::ZERO, Event::Fault);
        self.run_until(self.now + self.plan.duration, |_| false).map(drop)
    }

    /// Ends the faults, and checks that the honest nodes answer and agree.
    pub fn run_calm(&mut self) -> Result<(), Violation> {
        (self.is_calm, self.loss, self.max_delay) = (true, 0.0, self.plan.delay);
        let is_mute = self.random.chance(0.5);
        for process in &mut self.processes {
            process.side = 0;
            process.is_mute = is_mute && self.properties.liars.contains(&process.node.id());
        }
        self.restart_all()?;
        let honest: Vec<_> = self.honest().map(|(at, _)| at).collect();
        let mut tickets = Vec::new();
        for at in honest {
            tickets.extend([self.request(at, true)?, self.request(at, false)?]);
        }
        let is_done = |world: &World| {
            let states: BTreeSet<_> = world.honest().map(|(_, node)| node.machine.index).collect();
            states.len() == 1 && !tickets.iter().any(|ticket| world.properties.is_open(*ticket))
        };
        if self.run_until(self.now + RECOVERY_LIMIT, is_done)? {
            return Ok(());
        }
        let position = |(_, node): (usize, &Node)| {
            let status = node.core.as_ref().expect("all nodes run").status();
            format!("node {} in view {} at index {}", status.id, status.term, status.commit_index)
        };
        let positions: Vec<_> = self.honest().map(position).collect();
        Err(format!("progress: none 10 s after the last fault; {}", positions.join(", ")))
    }

    /// Returns the evidence in the logs and hard states of the honest nodes.
    pub fn stored_evidence(&self) -> BTreeMap<NodeId, Evidence> {
        let mut certificates = Vec::new();
        for (_, node) in self.honest() {
            let hard_state = node.core.as_ref().map_or(node.disk.hard_state(), Simplex::hard_state);
            certificates.extend(hard_state.certificates);
            for block in node.disk.blocks() {
                certificates.extend(block.justification().certificates().cloned());
            }
        }
        Evidence::among(certificates.iter().flat_map(Certificate::votes))
    }

    /// Returns the running cores of the honest nodes.
    pub fn cores(&self) -> impl Iterator<Item = &Simplex> {
        self.honest().filter_map(|(_, node)| node.core.as_ref())
    }

    fn honest(&self) -> impl Iterator<Item = (usize, &Node)> {
        let nodes = self.processes.iter().map(|process| &process.node).enumerate();
        nodes.filter(|(_, node)| !self.properties.liars.contains(&node.id()))
    }

    fn schedule(&mut self, delay: Duration, event: Event) {
        self.scheduled += 1;
        self.events.insert((self.now + delay, self.scheduled), event);
    }

    /// Runs until `end`, and returns false; or until `is_done`, and returns true.
    pub fn run_until(
        &mut self,
        end: Instant,
        is_done: impl Fn(&World) -> bool,
    ) -> Result<bool, Violation> {
        while !is_done(self) {
            let deadlines = self.processes.iter().map(|process| process.node.deadline());
            let timer = deadlines.zip(0..).filter_map(|(due, at)| Some((due?, at))).min();
            let next = self.events.keys().next().map_or(end, |(due, _)| end.min(*due));
            if let Some((due, at)) = timer.filter(|(due, _)| *due < next) {
                self.now = self.now.max(due);
                let node: &mut Node = &mut self.processes[at].node;
                node.step(self.now, Input::Elapsed);
                assert!(node.deadline().is_none_or(|it| it > self.now), "a deadline stays due");
                self.collect(at)?;
            } else if next == end {
                self.now = end;
                return Ok(false);
            } else if let Some((_, event)) = self.events.pop_first() {
                self.now = next;
                self.handle(event)?;
            }
        }
        Ok(true)
    }

    pub fn now(&self) -> Instant {
        self.now
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Arrive { from, to, message } => {
                let process = &mut self.processes[to];
                process.liar.iter_mut().for_each(|liar| liar.observe(&message));
                process.node.receive(self.now, from, message);
                self.collect(to)
            }
            Event::Disk(at) => {
                self.processes[at].is_disk_busy = false;
                self.processes[at].node.complete_disk_work(self.now);
                self.collect(at)
            }
            Event::Client | Event::ReadBack | Event::Fault if self.is_calm => Ok(()),
            Event::Client => {
                let pause = self.random.duration(Duration::ZERO..self.plan.pause * 2);
                self.schedule(pause, Event::Client);
                let (at, is_write) = (self.any_process(), self.random.chance(0.8));
                self.request(at, is_write).map(drop)
            }
            Event::ReadBack => {
                let at = self.any_process();
                self.request(at, false).map(drop)
            }
            Event::Fault => {
                let pause = self.random.duration(millis(1)..self.plan.fault_interval * 2);
                self.schedule(pause, Event::Fault);
                self.inject_fault()
            }
        }
    }

    fn any_process(&mut self) -> usize {
        self.random.below(self.processes.len() as u64) as usize
    }

    fn request(&mut self, at: usize, is_write: bool) -> Result<RequestId, Violation> {
        let padding = ".".repeat(self.random.below(200) as usize);
        let command = Bytes::from(format!("{}{padding}", self.random.bits()));
        let ticket = self.properties.begin(is_write.then(|| command.clone()));
        let write = Input::Propose(vec![Proposal { ticket, command }]);
        self.processes[at]
            .node
            .step(self.now, if is_write { write } else { Input::Read { ticket } });
        self.collect(at).map(|()| ticket)
    }

    fn inject_fault(&mut self) -> Result<(), Violation> {
        let at = self.any_process();
        match self.random.below(12) {
            0..3 => self.processes.iter_mut().for_each(|it| it.side = self.random.below(2)),
            3 => self.processes[at].side = 2,
            4 | 5 => self.processes.iter_mut().for_each(|it| it.side = 0),
            6 => self.loss = [0.0, 0.0, 0.1, 0.4][self.random.below(4) as usize],
            7 => self.max_delay = [self.plan.delay, millis(250)][self.random.below(2) as usize],
            8 | 9 => {
                self.processes[at].node.crash(self.random.below(3) as usize);
                if self.random.chance(0.7) {
                    return self.restart_all();
                }
            }
            10 => return self.restart_all(),
            _ => {
                self.processes
                    .iter_mut()
                    .for_each(|it| it.node.crash(self.random.below(3) as usize));
                return self.restart_all();
            }
        }
        Ok(())
    }

    /// Starts the processes that are down.
    fn restart_all(&mut self) -> Result<(), Violation> {
        for at in 0..self.processes.len() {
            if self.processes[at].node.core.is_none() {
                self.processes[at].node.start(self.now);
                self.collect(at)?;
            }
        }
        Ok(())
    }

    /// Checks the actions of a process, and schedules their consequences.
    fn collect(&mut self, at: usize) -> Result<(), Violation> {
        let id = self.processes[at].node.id();
        for action in std::mem::take(&mut self.processes[at].node.actions) {
            self.properties.check(id, &action)?;
            match action {
                Action::Sent { to, message } => self.send(at, to, message),
                Action::Wrote { .. } => {
                    self.coverage.answers += 1;
                    self.schedule(Duration::ZERO, Event::ReadBack);
                }
                Action::Read { .. } => self.coverage.answers += 1,
                Action::Reached { entry: None, .. } => self.coverage.snapshots_installed += 1,
                Action::Convicted(_) => self.coverage.convictions += 1,
                Action::Rejected { .. } => self.coverage.rejections += 1,
                _ => {}
            }
        }
        let process = &mut self.processes[at];
        if process.node.has_disk_work() && !std::mem::replace(&mut process.is_disk_busy, true) {
            let delay = self.random.duration(Duration::ZERO..self.plan.disk_delay);
            self.schedule(delay, Event::Disk(at));
        }
        Ok(())
    }

    fn send(&mut self, at: usize, to: NodeId, message: Message) {
        let Process { node, liar, side, is_mute, .. } = &mut self.processes[at];
        let (from, side) = (node.id(), *side);
        let (messages, held) = match liar {
            _ if *is_mute => return,
            Some(liar) => (liar.outgoing(to, message), liar.delay()),
            None => (vec![message], Duration::ZERO),
        };
        for receiver in 0..self.processes.len() {
            let process = &self.processes[receiver];
            if process.node.id() != to || process.side != side {
                continue;
            }
            for message in &messages {
                if let Message::Blocks { blocks, .. } = message {
                    self.coverage.fetched_blocks += blocks.len() as u64;
                }
                let copies = u8::from(!self.random.chance(self.loss))
                    + u8::from(self.random.chance(self.loss / 4.0));
                for _ in 0..copies {
                    let delay = held + self.random.duration(millis(1) / 10..self.max_delay);
                    let message = message.clone();
                    self.schedule(delay, Event::Arrive { from, to: receiver, message });
                }
            }
        }
    }
}
