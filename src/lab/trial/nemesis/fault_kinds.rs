//! Kinds of fault that a nemesis can inject, one per row.
//!
//! A row does not determine *when* a fault occurs; the [plan](super::plan) does. Faults target
//! roles: the supervisor looks up the leader when the fault begins. The same seed therefore targets
//! the same role in every run.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_chaos::{ClockFault, FaultSpec, LIAR, LinkSelector, Links, NodeFault, NodeSelector};
use kvraft_consensus::{Algorithm, Lie};
use kvraft_storage::DiskFaultPolicy;
use kvraft_supervisor::engine::{Engine, Unsupported};
use kvraft_types::{NodeId, Random};

/// A kind of fault.
#[derive(Debug)]
pub struct NemesisFaultKind {
    /// Name in `--faults`, and usually in `kvctl chaos`.
    pub name: &'static str,
    /// Minimum number of nodes for which the fault makes sense.
    pub least_nodes: usize,
    /// Draws a fault of this kind.
    pub draw: fn(&mut Random, &[NodeId]) -> FaultSpec,
    /// Draws another fault, which must be active before this one begins and as long as it lasts.
    pub under: Option<fn(&mut Random) -> FaultSpec>,
}

impl NemesisFaultKind {
    const fn new(
        name: &'static str,
        least_nodes: usize,
        draw: fn(&mut Random, &[NodeId]) -> FaultSpec,
    ) -> NemesisFaultKind {
        NemesisFaultKind { name, least_nodes, draw, under: None }
    }

    /// True if only a supervisor of the nodes' processes can inject it.
    pub fn needs_processes(&self) -> bool {
        let drawn = (self.draw)(&mut Random::from_seed(0), &[1, 2, 3, 4].map(NodeId));
        matches!(drawn, FaultSpec::Node { fault, .. } if !fault.is_enforced_by_node())
    }
}

/// All kinds of fault.
pub static FAULT_KINDS: &[NemesisFaultKind] = &[
    NemesisFaultKind::new("partition", 2, partition),
    NemesisFaultKind::new("isolate", 2, isolate),
    NemesisFaultKind::new("one-way", 2, one_way),
    NemesisFaultKind::new("rings", 4, |_, _| FaultSpec::Rings),
    NemesisFaultKind::new("bridge", 3, bridge),
    NemesisFaultKind::new("cut", 2, cut),
    NemesisFaultKind::new("stall", 2, stall),
    NemesisFaultKind::new("delay", 2, delay),
    NemesisFaultKind::new("loss", 2, loss),
    NemesisFaultKind::new("dup", 2, dup),
    NemesisFaultKind::new("reorder", 2, reorder),
    NemesisFaultKind::new("rate", 2, rate),
    NemesisFaultKind::new("pause", 1, pause),
    NemesisFaultKind::new("kill", 1, kill),
    NemesisFaultKind::new("terminate", 1, terminate),
    NemesisFaultKind::new("crash-loop", 1, crash_loop),
    NemesisFaultKind::new("slow-cpu", 1, slow_cpu),
    NemesisFaultKind::new("memory", 1, memory),
    NemesisFaultKind::new("clock", 1, clock),
    NemesisFaultKind::new("disk", 1, disk),
    NemesisFaultKind {
        under: Some(lose_unsynced_writes),
        ..NemesisFaultKind::new("power-cut", 1, power_cut)
    },
    // Other nodes must have the damaged entry, because a node cannot repair it alone.
    NemesisFaultKind::new("corrupt", 3, corrupt),
];

/// Returns the kind that makes a node of `algorithm` lie. It is not among [`FAULT_KINDS`], because
/// it breaks Raft.
pub fn liar(algorithm: Algorithm) -> &'static NemesisFaultKind {
    static TOLERATED: NemesisFaultKind = NemesisFaultKind::new(LIAR, 4, lying_node);
    static HARMFUL: NemesisFaultKind = NemesisFaultKind::new(LIAR, 1, lying_leader);
    if algorithm.capabilities().signatures { &TOLERATED } else { &HARMFUL }
}

/// Returns the form of `kind` that an engine can take.
pub fn for_engine(
    kind: &'static NemesisFaultKind,
    engine: &'static dyn Engine,
) -> Result<&'static NemesisFaultKind, Unsupported> {
    static SYNCS_ONLY: NemesisFaultKind = NemesisFaultKind::new("disk", 1, syncs);
    let is_limited = engine.fault_kinds().is_some();
    let kind = if is_limited && kind.name == SYNCS_ONLY.name { &SYNCS_ONLY } else { kind };
    check_one(kind, engine, &mut Random::from_seed(0)).map(|()| kind)
}

/// Draws one fault of `kind`, and checks that the engine can take it.
fn check_one(
    kind: &NemesisFaultKind,
    engine: &'static dyn Engine,
    random: &mut Random,
) -> Result<(), Unsupported> {
    kind.under.map_or(Ok(()), |under| engine.check_fault(&under(random)))?;
    engine.check_fault(&(kind.draw)(random, &[1, 2, 3, 4].map(NodeId)))
}

