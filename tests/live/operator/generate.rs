//! Draws a cluster and a sequence of steps from a seed.
//!
//! Each seed uses only a few families of steps (swarm testing). A short run then combines them in
//! many ways, and a bug that one family hits early cannot hide the bugs of the others.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use super::features::{ClientFault, Feature, TlsMode};
use super::model::Model;
use super::network::Service;
use super::step::{
    Accident, Action, Fault, LinkFault, Node, NodeFault, NodeFile, Nodes, Setup, Span, Step,
    Transport,
};
use crate::support::Kind;

const NODE_FILES: &[NodeFile] = &[
    NodeFile::Directory,
    NodeFile::Log,
    NodeFile::Segments,
    NodeFile::Sockets,
    NodeFile::Settings,
];
const SMALL_FILES: &[NodeFile] = &[NodeFile::Lock, NodeFile::TextLog, NodeFile::Key];
const ACCIDENTS: &[Accident] = &[
    Accident::Touch,
    Accident::CopySettings,
    Accident::CopySegments,
    Accident::StrayFile,
    Accident::StraySegment,
];
const CLUSTER_FILES: &[&str] =
    &["cluster.toml", "members.toml", "supervisor.json", "supervisor.sock", "events.jsonl"];

/// Chance that the operator looks for steps that hand the service to other nodes.
const HANDOVER_CHANCE: f64 = 0.3;

/// Number of random pairs of steps among which it looks.
const HANDOVER_ATTEMPTS: usize = 500;

#[derive(Clone, Copy, PartialEq)]
enum Family {
    Cuts,
    PartialCuts,
    Noise,
    Pauses,
    Kills,
    Limits,
    Actions,
    Members,
    Maintenance,
    DownAndUp,
    Crashes,
    Programs,
    Files,
    Accidents,
    Learners,
    Tls,
    Users,
    NamedClient,
    Forks,
    Inspections,
}

const FAMILIES: &[Family] = &[
    Family::Cuts,
    Family::PartialCuts,
    Family::Noise,
    Family::Pauses,
    Family::Kills,
    Family::Limits,
    Family::Actions,
    Family::Members,
    Family::Maintenance,
    Family::DownAndUp,
    Family::Crashes,
    Family::Programs,
    Family::Files,
    Family::Accidents,
    Family::Learners,
    Family::Tls,
    Family::Users,
    Family::NamedClient,
    Family::Forks,
    Family::Inspections,
];

/// Returns a cluster and about `count` steps whose results the model can predict.
pub fn generate(kind: Kind, transport: Transport, seed: u64, count: usize) -> (Setup, Vec<Step>) {
    let mut rng = StdRng::seed_from_u64(seed << 4 | (kind as u64) << 1 | transport as u64);
    let nodes = cluster_size(kind, &mut rng);
    let size = rng.random_range(4..=9);
    let families: Vec<Family> = FAMILIES.sample(&mut rng, size).copied().collect();
    let logs_in = families.contains(&Family::Users);
    let setup = Setup { kind, transport, nodes, is_protected: rng.random_bool(0.2), logs_in };
    let mut model = Model::new(setup);
    let mut draw = Draw { rng, families, members: Nodes::new() };
    let mut steps = Vec::new();
    while steps.len() < count {
        let handover = draw.rng.random_bool(HANDOVER_CHANCE).then(|| draw.handover(&model));
        let (drawn, next) = handover.flatten().unwrap_or_else(|| draw.steps(&model, 1));
        steps.extend(drawn);
        model = next;
    }
    (setup, steps)
}

/// Returns a cluster, and steps that disturb it without touching its files, settings or users.
pub fn disturbances(
    kind: Kind,
    transport: Transport,
    seed: u64,
    count: usize,
) -> (Setup, Vec<Step>) {
    use Family::*;
    let mut rng = StdRng::seed_from_u64(seed << 1 | transport as u64);
    let nodes = cluster_size(kind, &mut rng);
    let all = [
        Cuts,
        PartialCuts,
        Noise,
        Pauses,
        Kills,
        Limits,
        Actions,
        Members,
        Maintenance,
        Crashes,
        Learners,
    ];
    let families = all.sample(&mut rng, 4).copied().collect();
    let setup = Setup { kind, transport, nodes, is_protected: false, logs_in: false };
    let (started, _) = Model::new(setup).after(&Step::Up).unwrap();
    let (mut steps, _) = Draw { rng, families, members: Nodes::new() }.steps(&started, count);
    steps.retain(|step| *step != Step::Up);
    (setup, steps)
}

