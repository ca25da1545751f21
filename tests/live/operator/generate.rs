//! Draws a cluster and a sequence of steps from a seed.
//!
//! Each seed uses only a few families of steps (swarm testing). A short run then combines them in
//! many ways, and a bug that one family hits early cannot hide the bugs of the others.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use super::model::Model;
use super::step::{Action, Fault, Kind, LinkFault, Node, NodeFault, Nodes, Setup, Span, Step};

const NODE_FILES: &[&str] = &["log/*.seg", "log", "*.sock", "node.toml", "lock"];
const CLUSTER_FILES: &[&str] =
    &["cluster.toml", "members.toml", "supervisor.json", "supervisor.sock", "events.jsonl"];

/// Chance to keep a step after which the same nodes serve. Most steps are of that sort, but nodes
/// that take turns in the quorum test more.
const KEEP_SAME_SERVICE: f64 = 0.35;

#[derive(Clone, Copy)]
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
];

/// Returns a cluster and `count` steps whose results the model can predict.
pub fn generate(kind: Kind, seed: u64, count: usize) -> (Setup, Vec<Step>) {
    let mut rng = StdRng::seed_from_u64(seed << 2 | kind as u64);
    let nodes = match kind {
        Kind::Byzantine => 4,
        _ => *[3, 3, 5].choose(&mut rng).unwrap(),
    };
    let setup = Setup { kind, nodes, is_protected: rng.random_bool(0.2) };
    let size = rng.random_range(3..=7);
    let families: Vec<Family> = FAMILIES.sample(&mut rng, size).copied().collect();
    let mut model = Model::new(setup);
    let mut steps = Vec::new();
    while steps.len() < count {
        let mut draw = Draw { rng: &mut rng, members: model.members() };
        let step = match draw.rng.random_range(0..50) {
            0 => Step::Up,
            1..10 if !model.faults.is_empty() => draw.heal(model.faults.len()),
            _ => {
                let family = *families.choose(draw.rng).unwrap();
                draw.step(family)
            }
        };
        let Some((next, _)) = model.after(&step) else { continue };
        if next.service() != model.service() || rng.random_bool(KEEP_SAME_SERVICE) {
            model = next;
            steps.push(step);
        }
    }
    (setup, steps)
}

struct Draw<'a> {
    rng: &'a mut StdRng,
    members: Nodes,
}

impl Draw<'_> {
    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(self.rng).unwrap().clone()
    }

    fn node(&mut self) -> Node {
        *self.members.iter().choose(self.rng).unwrap()
    }

    fn nodes(&mut self) -> Nodes {
        let count = self.one_of(&[1, 1, 1, 2, self.members.len()]);
        self.members.iter().copied().sample(self.rng, count).into_iter().collect()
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
        }
    }
}
