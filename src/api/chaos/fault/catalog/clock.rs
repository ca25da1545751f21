//! A wrong clock. [`SkewedClock`](crate::SkewedClock) enforces it.

use super::random::{node_fault, one_or_several};
use super::syntax::Body::{Fault, Group};
use super::syntax::NODES;
use super::{
    Argument, Effects, Engines, FaultCommand, FaultDescription, FaultKind, Layer, NodeBehaviour,
    NodeFault, RandomFault, Symptom,
};
use crate::{ClockFault, FaultSpec, InvalidFault, NodeSelector};
use kvraft_text::units::parse_jump;
use kvraft_types::{NodeId, Random};

pub(super) static DESCRIPTION: FaultDescription = FaultDescription {
    command: FaultCommand {
        name: "clock",
        about: "Disturb the clocks of nodes\n\n\
                A node times elections, heartbeats and leases with a monotonic clock. This \
                clock can run fast or slow, jump ahead and pause, but not go back. If it is \
                set back, it pauses for that time instead.",
        examples: "\
  kvctl chaos clock jump leader 2s            once; -2s sets it back
  kvctl chaos clock drift 2 1.5 --for 30s     50% faster
  kvctl chaos clock stop leader --for 2s
  kvctl chaos clock strobe 3 200ms --every 100ms",
        arguments: &[],
        body: Group(CLOCK),
    },
    layer: Layer::Node { label: "wrong clock" },
    kinds: &[(FaultKind::Clock, Engines::OnlyKvraft)],
    clients_may_see: Symptom::ShortLeases,
    random: &[RandomFault::new("clock", 1, draw)],
};

const CLOCK: &[FaultCommand] = &[
    FaultCommand {
        name: "jump",
        about: "Make clocks jump ahead, or set them back, once",
        examples: "\
  kvctl chaos clock jump leader 2s
  kvctl chaos clock jump 2,3 -500ms",
        arguments: &[NODES, Argument("TIME", "Size of the jump: `2s`; `-2s` sets the clocks back")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::Clock(ClockFault::Jump { millis: it.get("TIME", parse_jump)? }))
        }),
    },
    FaultCommand {
        name: "drift",
        about: "Make clocks run fast or slow",
        examples: "kvctl chaos clock drift leader 0.5 --for 10s",
        arguments: &[NODES, Argument("RATE", "Speed as a multiple of real time")],
        body: Fault(|it| {
            it.on_nodes(NodeFault::Clock(ClockFault::Drift { rate: it.number("RATE")? }))
        }),
    },
    FaultCommand {
        name: "stop",
        about: "Stop clocks",
        examples: "kvctl chaos clock stop 2 --for 5s",
        arguments: &[NODES],
        body: Fault(|it| it.on_nodes(NodeFault::Clock(ClockFault::Stop))),
    },
    FaultCommand {
        name: "strobe",
        about: "Make clocks jump ahead and back again, repeatedly",
        examples: "kvctl chaos clock strobe all 200ms --every 50ms --for 10s",
        arguments: &[
            NODES,
            Argument("TIME", "Size of the jumps"),
            Argument("[--every TIME=100ms]", "Interval between jumps"),
        ],
        body: Fault(|it| {
            let millis = it.millis("TIME")?;
            let every_millis = it.millis("--every")?;
            it.on_nodes(NodeFault::Clock(ClockFault::Strobe { millis, every_millis }))
        }),
    },
];

impl NodeBehaviour for ClockFault {
    fn description(&self) -> &'static FaultDescription {
        &DESCRIPTION
    }

    fn effects(&self) -> Effects {
        Effects { clock: Some(*self), ..Effects::default() }
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        vec![match self {
            ClockFault::Jump { millis } => format!("clock jump {nodes} {millis}ms"),
            ClockFault::Drift { rate } => format!("clock drift {nodes} {rate}"),
            ClockFault::Stop => format!("clock stop {nodes}"),
            ClockFault::Strobe { millis, every_millis } => {
                format!("clock strobe {nodes} {millis}ms --every {every_millis}ms")
            }
        }]
    }

    fn details(&self) -> String {
        self.to_string()
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        ClockFault::validate(*self).map_err(InvalidFault::argument)
    }
}

fn draw(random: &mut Random, nodes: &[NodeId]) -> FaultSpec {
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