fn cluster_size(kind: Kind, rng: &mut StdRng) -> u64 {
    match kind {
        Kind::Byzantine => 4,
        _ => *[3, 3, 5].choose(rng).unwrap(),
    }
}

struct Draw {
    rng: StdRng,
    families: Vec<Family>,
    members: Nodes,
}

impl Draw {
    /// Returns steps whose results can be predicted, and the model after them.
    fn steps(&mut self, model: &Model, count: usize) -> (Vec<Step>, Model) {
        let mut model = model.clone();
        let mut steps = Vec::new();
        for _ in 0..count {
            let (step, next) = self.predictable_step(&model);
            steps.push(step);
            model = next;
        }
        (steps, model)
    }

    fn predictable_step(&mut self, model: &Model) -> (Step, Model) {
        self.members = model.members();
        let is_one_out = matches!(model.service(), Service::Whole(it) if it != self.members);
        loop {
            let step = match self.rng.random_range(0..50) {
                _ if model.features.has_fork => Step::Use(Feature::RemoveFork),
                0 => Step::Up,
                1..6 if model.features.has_client_fault => Step::HealAll,
                1..10 if !model.faults.is_empty() => self.heal(model.faults.len()),
                // These changes are the ones that a node can miss.
                10..30 if is_one_out => {
                    let family = self.one_of(&[Family::Members, Family::Maintenance]);
                    self.step(family)
                }
                _ => {
                    let family = *self.families.choose(&mut self.rng).unwrap();
                    self.step(family)
                }
            };
            if let Some((next, _)) = model.after(&step) {
                return (step, next);
            }
        }
    }

