//! Faults of links. [`link`](crate::link) enforces them.

use std::time::Duration;

use super::random::{leader_or_one, one_of, share};
use super::syntax::Body::{Clients, Fault};
use super::{
    Argument, Engines, FaultCommand, FaultDescription, FaultKind, Layer, RandomFault, Symptom,
};
use crate::fault::netem::Clause;
use crate::link::{Policy, check_possible};
use crate::{FaultSpec, LinkSelector, Links, NodeSelector};
use kvraft_text::units::{parse_duration, parse_positive_duration};
use kvraft_types::{NodeId, Random};

const LINKS: Argument = Argument(
    "[--links LINKS]",
    "Affected links: `2-3` for both directions, `1:2` for 1 to 2 only; a list such as \
     `1-2,3-4`, or two groups such as `1,2-3,4` and `eu-us` [default: all]",
);

const NETEM: Argument = Argument(
    "[NETEM...]",
    "More words in the syntax of Linux's netem, as in `delay 100ms 20ms loss 1% rate 1mbit`",
);

pub(super) static PARTITION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "partition",
        about: "Split the cluster into groups that cannot reach each other\n\n\
                Nodes that are in no group form an additional one. A single group is thus cut \
                off from the rest.",
        examples: "\
  kvctl chaos partition '1,2|3,4,5'
  kvctl chaos partition 1,2 3,4,5             the same; `|` is also the shell's pipe
  kvctl chaos partition leader --for 30s      the leader against the rest
  kvctl chaos partition '1,2,app|3,4,5'       the named client `app` reaches only 1 and 2
  kvctl chaos partition minority --flap 2s/1s
  kvctl chaos partition 1 2 3,4,5 -o json | jq .fault.id",
        arguments: &[Argument("GROUPS...", "Groups of nodes, separated by `|`, `/` or a space")],
        body: Clients(&super::clients::partition),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Partition, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("partition", 2, draw_partition)],
};

fn draw_partition(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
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

pub(super) static ISOLATE: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "isolate",
        about: "Cut nodes off from all other nodes, including each other",
        examples: "\
  kvctl chaos isolate leader
  kvctl chaos isolate 2,3 --for 10s",
        arguments: &[Argument("NODES...", "Nodes to isolate")],
        body: Fault(|it| Ok(FaultSpec::Isolate { nodes: it.nodes("NODES")? })),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Isolate, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("isolate", 2, draw_isolate)],
};

fn draw_isolate(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Isolate { nodes: vec![leader_or_one(random, nodes)] }
}

pub(super) static ONE_WAY: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "one-way",
        about: "Cut links in one direction: messages from FROM do not reach TO, but the way \
                back is open",
        examples: "\
  kvctl chaos one-way leader followers        the leader can receive but not send
  kvctl chaos one-way 3 1,2 --for 10s",
        arguments: &[
            Argument("FROM", "Nodes whose messages are lost"),
            Argument("TO", "Nodes that do not receive these messages"),
        ],
        body: Fault(|it| Ok(FaultSpec::OneWay { from: it.nodes("FROM")?, to: it.nodes("TO")? })),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::OneWay, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("one-way", 2, draw_one_way)],
};

fn draw_one_way(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let (from, to) = match random.below(3) {
        0 => (NodeSelector::Leader, NodeSelector::Followers),
        1 => (NodeSelector::Followers, NodeSelector::Leader),
        _ => (one_of(random, nodes), NodeSelector::All),
    };
    FaultSpec::OneWay { from: vec![from], to: vec![to] }
}

pub(super) static RINGS: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "rings",
        about: "Cut links so that every node sees a majority, and no two nodes the same one",
        examples: "kvctl chaos rings --for 20s",
        arguments: &[],
        body: Fault(|_| Ok(FaultSpec::Rings)),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Rings, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("rings", 4, |_, _| FaultSpec::Rings)],
};

pub(super) static BRIDGE: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "bridge",
        about: "Split the cluster into two halves that are connected through one node only",
        examples: "\
  kvctl chaos bridge 3
  kvctl chaos bridge leader --for 20s",
        arguments: &[Argument("NODE", "Node that reaches both halves")],
        body: Fault(|it| Ok(FaultSpec::Bridge { node: it.node("NODE")? })),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Bridge, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("bridge", 3, draw_bridge)],
};

fn draw_bridge(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Bridge { node: leader_or_one(random, nodes) }
}

pub(super) static CUT: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "cut",
        about: "Cut individual links",
        examples: "\
  kvctl chaos cut 1-2                         both ways: the half-dead leader, if 1 leads
  kvctl chaos cut 1:2,3-4 --for 10s",
        arguments: &[Argument(
            "LINKS",
            "Links to cut: `2-3` for both directions, `1:2` for 1 to 2 only; separated by \
                 commas",
        )],
        body: Fault(|it| it.on_links(Policy::cut())),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Cut, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("cut", 2, draw_cut)],
};

fn draw_cut(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    FaultSpec::Link { links: one_link(random, nodes), policy: Policy::cut() }
}

pub(super) static STALL: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "stall",
        about: "Hold all messages back while connections stay open; they arrive when the fault \
                ends",
        examples: "kvctl chaos stall --links leader:followers --for 2s",
        arguments: &[LINKS],
        body: Fault(|it| it.on_links(Policy { stall: true, ..Default::default() })),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Stall, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("stall", 2, draw_stall)],
};

