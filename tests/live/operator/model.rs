//! The model: predicts the result of each step from the rules in the manual.
//!
//! It uses no code of the product. It does not know who leads, so it declines a step whose result
//! depends on that, or on a race.

use std::collections::BTreeMap;

use super::features::{Feature, Features, TlsMode};
use super::network::{Service, service, with_learners};
use super::step::{
    Accident, Action, Fault, LinkFault, Node, NodeFault, NodeFile, Nodes, Setup, Span, Step,
};
use crate::support::Kind;

const MIN_VOTERS: usize = 3;
const MAX_MEMBERS: usize = 6;

/// More faults at once could add up to the election timeout.
const MAX_FAULTS: usize = 4;

/// The supervisor gives up on a node that crashes more often.
const MAX_CRASHES: usize = 3;

/// State of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Running,
    Slowed,
    Paused,
    Absent,
    /// A crash loop replaces the process again and again.
    Unsteady,
}

/// State that the last `kvctl node` command requested for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Run,
    Stop,
    Pause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The command fails and changes nothing.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The cluster has no directory.
    Missing,
    Down,
    Up,
}

#[derive(Clone, Debug)]
pub struct Model {
    pub setup: Setup,
    pub phase: Phase,
    pub has_supervisor: bool,
    /// Active faults, oldest first.
    pub faults: Vec<Fault>,
    pub learners: Nodes,
    pub features: Features,
    requests: BTreeMap<Node, Request>,
    last_node: Node,
    crashes: usize,
}

fn keeps_down(fault: NodeFault) -> bool {
    matches!(fault, NodeFault::Kill | NodeFault::Terminate | NodeFault::Corrupt)
}

fn pauses(fault: NodeFault) -> bool {
    fault == NodeFault::Pause
}

fn slows(fault: NodeFault) -> bool {
    matches!(fault, NodeFault::SlowCpu { .. })
}

