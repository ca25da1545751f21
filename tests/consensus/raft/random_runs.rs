//! Random tests with faults. Messages are lost, duplicated and reordered, links are cut and nodes
//! crash. The properties of figure 3 must hold after every step, and no read may be stale. Once the
//! faults end, the group must make progress.
//!
//! `RAFT_SEED=7 cargo test -p kvraft-consensus-tests raft::random_runs` replays a single run.

use std::error::Error;

use kvraft_consensus::raft::Raft;
use kvraft_consensus::{Consensus, MembershipChange, Role, Status};
use kvraft_learn::stepper::{Group, Selection, Setup};
use kvraft_types::known_bugs::{Bug, EnabledBug};
use kvraft_types::{LogIndex, NodeId, Random};

const STEPS: u64 = 600;

/// Single run: a phase with faults, then one without.
struct RandomRun {
    group: Group<Raft>,
    random: Random,
    writes: u64,
    nodes: Vec<NodeId>,
}

impl RandomRun {
    fn of(seed: u64, bugs: EnabledBug) -> RandomRun {
        let mut random = Random::from_seed(seed);
        let size = 3 + random.below(3);
        let setup = Setup {
            manual_disks: true,
            leases: random.chance(0.5),
            keep_entries: random.below(4),
            bugs,
            checks_read_index: true,
            ..Setup::default()
        };
        let group = Group::new(size, setup, &[]);
        let nodes = group.node_ids();
        RandomRun { group, random, writes: 0, nodes }
    }

    fn random_node(&mut self) -> NodeId {
        let index = self.random.below(self.nodes.len() as u64) as usize;
        self.nodes[index]
    }

    /// Returns the leader of the latest term that has one.
    fn leader(&self) -> Option<NodeId> {
        let all = self.nodes.iter().filter_map(|id| self.status(*id));
        all.filter(|it| it.role == Role::Leader).max_by_key(|it| it.term).map(|it| it.id)
    }

    fn status(&self, id: NodeId) -> Option<Status> {
        self.group.core(id).map(Raft::status)
    }

    /// Returns the last entry that all members of the leader's configuration have applied.
    fn applied_by_all_members(&self) -> Option<LogIndex> {
        let members = self.status(self.leader()?)?.configuration.members();
        members.into_iter().map(|id| Some(self.status(id)?.applied_index)).min()?
    }

    fn random_step(&mut self) {
        let id = self.random_node();
        match self.random.below(100) {
            0..45 => self.deliver_any(),
            45..69 => self.group.persist_one(id),
            69..70 => self.group.hint(id),
            70..71 => self.group.snapshot(id),
            71..72 => self.change_members(id),
            72..73 => {
                let to = self.random_node();
                let at = self.leader().unwrap_or(id);
                self.group.transfer(at, Some(to));
            }
            73..78 => {
                let at = self.leader().unwrap_or(id);
                self.writes += 1;
                self.group.propose(at, &format!("c{}", self.writes));
            }
            78..83 => {
                // All nodes receive a read, including any that wrongly believe to be the leader.
                for id in self.nodes.clone() {
                    self.group.read(id);
                }
            }
            83..90 => (0..=self.random.below(8)).for_each(|_| _ = self.group.tick()),
            90..92 => {
                let other = self.random_node();
                self.group.network.duplicate(Selection { link: Some((id, other)), nth: None });
            }
            92..94 => {
                let other = self.random_node();
                self.group.network.take(Selection { link: Some((id, other)), nth: None });
            }
            94..95 => self.group.campaign(id),
            95..97 if self.group.core(id).is_some() => self.group.crash(id),
            95..97 => self.group.restart(id),
            97..98 => {
                let cut = 1 + self.random.below(self.nodes.len() as u64 - 1);
                let (some, others) = self.nodes.split_at(cut as usize);
                self.group.network.partition =
                    [some, others].map(|side| side.iter().copied().collect()).into();
            }
            _ => self.group.network.heal(),
        }
    }

