//! Parser for the action of a step: a fault in the syntax of `kvctl chaos`, or an operator's
//! request in that of `kvctl`.

use super::command_line::{CommandLine, SelectorParser};
use super::diagnostic::Diagnostic;
use super::node_fault_parser;
use super::spanned::SpannedText;
use kvraft_engine::chaos::{FaultSpec, Links, NodeSelector};
use kvraft_engine::link::{Distribution, Policy};
use kvraft_text::units::{parse_duration, parse_fraction, parse_positive_duration, parse_rate};

/// Action of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepAction {
    /// Does nothing. The step only marks a moment from which something is expected.
    Nothing,
    /// Injects a fault.
    Fault(FaultSpec),
    /// Ends all faults.
    Heal,
    Order(AdminStep),
}

/// Operator's request.
#[derive(Clone, Debug, PartialEq)]
pub enum AdminStep {
    /// Kills nodes (SIGKILL). The supervisor starts them again.
    Kill {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully, and starts them again.
    Restart {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully. They stay down until they are started.
    Stop {
        nodes: Vec<NodeSelector>,
    },
    Start {
        nodes: Vec<NodeSelector>,
    },
    /// Transfers leadership to this node, or to the most advanced one.
    Transfer {
        to: Option<NodeSelector>,
    },
    /// Adds a node. It becomes a voter once it has caught up, unless it is to stay a learner.
    Add {
        learner: bool,
    },
    Promote {
        node: NodeSelector,
    },
    Remove {
        node: NodeSelector,
    },
    /// Takes a snapshot on every node.
    Snapshot,
}

/// First words of the actions that are not node faults.
const VERBS: &[&str] = &[
    "partition",
    "isolate",
    "one-way",
    "rings",
    "bridge",
    "cut",
    "stall",
    "delay",
    "loss",
    "dup",
    "reorder",
    "rate",
    "heal",
    "node",
    "leader",
    "member",
    "snapshot",
];

/// Parses the action of a step.
pub fn parse(text: SpannedText<'_>, reader: &mut SelectorParser) -> Result<StepAction, Diagnostic> {
    let mut line = CommandLine::new(text);
    let verb = line.expect("the step's action")?;
    let order = |order| Ok(StepAction::Order(order));
    match verb.text {
        "heal" => line.finish().map(|()| StepAction::Heal),
        "node" => order(node(line, reader)?),
        "leader" => order(leader(line, reader)?),
        "member" => order(member(line, reader)?),
        "snapshot" => order(snapshot(line)?),
        text if node_fault_parser::VERBS.contains(&text) => {
            node_fault_parser::parse(verb, line, reader).map(StepAction::Fault)
        }
        _ => fault(verb, line, reader).map(StepAction::Fault),
    }
}

fn fault(
    verb: SpannedText<'_>,
    mut line: CommandLine<'_>,
    reader: &mut SelectorParser,
) -> Result<FaultSpec, Diagnostic> {
    let healthy = Policy::default();
    let spec = match verb.text {
        "partition" => {
            FaultSpec::Partition { groups: reader.groups(line.rest("a group of nodes")?)? }
        }
        "isolate" => FaultSpec::Isolate { nodes: reader.nodes(line.rest("a node")?)? },
        "one-way" => {
            let from = reader.nodes(line.expect("the sender")?)?;
            let to = match line.expect("the receiver")? {
                SpannedText { text: "to", .. } => line.expect("the receiver")?,
                word => word,
            };
            FaultSpec::OneWay { from, to: reader.nodes(to)? }
        }
        "rings" => FaultSpec::Rings,
        "bridge" => FaultSpec::Bridge { node: reader.selector(line.expect("the bridge node")?)? },
        "cut" => {
            let links = reader.links(line.rest("a link, as in `1-2` or `1:2`,")?)?;
            FaultSpec::Link { links, policy: Policy::cut() }
        }
        "stall" | "delay" | "loss" | "dup" | "reorder" | "rate" => {
            return link_fault(verb, line, reader, healthy);
        }
        unknown => {
            let error = verb.error(format!("`{unknown}` is not a valid action"));
            let all = || VERBS.iter().chain(node_fault_parser::VERBS).copied();
            let guess = error.near(unknown, all());
            let list = format!("expected one of {}", all().collect::<Vec<_>>().join(", "));
            return Err(Diagnostic { help: guess.help.clone().or(Some(list)), ..guess });
        }
    };
    line.finish()?;
    Ok(spec)
}

/// Parses a fault that disturbs links without cutting them.
fn link_fault(
    verb: SpannedText<'_>,
    mut line: CommandLine<'_>,
    reader: &mut SelectorParser,
    mut policy: Policy,
) -> Result<FaultSpec, Diagnostic> {
    match verb.text {
        "stall" => policy.stall = true,
        "delay" => {
            policy.delay = line.expect("the delay")?.parse(parse_duration)?;
            if let Some(word) = line.option("--jitter")? {
                policy.jitter = word.parse(parse_duration)?;
            }
            if let Some(word) = line.option("--distribution")? {
                policy.distribution = word.parse(str::parse::<Distribution>)?;
            }
        }
        "loss" => {
            policy.loss = line.expect("a share, as in `5%`,")?.parse(parse_fraction)?;
            if let Some(word) = line.option("--burst")? {
                policy.loss_burst = word.parse(parse_number)?;
            }
        }
        "dup" => policy.duplicate = line.expect("a share, as in `5%`,")?.parse(parse_fraction)?,
        "reorder" => {
            policy.reorder = line.expect("a share, as in `5%`,")?.parse(parse_fraction)?;
            policy.reorder_hold = match line.option("--hold")? {
                Some(word) => word.parse(parse_positive_duration)?,
                None => std::time::Duration::from_millis(10),
            };
        }
        _ => {
            let rate =
                line.expect("a rate in bytes per second, as in `64KiB`,")?.parse(parse_rate)?;
            policy.rate = Some(rate as u64);
        }
    }
    let links = match line.option("--links")? {
        Some(word) => reader.links(word)?,
        None => Links::All,
    };
    line.finish()?;
    Ok(FaultSpec::Link { links, policy })
}

fn parse_number(text: &str) -> Result<f64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a number"))
}

fn node(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    if let Some(verb) = line.words.first().filter(|verb| verb.text == "pause") {
        return Err(verb.error("a pause here would have no end").help("write `pause NODES`"));
    }
    let verb = line.subcommand("node", &["kill", "restart", "stop", "start"])?;
    let nodes = reader.nodes(line.rest("a node")?)?;
    line.finish()?;
    Ok(match verb.text {
        "kill" => AdminStep::Kill { nodes },
        "restart" => AdminStep::Restart { nodes },
        "stop" => AdminStep::Stop { nodes },
        _ => AdminStep::Start { nodes },
    })
}

fn leader(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    line.subcommand("leader", &["transfer"])?;
    let to = match line.next() {
        Some(word) => Some(reader.selector(word)?),
        None => None,
    };
    line.finish()?;
    Ok(AdminStep::Transfer { to })
}

fn member(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    let verb = line.subcommand("member", &["add", "promote", "remove"])?;
    let order = match verb.text {
        "add" => {
            let learner = line.flag("--learner");
            line.finish()?;
            return Ok(AdminStep::Add { learner });
        }
        "promote" => AdminStep::Promote { node: reader.selector(line.expect("a node")?)? },
        _ => AdminStep::Remove { node: reader.selector(line.expect("a node")?)? },
    };
    line.finish()?;
    Ok(order)
}

fn snapshot(mut line: CommandLine<'_>) -> Result<AdminStep, Diagnostic> {
    line.subcommand("snapshot", &["now"])?;
    line.finish()?;
    Ok(AdminStep::Snapshot)
}
