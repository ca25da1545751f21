//! Random tests with faults. Messages are lost, duplicated and reordered, links are cut and nodes
//! crash. The properties of figure 3 must hold after every step, and no read may be stale. Once the
//! faults end, the group must make progress.
//!
//! `RAFT_SEED=7 cargo test --test deterministic raft::random_runs` replays a single run.

use std::error::Error;

use kvraft::consensus::MembershipChange;
use kvraft::known_bugs::{Bug, EnabledBug};
use kvraft::types::{NodeId, Random, RequestId};

use crate::raft::group::{Group, Setup};

const STEPS: u64 = 600;

/// Single run: a phase with faults, then one without.
struct RandomRun {
    group: Group,
    random: Random,
    last_request_id: u64,
    nodes: Vec<NodeId>,
}

impl RandomRun {
    fn of(seed: u64, bugs: EnabledBug) -> Result<RandomRun, Box<dyn Error>> {
        let mut random = Random::from_seed(seed);
        let size = 3 + random.below(3);
        let setup = Setup {
            manual_disks: true,
            leases: random.chance(0.5),
            keep_entries: random.below(4),
            bugs,
            ..Setup::default()
        };
        let group = Group::new(size, setup, None)?;
        let nodes = group.node_ids();
        Ok(RandomRun { group, random, last_request_id: 0, nodes })
    }

    fn random_node(&mut self) -> NodeId {
        let index = self.random.below(self.nodes.len() as u64) as usize;
        self.nodes[index]
    }

    fn next_request_id(&mut self) -> RequestId {
        self.last_request_id += 1;
        RequestId(self.last_request_id)
    }

    fn random_step(&mut self) -> Result<(), Box<dyn Error>> {
        let id = self.random_node();
        match self.random.below(100) {
            0..45 => self.deliver_any()?,
            45..69 => drop(self.group.persist_one(id)?),
            69..70 => self.group.hint(id)?,
            70..71 => self.group.snapshot(id)?,
            71..72 => self.change_members(id)?,
            72..73 => {
                let (request_id, to) = (self.next_request_id(), self.random_node());
                let at = self.group.leader().unwrap_or(id);
                self.group.transfer(at, request_id, Some(to))?;
            }
            73..78 => {
                let request_id = self.next_request_id();
                let at = self.group.leader().unwrap_or(id);
                self.group.propose(at, request_id, &format!("c{request_id}"))?;
            }
            78..83 => {
                // All nodes receive a read, including any that wrongly believe to be the leader.
                for id in self.nodes.clone() {
                    let request_id = self.next_request_id();
                    self.group.read(id, request_id)?;
                }
            }
            83..90 => self.group.elapse(10 + 10 * self.random.below(8))?,
            90..92 => {
                let other = self.random_node();
                self.group.duplicate(id, other);
            }
            92..94 => {
                let other = self.random_node();
                self.group.drop_link(id, other);
            }
            94..95 => self.group.campaign(id)?,
            95..97 if self.group.is_up(id) => self.group.crash(id)?,
            95..97 => self.group.restart(id)?,
            97..98 => {
                let cut = 1 + self.random.below(self.nodes.len() as u64 - 1);
                let words = |ids: &[NodeId]| {
                    ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
                };
                let (some, others) = self.nodes.split_at(cut as usize);
                self.group.partition(&format!("{}|{}", words(some), words(others)))?;
            }
            _ => self.group.heal(),
        }
        Ok(())
    }

    /// Requests a random membership change, usually of one member, from the leader or from `id` if
    /// there is none.
    fn change_members(&mut self, id: NodeId) -> Result<(), Box<dyn Error>> {
        let request_id = self.next_request_id();
        let at = self.group.leader().unwrap_or(id);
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
        self.group.change(at, request_id, changes)
    }

    /// Delivers a random message: the network keeps no order.
    fn deliver_any(&mut self) -> Result<(), Box<dyn Error>> {
        match self.group.messages() as u64 {
            0 => Ok(()),
            // Usually the oldest message is delivered, because otherwise the group would make no
            // progress.
            n if self.random.chance(0.2) => self.group.deliver_at(self.random.below(n) as usize),
            _ => self.group.deliver_at(0),
        }
    }

    /// Repairs all nodes and links, and checks that all members apply a new command.
    fn recovery_phase(&mut self) -> Result<(), Box<dyn Error>> {
        self.group.heal();
        for id in self.nodes.clone() {
            if !self.group.is_up(id) {
                self.group.restart(id)?;
            }
        }
        let before = self.group.last_applied();
        for round in 0..400 {
            for id in self.nodes.clone() {
                self.group.persist(id)?;
            }
            self.group.deliver_all()?;
            self.group.elapse(10)?;
            if round % 40 == 0
                && let Some(leader) = self.group.leader()
            {
                let request_id = self.next_request_id();
                self.group.propose(leader, request_id, "peace")?;
            }
            if self.group.applied_by_all_members() > before {
                return Ok(());
            }
        }
        Err("no progress in four seconds without faults".into())
    }
}

fn run_seed(seed: u64, bugs: EnabledBug) -> Result<[u64; 4], Box<dyn Error>> {
    let mut run = RandomRun::of(seed, bugs)?;
    for _ in 0..STEPS {
        run.random_step()?;
        run.group.take_trace();
    }
    run.recovery_phase()?;
    let Group { served, installed, changed, .. } = run.group;
    Ok([run.group.last_applied().0, served, installed, changed])
}

#[test]
fn random_runs_violate_no_property() {
    let seeds = match std::env::var("RAFT_SEED").ok().and_then(|seed| seed.parse().ok()) {
        Some(seed) => seed..seed + 1,
        None => 0..1_000u64,
    };
    let mut totals = [0; 4];
    for seed in seeds {
        let outcome = std::panic::catch_unwind(|| {
            run_seed(seed, EnabledBug::none()).map_err(|error| error.to_string())
        });
        match outcome {
            Ok(Ok(counts)) => totals.iter_mut().zip(counts).for_each(|(sum, n)| *sum += n),
            Ok(Err(error)) => panic!("RAFT_SEED={seed}: {error}"),
            Err(_) => panic!("RAFT_SEED={seed} replays what is printed above"),
        }
    }
    // A run in which nothing happened would prove nothing.
    assert!(
        totals.iter().all(|total| *total > 0),
        "entries applied, reads served, snapshots installed, memberships changed: {totals:?}"
    );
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
        let caught = (0..runs).any(|seed| {
            let run = std::panic::catch_unwind(|| run_seed(seed, EnabledBug::only(bug)).is_err());
            run.unwrap_or(true)
        });
        assert!(caught, "{runs} runs did not detect {bug}");
    }
}