/// Draws the lies of the last node. It is always the same one, because a lie outlasts its fault:
/// the votes that the node has signed stay valid.
fn lying_node(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let mut lies = Lie::draw(random);
    lies.extend(random.chance(0.5).then_some(Lie::DeceiveClients));
    node_fault(NodeSelector::Node(nodes[nodes.len() - 1]), NodeFault::Liar { lies })
}

fn lying_leader(random: &mut Random, _: &[NodeId]) -> FaultSpec {
    let lie = if random.chance(0.5) { Lie::Equivocate } else { Lie::DeceiveClients };
    node_fault(NodeSelector::Leader, NodeFault::Liar { lies: [lie].into() })
}

/// Returns the row with this name.
pub fn by_name(name: &str) -> Option<&'static NemesisFaultKind> {
    FAULT_KINDS.iter().find(|kind| kind.name == name)
}

fn one_of(random: &mut Random, nodes: &[NodeId]) -> NodeSelector {
    NodeSelector::Node(nodes[random.below(nodes.len() as u64) as usize])
}

/// Selects the leader in half of the cases, because most failures involve the leader.
fn leader_or_one(random: &mut Random, nodes: &[NodeId]) -> NodeSelector {
    if random.chance(0.5) { NodeSelector::Leader } else { one_of(random, nodes) }
}

fn partition(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let group = match random.below(3) {
        0 => vec![NodeSelector::Leader],
        1 => vec![NodeSelector::Majority],
        // Up to half of the nodes, chosen at random and perhaps with the leader.
        _ => {
            let mut rest = nodes.to_vec();
            let count = 1 + random.below((nodes.len() as u64 / 2).max(1));
            let mut draw =
                || NodeSelector::Node(rest.swap_remove(random.below(rest.len() as u64) as usize));
            (0..count).map(|_| draw()).collect()
        }
    };
    FaultSpec::Partition { groups: vec![group] }
}

fn isolate(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Isolate { nodes: vec![leader_or_one(random, nodes)] }
}

fn one_way(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let (from, to) = match random.below(3) {
        0 => (NodeSelector::Leader, NodeSelector::Followers),
        1 => (NodeSelector::Followers, NodeSelector::Leader),
        _ => (one_of(random, nodes), NodeSelector::All),
    };
    FaultSpec::OneWay { from: vec![from], to: vec![to] }
}

fn bridge(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Bridge { node: leader_or_one(random, nodes) }
}

/// Draws all links, those of the leader, or those of one node.
fn links(random: &mut Random, nodes: &[NodeId]) -> Links {
    let from = match random.below(3) {
        0 => return Links::All,
        1 => NodeSelector::Leader,
        _ => one_of(random, nodes),
    };
    Links::These(vec![LinkSelector { from, to: NodeSelector::All, both: random.chance(0.5) }])
}

/// Draws the link between two nodes, in one direction or both.
fn one_link(random: &mut Random, nodes: &[NodeId]) -> Links {
    let at = random.below(nodes.len() as u64) as usize;
    let step = 1 + random.below(nodes.len() as u64 - 1) as usize;
    let from = nodes[at];
    let to = nodes[(at + step) % nodes.len()];
    let from = NodeSelector::Node(from);
    let to = NodeSelector::Node(to);
    Links::These(vec![LinkSelector { from, to, both: random.chance(0.5) }])
}

fn cut(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Link { links: one_link(random, nodes), policy: Policy::cut() }
}

