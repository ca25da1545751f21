//! Actions that the user can start from the screen.

use std::time::Duration;

use crate::chaos::{Injection, LinkWish, Links, Who, Wish};
use crate::cli::{Global, cluster};
use crate::control::{Action, ControlError, SupervisorClient};
use crate::link::Policy;
use crate::types::NodeId;

/// Time limit for a transfer of leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(20);

/// Action on one node or on all nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Deed {
    pub what: What,
    /// True to proceed even if a protected cluster loses its quorum.
    pub yes: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum What {
    Act(NodeId, Action),
    Isolate(NodeId),
    /// Delays all links of the node, in both directions.
    Delay(NodeId, Duration),
    Lose(NodeId, f64),
    Transfer(NodeId),
    HealAll,
}

impl std::fmt::Display for What {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            What::Act(node, action) => write!(f, "{} node {node}", action.as_str()),
            What::Isolate(node) => write!(f, "isolate node {node}"),
            What::Delay(node, delay) => write!(f, "delay node {node}'s links by {delay:?}"),
            What::Lose(node, share) => {
                write!(f, "drop {:.0} % of messages on node {node}'s links", share * 100.0)
            }
            What::Transfer(node) => write!(f, "transfer leadership to node {node}"),
            What::HealAll => f.write_str("heal everything"),
        }
    }
}

/// Result of an action.
#[derive(Clone, Debug, PartialEq)]
pub enum Said {
    Done(String),
    /// The action was refused, for this reason.
    Refused(String),
    /// A safety check refused the action. The second value is the same action without the check.
    Guarded(String, Deed),
}

/// Performs the action.
pub async fn perform(global: &Global, deed: Deed) -> Said {
    let supervisor = match cluster::supervisor(global).await {
        Ok(supervisor) => supervisor,
        Err(failure) => return Said::Refused(format!("{}: {}", deed.what, failure.message)),
    };
    match carry_out(&supervisor, &deed).await {
        Ok(words) => Said::Done(words),
        Err(error) => {
            let why = format!("{}: {error}", deed.what);
            match error {
                ControlError::Refused(it) if it.guarded => {
                    Said::Guarded(why, Deed { yes: true, ..deed })
                }
                _ => Said::Refused(why),
            }
        }
    }
}

async fn carry_out(supervisor: &SupervisorClient, deed: &Deed) -> Result<String, ControlError> {
    let what = &deed.what;
    let wish = match what {
        What::Act(node, action) => {
            supervisor.act(Some(*node), *action, deed.yes).await?;
            return Ok(format!("done: {what}"));
        }
        What::Transfer(node) => {
            let handover = supervisor.transfer(Some(*node), TRANSFER_TIMEOUT).await?;
            return Ok(format!("node {} leads in term {}", handover.to, handover.term));
        }
        What::HealAll => {
            let receipt = supervisor.heal_all().await?;
            let healed = receipt.healed.iter().map(|it| format!("{}: {it}", it.what));
            let resumed = receipt.resumed.iter().map(|node| format!("the pause of node {node}"));
            let words: Vec<_> = healed.chain(resumed).collect();
            return Ok(match words.is_empty() {
                true => "there were no active faults".to_owned(),
                false => format!("healed {}", words.join("; ")),
            });
        }
        What::Isolate(node) => Wish::Isolate { nodes: vec![Who::Node(*node)] },
        What::Delay(node, delay) => links(*node, Policy { delay: *delay, ..Policy::default() }),
        What::Lose(node, loss) => {
            links(*node, Policy { loss: *loss, loss_burst: 1.0, ..Policy::default() })
        }
    };
    let by = "top".to_owned();
    let injection = Injection { wish, flap: None, duration_millis: None, by, blind: false };
    let begun = supervisor.inject(&injection, deed.yes).await?;
    let warning = begun.warning.map_or(String::new(), |warning| format!("; {warning}"));
    Ok(format!("fault {}: {}{warning}", begun.fault.id, begun.fault))
}

/// Applies a policy to all links of a node, in both directions.
fn links(node: NodeId, policy: Policy) -> Wish {
    let wish = LinkWish { from: Who::Node(node), to: Who::All, both: true };
    Wish::Link { links: Links::These(vec![wish]), policy }
}