fn draw_stall(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { stall: true, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

pub(super) static DELAY: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "delay",
        about: "Delay messages",
        examples: "\
  kvctl chaos delay 100ms
  kvctl chaos delay 100ms 20ms                with a jitter of 20 ms, as netem takes it
  kvctl chaos delay 40ms --jitter 10ms --distribution long-tail --links leader-followers",
        arguments: &[
            Argument("TIME", "Delay of each message, in one direction"),
            NETEM,
            Argument(
                "[--jitter TIME=0s]",
                "Variation of the delay. Messages keep their order, so on a busy link each also \
                 waits for slower ones before it",
            ),
            Argument(
                "[--distribution SHAPE=uniform]",
                "Shape of the variation: `uniform` within delay ± jitter; `normal`; or \
                 `long-tail`, which is never below the delay and sometimes far above it",
            ),
            LINKS,
        ],
        body: Fault(|it| {
            let jitter = it.get("--jitter", parse_duration)?;
            let distribution = it.get("--distribution", str::parse)?;
            let options = Policy { jitter, distribution, ..Default::default() };
            let policy = it.netem(Clause::Delay, "TIME", options)?;
            check_possible(&policy).map_err(|why| it.texts["--jitter"].error(why.to_string()))?;
            it.on_links(policy)
        }),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Delay, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("delay", 2, draw_delay)],
};

fn draw_delay(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let millis = |random: &mut Random, most| Duration::from_millis(1 + random.below(most));
    let delay = millis(random, 120);
    let jitter = millis(random, 60);
    let policy = Policy { delay, jitter: jitter.min(delay), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

pub(super) static LOSS: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "loss",
        about: "Drop a share of all messages",
        examples: "\
  kvctl chaos loss 5%
  kvctl chaos loss 20% --burst 10 --links 2-3    the same share, ten in a row on average",
        arguments: &[
            Argument("SHARE", "Share of messages to drop, such as `5%`"),
            NETEM,
            Argument(
                "[--burst MESSAGES=1]",
                "Average number of messages lost in a row; with 1, each loss is independent",
            ),
            LINKS,
        ],
        body: Fault(|it| {
            let options = Policy { loss_burst: it.number("--burst")?, ..Default::default() };
            let policy = it.netem(Clause::Loss, "SHARE", options)?;
            check_possible(&policy).map_err(|why| it.texts["--burst"].error(why.to_string()))?;
            it.on_links(policy)
        }),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Loss, Engines::OnlyKvraft)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("loss", 2, draw_loss)],
};

fn draw_loss(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { loss: share(random, 50), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

pub(super) static DUP: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "dup",
        about: "Deliver a share of all messages twice",
        examples: "\
  kvctl chaos dup 10%
  kvctl chaos duplicate 10%                   the same, by netem's name",
        arguments: &[
            Argument("SHARE", "Share of messages to duplicate, such as `5%`"),
            NETEM,
            LINKS,
        ],
        body: Fault(|it| {
            let policy = it.netem(Clause::Duplicate, "SHARE", Policy::default())?;
            it.on_links(policy)
        }),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Dup, Engines::OnlyKvraft)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("dup", 2, draw_dup)],
};

fn draw_dup(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let policy = Policy { duplicate: share(random, 100), ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

pub(super) static REORDER: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "reorder",
        about: "Hold a share of all messages back, so that later ones overtake them",
        examples: "kvctl chaos reorder 10% --hold 20ms",
        arguments: &[
            Argument("SHARE", "Share of messages to hold back, such as `5%`"),
            NETEM,
            Argument("[--hold TIME=10ms]", "Time for which a message is held back"),
            LINKS,
        ],
        body: Fault(|it| {
            let reorder_hold = it.get("--hold", parse_positive_duration)?;
            let options = Policy { reorder_hold, ..Default::default() };
            let policy = it.netem(Clause::Reorder, "SHARE", options)?;
            it.on_links(policy)
        }),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Reorder, Engines::OnlyKvraft)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("reorder", 2, draw_reorder)],
};

fn draw_reorder(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let reorder_hold = Duration::from_millis(1 + random.below(50));
    let policy = Policy { reorder: share(random, 100), reorder_hold, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
}

pub(super) static RATE: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "rate",
        about: "Limit the bandwidth of links",
        examples: "\
  kvctl chaos rate 64KiB --links leader:2
  kvctl chaos rate 1mbit",
        arguments: &[
            Argument("SIZE", "Bytes per second on each link: `64KiB`, `1MB`; or bits: `1mbit`"),
            NETEM,
            LINKS,
        ],
        body: Fault(|it| {
            let policy = it.netem(Clause::Rate, "SIZE", Policy::default())?;
            it.on_links(policy)
        }),
    },
    layer: Layer::Links,
    kinds: &[(FaultKind::Rate, Engines::All)],
    clients_may_see: Symptom::Outage,
    random: &[RandomFault::new("rate", 2, draw_rate)],
};

fn draw_rate(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
    let rate = Some(2_000 + random.below(60_000));
    let policy = Policy { rate, ..Policy::default() };
    FaultSpec::Link { links: links(random, nodes), policy }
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

/// Returns the kinds of the faults in a policy.
pub(super) fn kinds(policy: &Policy) -> Vec<FaultKind> {
    super::enabled(&[
        (FaultKind::Cut, policy.cut),
        (FaultKind::Stall, policy.stall),
        (FaultKind::Loss, policy.loss > 0.0),
        (FaultKind::Dup, policy.duplicate > 0.0),
        (FaultKind::Rate, policy.rate.is_some()),
        (FaultKind::Delay, !policy.delay.is_zero() || !policy.jitter.is_zero()),
        (FaultKind::Reorder, policy.reorder > 0.0),
    ])
}