fn stall(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { stall: true, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn delay(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let millis = |random: &mut Random, most| Duration::from_millis(1 + random.below(most));
    let delay = millis(random, 120);
    let jitter = millis(random, 60);
    let policy = Policy { delay, jitter: jitter.min(delay), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn share(random: &mut Random, most: u64) -> f64 {
    (1 + random.below(most)) as f64 / 100.0
}

fn loss(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { loss: share(random, 50), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn dup(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { duplicate: share(random, 100), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn reorder(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let reorder_hold = Duration::from_millis(1 + random.below(50));
    let policy = Policy { reorder: share(random, 100), reorder_hold, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn rate(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let rate = Some(2_000 + random.below(60_000));
    let policy = Policy { rate, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

fn node_fault(who: NodeSelector, fault: NodeFault) -> FaultSpec {
    FaultSpec::Node { nodes: vec![who], fault }
}

/// Usually selects one node, and now and then several.
fn one_or_several(random: &mut Random, nodes: &[NodeId], several: NodeSelector) -> NodeSelector {
    if random.chance(0.2) { several } else { leader_or_one(random, nodes) }
}

fn pause(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::Minority), NodeFault::Pause)
}

/// Sometimes kills all nodes at the same time, because acknowledged writes are on disk.
fn kill(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::All), NodeFault::Kill)
}

/// Kills all nodes or a majority at once. Data that was not on disk is lost.
fn power_cut(random: &mut Random, _: &[NodeId]) -> FaultSpec {
    let who = if random.chance(0.7) { NodeSelector::All } else { NodeSelector::Majority };
    node_fault(who, NodeFault::Kill)
}

/// Makes the disks lose unsynced data in a crash. They are slow, too, so that a node that
/// acknowledges writes before they are on disk has much to lose.
fn lose_unsynced_writes(random: &mut Random) -> FaultSpec {
    let delay_millis = random.below(50);
    let torn = random.chance(0.5);
    let forgets =
        DiskFaultPolicy { lose_unsynced: true, torn, delay_millis, ..DiskFaultPolicy::default() };
    node_fault(NodeSelector::All, NodeFault::Disk(forgets))
}

fn terminate(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(one_or_several(random, nodes, NodeSelector::Majority), NodeFault::Terminate)
}

fn crash_loop(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let every_millis = 100 + random.below(600);
    node_fault(leader_or_one(random, nodes), NodeFault::CrashLoop { every_millis })
}

fn slow_cpu(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let share = 0.04 + share(random, 50);
    node_fault(one_or_several(random, nodes, NodeSelector::All), NodeFault::SlowCpu { share })
}

/// Limits the memory. The limit may or may not be enough for the node.
fn memory(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let bytes = (1 + random.below(64)) << 20;
    node_fault(leader_or_one(random, nodes), NodeFault::Memory { bytes })
}

fn clock(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let millis = 50 + random.below(2_000);
    let fault = match random.below(5) {
        0 => ClockFault::Jump { millis: millis as i64 },
        1 => ClockFault::Jump { millis: -(millis as i64) },
        2 => ClockFault::Drift { rate: 0.25 * (1 + random.below(16)) as f64 },
        3 => ClockFault::Stop,
        _ => ClockFault::Strobe { millis, every_millis: 20 + random.below(300) },
    };
    node_fault(one_or_several(random, nodes, NodeSelector::Minority), NodeFault::Clock(fault))
}

fn disk(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let healthy = DiskFaultPolicy::default();
    let disk_policy = match random.below(7) {
        0 => DiskFaultPolicy { delay_millis: 1 + random.below(80), ..healthy },
        1 => DiskFaultPolicy { full: true, ..healthy },
        2 => DiskFaultPolicy { read_errors: share(random, 100), ..healthy },
        3 => DiskFaultPolicy { write_errors: share(random, 20), ..healthy },
        4 => DiskFaultPolicy { sync_error: true, ..healthy },
        // These faults have an effect only if the node is killed meanwhile.
        5 => DiskFaultPolicy { lose_unsynced: true, ..healthy },
        _ => DiskFaultPolicy { torn: true, ..healthy },
    };
    node_fault(one_or_several(random, nodes, NodeSelector::Minority), NodeFault::Disk(disk_policy))
}

/// Draws slow, failing or stalled syncs. A stalled sync returns when its fault ends.
fn syncs(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let healthy = DiskFaultPolicy::default();
    let disk_policy = match random.below(4) {
        0 => DiskFaultPolicy { delay_millis: 1 + random.below(300), ..healthy },
        1 => DiskFaultPolicy { sync_error: true, ..healthy },
        _ => DiskFaultPolicy { delay_millis: 60_000, ..healthy },
    };
    node_fault(leader_or_one(random, nodes), NodeFault::Disk(disk_policy))
}

fn corrupt(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    node_fault(leader_or_one(random, nodes), NodeFault::Corrupt { segment: None })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::{ClusterView, FaultId, Injection};
    use kvraft_consensus::FaultModel;
    use kvraft_supervisor::engine::Etcd;

    #[test]
    fn etcd_can_take_every_fault_of_its_kinds() {
        let mut random = Random::from_seed(1);
        for kind in FAULT_KINDS.iter().flat_map(|kind| for_engine(kind, &Etcd)) {
            (0..200).for_each(|_| check_one(kind, &Etcd, &mut random).unwrap());
        }
    }

    #[test]
    fn every_generated_fault_can_be_injected() {
        for count in 3..=7 {
            let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
            let all = nodes.iter().copied().collect::<std::collections::BTreeSet<_>>();
            let voters = all.clone();
            let view =
                ClusterView { voters, all, leader: Some(NodeId(2)), ..ClusterView::default() };
            let kinds = FAULT_KINDS
                .iter()
                .chain(FAULT_KINDS.iter().flat_map(|kind| for_engine(kind, &Etcd)));
            for kind in kinds.filter(|kind| kind.least_nodes <= nodes.len()) {
                let mut random = Random::from_seed(count);
                for _ in 0..200 {
                    let under = kind.under.map(|under| under(&mut random));
                    let spec = (kind.draw)(&mut random, &nodes);
                    for spec in under.into_iter().chain([spec]) {
                        let flap = None;
                        let duration_millis = Some(1);
                        let by = "a test".to_owned();
                        let injection =
                            Injection { wish: spec, flap, duration_millis, by, blind: false };
                        let begun =
                            injection.clone().start(FaultId(1), &view, FaultModel::Crash, 0);
                        assert!(begun.is_ok(), "{}: {injection:?}: {begun:?}", kind.name);
                    }
                }
            }
        }
    }
}