/// Declines the step unless the condition holds.
pub fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Model {
    pub fn new(setup: Setup) -> Model {
        Model {
            setup,
            phase: Phase::Missing,
            has_supervisor: false,
            faults: Vec::new(),
            learners: Nodes::new(),
            features: Features::new(setup),
            requests: (1..=setup.nodes).map(|node| (node, Request::Run)).collect(),
            last_node: setup.nodes,
            crashes: 0,
        }
    }

    pub fn members(&self) -> Nodes {
        self.requests.keys().copied().collect()
    }

    pub fn voters_in(&self, nodes: &Nodes) -> Nodes {
        nodes - &self.learners
    }

    fn quorum(&self) -> usize {
        self.quorum_of(self.voters_in(&self.members()).len())
    }

    fn quorum_of(&self, voters: usize) -> usize {
        match self.setup.kind {
            Kind::Byzantine => voters * 2 / 3 + 1,
            _ => voters / 2 + 1,
        }
    }

    fn faults_on(&self, node: Node) -> impl Iterator<Item = NodeFault> {
        self.faults.iter().filter_map(move |fault| match fault {
            Fault::Nodes(fault, nodes) if nodes.contains(&node) => Some(*fault),
            _ => None,
        })
    }

    pub fn process(&self, node: Node) -> Process {
        let has = |test: fn(NodeFault) -> bool| self.faults_on(node).any(test);
        let request = self.requests[&node];
        if self.phase != Phase::Up || request == Request::Stop || has(keeps_down) {
            Process::Absent
        } else if has(|fault| fault == NodeFault::CrashLoop) {
            Process::Unsteady
        } else if request == Request::Pause || has(pauses) {
            Process::Paused
        } else if has(slows) {
            Process::Slowed
        } else {
            Process::Running
        }
    }

    fn nodes_in(&self, states: &[Process]) -> Nodes {
        self.members().into_iter().filter(|node| states.contains(&self.process(*node))).collect()
    }

    /// Returns the nodes that answer requests.
    pub fn running(&self) -> Nodes {
        self.nodes_in(&[Process::Running, Process::Slowed])
    }

    /// Returns the nodes that have a process.
    pub fn present(&self) -> Nodes {
        &self.members() - &self.nodes_in(&[Process::Absent])
    }

    pub fn is_steady(&self) -> bool {
        self.nodes_in(&[Process::Unsteady]).is_empty()
    }

    pub fn memory_limit(&self, node: Node) -> Option<u64> {
        let limit = |fault| match fault {
            NodeFault::Memory { gibibytes } => Some(gibibytes << 30),
            _ => None,
        };
        self.faults_on(node).filter_map(limit).min()
    }

    /// True if `fault` blocks the link.
    pub fn cuts(&self, fault: &Fault, from: Node, to: Node) -> bool {
        let Fault::Links(fault) = fault else { return false };
        from != to && fault.cuts(from, to, &self.members(), self.quorum_of(self.requests.len()))
    }

    pub fn is_cut(&self, from: Node, to: Node) -> bool {
        self.faults.iter().any(|fault| self.cuts(fault, from, to))
    }

    pub fn service(&self) -> Service {
        let unsteady = self.voters_in(&self.nodes_in(&[Process::Unsteady]));
        let running = self.running();
        let is_cut = |from, to| self.is_cut(from, to);
        match service(&self.voters_in(&running), &unsteady, self.quorum(), is_cut) {
            // Without PreVote, the default of etcd 3.4, a node with a part of its links can depose
            // each leader.
            Service::Partial if self.setup.kind == Kind::Etcd => Service::Unknown,
            other => with_learners(other, &(&running & &self.learners), is_cut),
        }
    }

    fn serves(&self, node: Node) -> bool {
        matches!(self.service(), Service::Whole(nodes) if nodes.contains(&node))
    }

    /// True if every member runs and reaches all others.
    pub fn is_healthy(&self) -> bool {
        self.service() == Service::Whole(self.members())
    }

    /// Returns the model after `step`, or `None` if the result cannot be predicted.
    pub fn after(&self, step: &Step) -> Option<(Model, Outcome)> {
        // A fork doubles the processes, so it lasts for only one step.
        require(!self.features.has_fork || *step == Step::Use(Feature::RemoveFork))?;
        let mut next = self.clone();
        next.has_supervisor = true;
        let outcome = match (self.phase, step) {
            (Phase::Missing | Phase::Down, Step::Up) => {
                next.phase = Phase::Up;
                Outcome::Done
            }
            (Phase::Up, _) => next.apply(step, self.has_supervisor)?,
            _ => return None,
        };
        if outcome == Outcome::Refused {
            return Some((Model { has_supervisor: true, ..self.clone() }, outcome));
        }
        Some((next, outcome))
    }

    fn apply(&mut self, step: &Step, had_supervisor: bool) -> Option<Outcome> {
        let is_steady = self.is_steady();
        let running = self.running();
        // A cluster without processes and faults counts as down once its supervisor is gone.
        let outlives_supervisor = is_steady && !self.present().is_empty();
        match step {
            Step::Inject(fault, span) => {
                require(*span != Span::ShortWithoutSupervisor || outlives_supervisor)?;
                return self.inject(fault, *span);
            }
            Step::Heal(position) => {
                require(*position < self.faults.len())?;
                self.faults.remove(*position);
            }
            Step::HealAll => {
                self.faults.clear();
                self.features.has_client_fault = false;
                let paused = self.requests.values_mut().filter(|it| **it == Request::Pause);
                paused.for_each(|request| *request = Request::Run);
            }
            Step::Act(action, node) => return self.act(*action, *node),
            Step::AddMember | Step::AddLearner => self.add_member(*step == Step::AddLearner)?,
            Step::Promote(node) => {
                require(self.can_change_members() && self.serves(*node))?;
                require(self.learners.remove(node) && self.serves(*node))?;
            }
            Step::RemoveMember(node) => return self.remove_member(*node),
            Step::ReplaceMember(node) => {
                self.add_member(false)?;
                require(self.remove_member(*node)? == Outcome::Done)?;
            }
            Step::Transfer(node) => {
                require(self.setup.kind != Kind::Byzantine && is_steady)?;
                require(self.serves(*node))?;
                if self.learners.contains(node) {
                    return Some(Outcome::Refused);
                }
            }
            Step::RestartAll => {
                require(self.is_healthy())?;
                self.features.has_replaced_directories = false;
            }
            Step::Snapshot(node) => {
                require(running.contains(node) && self.setup.kind != Kind::Byzantine)?;
                require(self.setup.kind != Kind::Etcd || self.is_healthy())?;
                // etcd does not defragment a learner.
                if self.setup.kind == Kind::Etcd && !self.learners.is_empty() {
                    return Some(Outcome::Refused);
                }
            }
            Step::Down => {
                self.phase = Phase::Down;
                self.features.has_replaced_directories = false;
                self.has_supervisor = false;
                self.faults.clear();
                self.features.has_client_fault = false;
                self.requests.values_mut().for_each(|request| *request = Request::Run);
            }
            Step::Up => require(self.is_healthy())?,
            Step::KillSupervisor => {
                require(had_supervisor && outlives_supervisor)?;
                self.has_supervisor = false;
            }
            Step::Crash(node) => {
                require(had_supervisor && running.contains(node) && self.crashes < MAX_CRASHES)?;
                self.crashes += 1;
            }
            Step::InstallPrograms => self.has_supervisor = had_supervisor,
            Step::RestartDuringBuild(node) => {
                require(had_supervisor && running.contains(node))?;
                require(self.act(Action::Restart, *node)? == Outcome::Done)?;
            }
            Step::DisturbFiles(accident, nodes) if step.is_harmless() => {
                require(*accident != Accident::StraySegment || self.setup.kind != Kind::Etcd)?;
                require(nodes.is_subset(&running))?;
                self.has_supervisor = had_supervisor;
            }
            Step::DeleteNodeFiles(file, nodes) if step.is_harmless() => {
                require(*file != NodeFile::Key || self.setup.kind == Kind::Byzantine)?;
                require(*file != NodeFile::Lock || self.setup.kind != Kind::Etcd)?;
                require(nodes.is_subset(&running))?;
                self.has_supervisor = had_supervisor;
            }
            // A node exits after it has saved its data.
            Step::DeleteNodeFiles(_, nodes) | Step::DisturbFiles(_, nodes) => {
                require(had_supervisor && nodes.is_subset(&running) && self.crashes < MAX_CRASHES)?;
                self.crashes += 1;
            }
            Step::DeleteClusterFile(name) => {
                require(had_supervisor && (*name != "tls" || self.features.tls != TlsMode::Off))?;
                self.features.has_replaced_directories |= *name == "tls";
            }
            Step::DeleteCluster => *self = Model::new(self.setup),
            Step::Use(feature) => {
                require(had_supervisor)?;
                return feature.apply(self);
            }
        }
        Some(Outcome::Done)
    }

    /// Returns the answer of a protected cluster to a step that leads from `before` to this state.
    fn protection(&self, before: &Model) -> Option<Outcome> {
        if !self.setup.is_protected {
            return Some(Outcome::Done);
        }
        match (before.service(), self.service()) {
            (_, Service::Whole(_) | Service::Partial) | (Service::None, _) => Some(Outcome::Done),
            (Service::Whole(_) | Service::Partial, Service::None) => Some(Outcome::Refused),
            _ => None,
        }
    }

    fn inject(&mut self, fault: &Fault, span: Span) -> Option<Outcome> {
        require(self.faults.len() < MAX_FAULTS)?;
        let is_short = matches!(span, Span::Short | Span::ShortWithoutSupervisor);
        let is_etcd = self.setup.kind == Kind::Etcd;
        let before = self.clone();
        match fault {
            Fault::Links(LinkFault::Loss) if is_etcd => return Some(Outcome::Refused),
            Fault::Links(fault) => {
                require(fault.applies_to(&self.members()))?;
                if let LinkFault::Partition { sides, .. } = fault {
                    require(sides.iter().flatten().copied().collect::<Nodes>() == self.members())?;
                }
            }
            Fault::Nodes(fault, nodes) => {
                require(nodes.is_subset(&self.members()))?;
                if *fault == NodeFault::Corrupt {
                    // The damaged entry may exist only on the other nodes of one quorum.
                    require(is_short && nodes.len() == 1 && self.is_healthy())?;
                    require(self.voters_in(&self.members()).len() > 1)?;
                }
                for node in nodes {
                    if self.inject_into_node(*fault, *node)? == Outcome::Refused {
                        return Some(Outcome::Refused);
                    }
                }
            }
        }
        self.faults.push(fault.clone());
        let outcome = self.protection(&before);
        if is_short {
            self.faults.pop();
        }
        outcome
    }

    fn inject_into_node(&mut self, fault: NodeFault, node: Node) -> Option<Outcome> {
        let request = self.requests[&node];
        let is_absent = self.process(node) == Process::Absent;
        let has_pause = self.faults_on(node).any(pauses);
        let is_refused = match fault {
            NodeFault::Corrupt | NodeFault::FastClock if self.setup.kind == Kind::Etcd => true,
            NodeFault::Pause => {
                is_absent || request == Request::Pause || self.faults_on(node).any(slows)
            }
            NodeFault::Kill | NodeFault::Terminate | NodeFault::Corrupt => request == Request::Stop,
            NodeFault::SlowCpu { .. } => is_absent || request == Request::Pause || has_pause,
            NodeFault::Memory { .. } => is_absent,
            NodeFault::CrashLoop => {
                require(request != Request::Pause)?;
                false
            }
            NodeFault::SlowDisk | NodeFault::FastClock => false,
        };
        if is_refused {
            return Some(Outcome::Refused);
        }
        if keeps_down(fault) && !has_pause {
            // A pause by hand ends with its process.
            self.requests.insert(node, Request::Run);
        }
        Some(Outcome::Done)
    }

    fn act(&mut self, action: Action, node: Node) -> Option<Outcome> {
        require(self.requests.contains_key(&node))?;
        require(!self.faults_on(node).any(|fault| fault == NodeFault::CrashLoop))?;
        let before = self.clone();
        let process = self.process(node);
        let request = match (action, process) {
            (Action::Kill | Action::Pause | Action::Resume, Process::Absent)
            | (Action::Pause, Process::Slowed)
            | (Action::Start, Process::Paused) => return Some(Outcome::Refused),
            (Action::Stop, _) => Request::Stop,
            (Action::Pause, _) => Request::Pause,
            _ => Request::Run,
        };
        if request != Request::Pause {
            self.release(node, pauses);
        }
        if request == Request::Run {
            self.release(node, keeps_down);
        }
        // The node is away for a moment, even if it comes back.
        self.requests.insert(node, Request::Stop);
        let outcome = match action {
            Action::Start | Action::Resume => Some(Outcome::Done),
            _ => self.protection(&before),
        };
        self.requests.insert(node, request);
        outcome
    }

    /// Takes a node out of the faults that pass `test`. A fault without nodes is over.
    fn release(&mut self, node: Node, test: fn(NodeFault) -> bool) {
        self.faults.retain_mut(|fault| match fault {
            Fault::Nodes(fault, nodes) if test(*fault) => {
                nodes.remove(&node);
                !nodes.is_empty()
            }
            _ => true,
        });
    }

    fn can_change_members(&self) -> bool {
        match self.setup.kind {
            Kind::Byzantine => false,
            Kind::Etcd => self.is_healthy(),
            _ => self.is_steady() && matches!(self.service(), Service::Whole(_)),
        }
    }

    fn add_member(&mut self, is_learner: bool) -> Option<()> {
        require(self.setup.kind != Kind::Etcd || self.learners.is_empty())?;
        require(self.can_change_members() && self.requests.len() < MAX_MEMBERS)?;
        let members = self.members();
        self.last_node += 1;
        let new = self.last_node;
        self.requests.insert(new, Request::Run);
        self.learners.extend(is_learner.then_some(new));
        for fault in &mut self.faults {
            if let Fault::Links(LinkFault::Partition { sides, .. }) = fault {
                let size = |side: &&mut Nodes| side.intersection(&members).count();
                sides.iter_mut().max_by_key(size)?.insert(new);
            }
        }
        require(self.serves(new))
    }

    fn remove_member(&mut self, node: Node) -> Option<Outcome> {
        require(self.can_change_members())?;
        let Service::Whole(mut serving) = self.service() else { return None };
        serving.remove(&node);
        self.requests.remove(&node)?;
        self.learners.remove(&node);
        require(self.voters_in(&self.members()).len() >= MIN_VOTERS)?;
        if self.voters_in(&serving).len() < self.quorum() {
            return Some(Outcome::Refused);
        }
        self.release(node, |_| true);
        let members = self.members();
        self.faults.retain(|fault| !matches!(fault, Fault::Links(it) if !it.applies_to(&members)));
        Some(Outcome::Done)
    }
}
