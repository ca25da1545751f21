//! Parser for the action of a step: a fault in the syntax of `kvctl chaos`, or an operator's
//! request in that of `kvctl`.

use super::ailment;
use super::line::{Line, Reader};
use super::mistake::Mistake;
use super::words::Word;
use crate::chaos::{Links, Who, Wish};
use crate::link::{Distribution, Policy};
use crate::units::{parse_duration, parse_positive_duration, parse_rate, parse_share};

/// Action of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum Deed {
    /// Does nothing. The step only marks a moment from which something is expected.
    Nothing,
    /// Injects a fault.
    Fault(Wish),
    /// Ends all faults.
    Heal,
    Order(Order),
}

/// Operator's request.
#[derive(Clone, Debug, PartialEq)]
pub enum Order {
    /// Kills nodes (SIGKILL). The supervisor starts them again.
    Kill {
        nodes: Vec<Who>,
    },
    /// Stops nodes gracefully, and starts them again.
    Restart {
        nodes: Vec<Who>,
    },
    /// Stops nodes gracefully. They stay down until they are started.
    Stop {
        nodes: Vec<Who>,
    },
    Start {
        nodes: Vec<Who>,
    },
    /// Transfers leadership to this node, or to the most advanced one.
    Transfer {
        to: Option<Who>,
    },
    /// Adds a node. It becomes a voter once it has caught up, unless it is to stay a learner.
    Add {
        learner: bool,
    },
    Promote {
        node: Who,
    },
    Remove {
        node: Who,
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
pub fn parse(text: Word<'_>, reader: &mut Reader) -> Result<Deed, Mistake> {
    let mut line = Line::new(text);
    let verb = line.expect("the step's action")?;
    let order = |order| Ok(Deed::Order(order));
    match verb.text {
        "heal" => line.finish().map(|()| Deed::Heal),
        "node" => order(node(line, reader)?),
        "leader" => order(leader(line, reader)?),
        "member" => order(member(line, reader)?),
        "snapshot" => order(snapshot(line)?),
        text if ailment::VERBS.contains(&text) => {
            ailment::parse(verb, line, reader).map(Deed::Fault)
        }
        _ => fault(verb, line, reader).map(Deed::Fault),
    }
}

fn fault(verb: Word<'_>, mut line: Line<'_>, reader: &mut Reader) -> Result<Wish, Mistake> {
    let healthy = Policy::default();
    let wish = match verb.text {
        "partition" => Wish::Partition { groups: reader.groups(line.rest("a group of nodes")?)? },
        "isolate" => Wish::Isolate { nodes: reader.nodes(line.rest("a node")?)? },
        "one-way" => {
            let from = reader.nodes(line.expect("the sender")?)?;
            let to = match line.expect("the receiver")? {
                Word { text: "to", .. } => line.expect("the receiver")?,
                word => word,
            };
            Wish::OneWay { from, to: reader.nodes(to)? }
        }
        "rings" => Wish::Rings,
        "bridge" => Wish::Bridge { node: reader.who(line.expect("the bridge node")?)? },
        "cut" => {
            let links = reader.links(line.rest("a link, as in `1-2` or `1:2`,")?)?;
            Wish::Link { links, policy: Policy::cut() }
        }
        "stall" | "delay" | "loss" | "dup" | "reorder" | "rate" => {
            return on_links(verb, line, reader, healthy);
        }
        unknown => {
            let mistake = verb.wrong(format!("`{unknown}` is not a valid action"));
            let all = || VERBS.iter().chain(ailment::VERBS).copied();
            let guess = mistake.near(unknown, all());
            let list = format!("expected one of {}", all().collect::<Vec<_>>().join(", "));
            return Err(Mistake { help: guess.help.clone().or(Some(list)), ..guess });
        }
    };
    line.finish()?;
    Ok(wish)
}

/// Parses a fault that disturbs links without cutting them.
fn on_links(
    verb: Word<'_>,
    mut line: Line<'_>,
    reader: &mut Reader,
    mut policy: Policy,
) -> Result<Wish, Mistake> {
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
            policy.loss = line.expect("a share, as in `5%`,")?.parse(parse_share)?;
            if let Some(word) = line.option("--burst")? {
                policy.loss_burst = word.parse(parse_number)?;
            }
        }
        "dup" => policy.duplicate = line.expect("a share, as in `5%`,")?.parse(parse_share)?,
        "reorder" => {
            policy.reorder = line.expect("a share, as in `5%`,")?.parse(parse_share)?;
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
    Ok(Wish::Link { links, policy })
}

fn parse_number(text: &str) -> Result<f64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a number"))
}

fn node(mut line: Line<'_>, reader: &mut Reader) -> Result<Order, Mistake> {
    if let Some(verb) = line.words.first().filter(|verb| verb.text == "pause") {
        return Err(verb.wrong("a pause here would have no end").help("write `pause NODES`"));
    }
    let verb = line.second("node", &["kill", "restart", "stop", "start"])?;
    let nodes = reader.nodes(line.rest("a node")?)?;
    line.finish()?;
    Ok(match verb.text {
        "kill" => Order::Kill { nodes },
        "restart" => Order::Restart { nodes },
        "stop" => Order::Stop { nodes },
        _ => Order::Start { nodes },
    })
}

fn leader(mut line: Line<'_>, reader: &mut Reader) -> Result<Order, Mistake> {
    line.second("leader", &["transfer"])?;
    let to = match line.next() {
        Some(word) => Some(reader.who(word)?),
        None => None,
    };
    line.finish()?;
    Ok(Order::Transfer { to })
}

fn member(mut line: Line<'_>, reader: &mut Reader) -> Result<Order, Mistake> {
    let verb = line.second("member", &["add", "promote", "remove"])?;
    let order = match verb.text {
        "add" => {
            let learner = line.flag("--learner");
            line.finish()?;
            return Ok(Order::Add { learner });
        }
        "promote" => Order::Promote { node: reader.who(line.expect("a node")?)? },
        _ => Order::Remove { node: reader.who(line.expect("a node")?)? },
    };
    line.finish()?;
    Ok(order)
}

fn snapshot(mut line: Line<'_>) -> Result<Order, Mistake> {
    line.second("snapshot", &["now"])?;
    line.finish()?;
    Ok(Order::Snapshot)
}
