//! Faults in the syntax of `kvctl chaos`, from which a scenario's step gets them back.

use std::time::Duration;

use super::{FaultSpec, LinkSelector, Links};
use crate::link::{Distribution, Policy};
use crate::node_selector::NodeSelector;
use kvraft_types::NodeId;

impl FaultSpec {
    /// Returns the commands that inject this fault together. Only a policy with several effects
    /// takes more than one, and only a hidden fault takes none.
    pub fn commands(&self) -> Vec<String> {
        match self {
            FaultSpec::Partition { groups } => {
                let groups = Vec::from_iter(groups.iter().map(|group| list(group)));
                vec![format!("partition {}", groups.join("|"))]
            }
            FaultSpec::Isolate { nodes } => vec![format!("isolate {}", list(nodes))],
            FaultSpec::OneWay { from, to } => vec![format!("one-way {} {}", list(from), list(to))],
            FaultSpec::Rings => vec!["rings".to_owned()],
            FaultSpec::Bridge { node } => vec![format!("bridge {node}")],
            FaultSpec::Link { links, policy } => link_commands(links, policy),
            FaultSpec::Node { nodes, fault } => fault.commands(&list(nodes)),
            FaultSpec::Hidden => Vec::new(),
        }
    }

    /// Returns the fault for a cluster whose nodes have other IDs. It leaves out the nodes that
    /// have no new ID, and returns `None` if too few remain.
    pub fn renumbered(&self, new_id: impl Fn(NodeId) -> Option<NodeId>) -> Option<FaultSpec> {
        let one = |selector: &NodeSelector| match selector {
            NodeSelector::Node(node) => new_id(*node).map(NodeSelector::Node),
            role => Some(*role),
        };
        let all = |selectors: &[NodeSelector]| non_empty(selectors.iter().filter_map(one));
        let link = |link: &LinkSelector| {
            Some(LinkSelector { from: one(&link.from)?, to: one(&link.to)?, both: link.both })
        };
        Some(match self {
            FaultSpec::Partition { groups } => {
                let groups: Option<Vec<_>> = groups.iter().map(|group| all(group)).collect();
                FaultSpec::Partition { groups: groups? }
            }
            FaultSpec::Isolate { nodes } => FaultSpec::Isolate { nodes: all(nodes)? },
            FaultSpec::OneWay { from, to } => FaultSpec::OneWay { from: all(from)?, to: all(to)? },
            FaultSpec::Bridge { node } => FaultSpec::Bridge { node: one(node)? },
            FaultSpec::Link { links: Links::These(links), policy } => {
                let links = Links::These(non_empty(links.iter().filter_map(link))?);
                FaultSpec::Link { links, policy: policy.clone() }
            }
            FaultSpec::Node { nodes, fault } => {
                FaultSpec::Node { nodes: all(nodes)?, fault: fault.clone() }
            }
            FaultSpec::Link { .. } | FaultSpec::Rings | FaultSpec::Hidden => self.clone(),
        })
    }
}

fn non_empty<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(items)).filter(|items| !items.is_empty())
}

pub(super) fn list(items: &[impl ToString]) -> String {
    Vec::from_iter(items.iter().map(ToString::to_string)).join(",")
}

/// Formats a share, without the last digits that its arithmetic has left.
pub(super) fn percent(share: f64) -> String {
    format!("{}%", (share * 1e8).round() / 1e6)
}

fn link_commands(links: &Links, policy: &Policy) -> Vec<String> {
    // This pattern names every effect, so that a new one cannot be forgotten here.
    let &Policy {
        cut,
        stall,
        loss,
        loss_burst,
        duplicate,
        rate,
        delay,
        jitter,
        distribution,
        reorder,
        reorder_hold,
    } = policy;
    let option = |is_set: bool, text: String| if is_set { text } else { String::new() };
    let (selected, links) = match links {
        Links::All => ("all-all".to_owned(), String::new()),
        Links::These(links) => (list(links), format!(" --links {}", list(links))),
    };
    let shape = match distribution {
        Distribution::Uniform => "",
        Distribution::Normal => " --distribution normal",
        Distribution::LongTail => " --distribution long-tail",
    };
    let jitter_option = option(!jitter.is_zero(), format!(" --jitter {jitter:?}{shape}"));
    let burst = option(loss_burst > 1.0, format!(" --burst {loss_burst}"));
    let hold = reorder_hold.max(Duration::from_micros(1));
    let commands = [
        cut.then(|| format!("cut {selected}")),
        stall.then(|| format!("stall{links}")),
        (loss > 0.0).then(|| format!("loss {}{burst}{links}", percent(loss))),
        (duplicate > 0.0).then(|| format!("dup {}{links}", percent(duplicate))),
        rate.map(|bytes| format!("rate {bytes}B{links}")),
        (!(delay + jitter).is_zero()).then(|| format!("delay {delay:?}{jitter_option}{links}")),
        (reorder > 0.0).then(|| format!("reorder {} --hold {hold:?}{links}", percent(reorder))),
    ];
    commands.into_iter().flatten().collect()
}