    /// Looks for two steps after which a serving node is out, and one that was out serves instead.
    /// The cluster then depends on a node that has missed something. Blind draws rarely get there.
    fn handover(&mut self, model: &Model) -> Option<(Vec<Step>, Model)> {
        let Service::Whole(before) = model.service() else { return None };
        let is_handover = |(steps, next): &(Vec<Step>, Model)| {
            let between = model.after(&steps[0]).map(|(between, _)| between.service());
            let has_caught_up =
                matches!(between, Some(Service::Whole(it)) if !it.is_subset(&before));
            let is_new = |after: &Nodes| !after.is_subset(&before) && !before.is_subset(after);
            !has_caught_up && matches!(next.service(), Service::Whole(after) if is_new(&after))
        };
        let attempts = if model.is_healthy() { 0 } else { HANDOVER_ATTEMPTS };
        (0..attempts).map(|_| self.steps(model, 2)).find(is_handover)
    }

    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.rng).unwrap().clone()
    }

    fn node(&mut self) -> Node {
        *self.members.iter().choose(&mut self.rng).unwrap()
    }

    fn nodes(&mut self) -> Nodes {
        let count = self.one_of(&[1, 1, 1, 2, self.members.len()]);
        self.members.iter().copied().sample(&mut self.rng, count).into_iter().collect()
    }

    fn heal(&mut self, faults: usize) -> Step {
        let position = self.rng.random_range(0..faults);
        self.one_of(&[Step::HealAll, Step::Heal(position), Step::Heal(position)])
    }

    fn partition(&mut self) -> LinkFault {
        let mut sides = vec![Nodes::new(); self.one_of(&[2, 2, 2, 3])];
        for node in &self.members {
            let side = self.rng.random_range(0..sides.len());
            sides[side].insert(*node);
        }
        sides.retain(|side| !side.is_empty());
        LinkFault::Partition { sides, names_last: self.rng.random() }
    }

    fn inject(&mut self, fault: Fault) -> Step {
        use Span::{Long, Short, ShortWithoutSupervisor, UntilHealed};
        let spans = [UntilHealed, UntilHealed, UntilHealed, Long, Short, ShortWithoutSupervisor];
        Step::Inject(fault, self.one_of(&spans))
    }

    fn on_links(&mut self, faults: &[LinkFault]) -> Step {
        let fault = Fault::Links(self.one_of(faults));
        self.inject(fault)
    }

    fn on_nodes(&mut self, faults: &[NodeFault]) -> Step {
        let fault = Fault::Nodes(self.one_of(faults), self.nodes());
        self.inject(fault)
    }

    fn feature(&mut self, features: &[Feature]) -> Step {
        Step::Use(self.one_of(features))
    }

    fn step(&mut self, family: Family) -> Step {
        let node = self.node();
        match family {
            Family::Cuts => {
                let partition = self.partition();
                self.on_links(&[partition, LinkFault::Isolate(node)])
            }
            Family::PartialCuts => {
                let other = self.node();
                self.on_links(&[
                    LinkFault::OneWay { from: node, to: other },
                    LinkFault::Cut(node, other),
                    LinkFault::Bridge(node),
                    LinkFault::Rings,
                ])
            }
            Family::Noise if self.rng.random() => {
                self.on_links(&[LinkFault::Delay, LinkFault::Loss])
            }
            Family::Noise => self.on_nodes(&[NodeFault::SlowDisk, NodeFault::FastClock]),
            Family::Pauses => self.on_nodes(&[NodeFault::Pause]),
            Family::Kills => {
                use NodeFault::{Corrupt, CrashLoop, Kill, Terminate};
                self.on_nodes(&[Kill, Kill, Terminate, Corrupt, CrashLoop])
            }
            Family::Limits => {
                let percent = self.one_of(&[50, 70]);
                let gibibytes = self.one_of(&[16, 32]);
                self.on_nodes(&[NodeFault::SlowCpu { percent }, NodeFault::Memory { gibibytes }])
            }
            Family::Actions => {
                use Action::{Kill, Pause, Restart, Resume, Start, Stop};
                Step::Act(self.one_of(&[Start, Stop, Stop, Restart, Kill, Pause, Resume]), node)
            }
            Family::Members => {
                self.one_of(&[Step::AddMember, Step::RemoveMember(node), Step::ReplaceMember(node)])
            }
            Family::Maintenance => {
                self.one_of(&[Step::Transfer(node), Step::Snapshot(node), Step::RestartAll])
            }
            Family::DownAndUp => self.one_of(&[Step::Down, Step::Up]),
            Family::Crashes => self.one_of(&[Step::KillSupervisor, Step::Crash(node)]),
            Family::Programs => {
                self.one_of(&[Step::InstallPrograms, Step::RestartDuringBuild(node)])
            }
            Family::Files => match self.rng.random_range(0..10) {
                0 => Step::DeleteCluster,
                1..4 => Step::DeleteClusterFile(self.one_of(CLUSTER_FILES)),
                _ => Step::DeleteNodeFiles(self.one_of(NODE_FILES), self.nodes()),
            },
            Family::Accidents if self.rng.random_bool(0.3) => {
                Step::DeleteNodeFiles(self.one_of(SMALL_FILES), self.nodes())
            }
            Family::Accidents => Step::DisturbFiles(self.one_of(ACCIDENTS), self.nodes()),
            Family::Learners => {
                let newest = *self.members.last().unwrap();
                self.one_of(&[Step::AddLearner, Step::Promote(newest), Step::RemoveMember(node)])
            }
            Family::Tls if self.rng.random_bool(0.1) => Step::DeleteClusterFile("tls"),
            Family::Tls => {
                use TlsMode::{Allow, Off, Prefer, Require};
                let mode = self.one_of(&[Off, Allow, Prefer, Require]);
                self.feature(&[
                    Feature::SwitchTls(mode),
                    Feature::IssueCertificate,
                    Feature::RevokeCertificate,
                    Feature::RotateCertificates,
                    Feature::ReplaceAuthority,
                ])
            }
            Family::Users if self.rng.random_bool(0.4) => Step::Use(Feature::AddUsers),
            Family::Users => {
                use Feature::{DisableAuth, EnableAuth, GrantRole, RevokeRole};
                self.feature(&[EnableAuth, DisableAuth, GrantRole, RevokeRole])
            }
            Family::NamedClient => {
                use ClientFault::{Cut, Refuse, Reset};
                let fault = self.one_of(&[Cut, Refuse, Reset]);
                self.feature(&[Feature::NameClient, Feature::DisturbClient(fault)])
            }
            Family::Forks => Step::Use(Feature::Fork),
            Family::Inspections => {
                self.feature(&[Feature::Verify, Feature::Doctor, Feature::DoctorAtEndpoints])
            }
        }
    }
}