    /// Requests a random membership change, usually of one member, from the leader or from `id` if
    /// there is none.
    fn change_members(&mut self, id: NodeId) {
        let at = self.leader().unwrap_or(id);
        let node = self.random_node();
        let change = match self.random.below(4) {
            0 if self.nodes.len() < 7 => {
                let node = NodeId(self.nodes.len() as u64 + 1);
                self.nodes.push(node);
                self.group.join(node);
                MembershipChange::AddLearner { node, address: String::new() }
            }
            0 => MembershipChange::AddLearner { node, address: String::new() },
            1 => MembershipChange::Promote { node },
            2 => MembershipChange::Demote { node },
            _ => MembershipChange::Remove { node },
        };
        let other = MembershipChange::Remove { node: self.random_node() };
        let changes = if self.random.chance(0.2) { vec![change, other] } else { vec![change] };
        self.group.change(at, changes);
    }

    /// Delivers a random message: the network keeps no order.
    fn deliver_any(&mut self) {
        match self.group.network.in_flight.len() as u64 {
            0 => {}
            // Usually the oldest message is delivered, because otherwise the group would make no
            // progress.
            n if self.random.chance(0.2) => self.group.deliver_at(self.random.below(n) as usize),
            _ => self.group.deliver_at(0),
        }
    }

    fn deliver_all(&mut self) -> Result<(), Box<dyn Error>> {
        for _ in 0..10_000 {
            if self.group.network.in_flight.is_empty() {
                return Ok(());
            }
            self.group.deliver_at(0);
        }
        Err("the messages never end".into())
    }

    /// Repairs all nodes and links, and checks that all members apply a new command.
    fn recovery_phase(&mut self) -> Result<(), Box<dyn Error>> {
        self.group.network.heal();
        for id in self.nodes.clone() {
            if self.group.core(id).is_none() {
                self.group.restart(id);
            }
        }
        let before = self.group.checks.last_applied();
        for round in 0..400 {
            for id in self.nodes.clone() {
                self.group.persist(id);
            }
            self.deliver_all()?;
            self.group.tick();
            if round % 40 == 0
                && let Some(leader) = self.leader()
            {
                self.group.propose(leader, "peace");
            }
            if self.applied_by_all_members() > Some(before) {
                return Ok(());
            }
        }
        Err("no progress in four seconds without faults".into())
    }
}

/// Events that the runs must contain: runs in which nothing happened would prove nothing.
const EVENTS: [&str; 4] = [" applies ", " serves read ", " installs the snapshot ", " + learners "];

/// Returns the trace of a run.
fn run_seed(seed: u64, bugs: EnabledBug) -> Result<String, Box<dyn Error>> {
    let mut run = RandomRun::of(seed, bugs);
    (0..STEPS).for_each(|_| run.random_step());
    let recovery = run.recovery_phase();
    match run.group.checks.violations.first() {
        Some(violation) => Err(violation.to_string().into()),
        None => recovery.map(|()| run.group.take_trace()),
    }
}

#[test]
fn random_runs_violate_no_property() {
    let seeds = match std::env::var("RAFT_SEED").ok().and_then(|seed| seed.parse().ok()) {
        Some(seed) => seed..seed + 1,
        None => 0..kvraft_sweep::size(200, 1_000),
    };
    let mut missing = EVENTS.to_vec();
    for seed in seeds {
        let trace = run_seed(seed, EnabledBug::none())
            .unwrap_or_else(|error| panic!("RAFT_SEED={seed}: {error}"));
        missing.retain(|event| !trace.contains(event));
    }
    assert!(missing.is_empty(), "no run has {missing:?}");
}

/// Known bugs that these random runs can find. The others need whole replicas or a guided search,
/// which the simulator provides.
#[test]
fn random_runs_catch_known_bugs() {
    let within = [
        (Bug::StepDownClearsVote, 50),
        (Bug::ForgottenTerm, 150),
        (Bug::ReadBeforeNoop, 300),
        (Bug::SingleServerChange, 400),
    ];
    for (bug, runs) in within {
        let catches = |seed| run_seed(seed, EnabledBug::with(bug)).is_err();
        kvraft_sweep::catching_seed(&format!("raft/{bug:?}"), 0..runs, catches);
    }
}
