//! Actions that the user can start from the screen.

use std::time::Duration;

use kvraft_chaos::link::Policy;
use kvraft_chaos::{FaultSpec, Injection, LinkSelector, Links, NodeSelector};
use kvraft_cli::Global;
use kvraft_cli::failure::{Cause, Failure};
use kvraft_control::{Action, SupervisorClient};
use kvraft_types::NodeId;

/// Time limit for a transfer of leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(20);

/// Action on one node or on all nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct UserAction {
    pub kind: ActionKind,
    /// True to proceed even if a protected cluster loses its quorum.
    pub yes: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ActionKind {
    Act(NodeId, Action),
    Isolate(NodeId),
    /// Delays all links of the node, in both directions.
    Delay(NodeId, Duration),
    Lose(NodeId, f64),
    Transfer(NodeId),
    HealAll,
}

impl std::fmt::Display for ActionKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ActionKind::Act(node, action) => write!(f, "{} node {node}", action.as_str()),
            ActionKind::Isolate(node) => write!(f, "isolate node {node}"),
            ActionKind::Delay(node, delay) => write!(f, "delay node {node}'s links by {delay:?}"),
            ActionKind::Lose(node, share) => {
                write!(f, "drop {:.0} % of messages on node {node}'s links", share * 100.0)
            }
            ActionKind::Transfer(node) => write!(f, "transfer leadership to node {node}"),
            ActionKind::HealAll => f.write_str("heal everything"),
        }
    }
}

/// Result of an action.
pub struct ActionOutcome {
    pub message: String,
    /// The same action without the safety check, if that has refused it.
    pub guarded: Option<UserAction>,
}

/// Performs the action.
pub async fn perform(global: &Global, action: UserAction) -> ActionOutcome {
    let done = async { execute(&global.cluster().supervisor().await?, &action).await };
    let (message, guarded) = match done.await {
        Ok(message) => (message, None),
        Err(failure) if matches!(failure.cause, Cause::Guard) => {
            let message = format!("{}: {failure}  (y: do it anyway)", action.kind);
            (message, Some(UserAction { yes: true, ..action }))
        }
        Err(failure) => (format!("{}: {failure}", action.kind), None),
    };
    ActionOutcome { message, guarded }
}

async fn execute(
    supervisor: &SupervisorClient,
    user_action: &UserAction,
) -> Result<String, Failure> {
    let what = &user_action.kind;
    let spec = match what {
        ActionKind::Act(node, action) => {
            supervisor.act(Some(*node), *action, user_action.yes).await?;
            return Ok(format!("done: {what}"));
        }
        ActionKind::Transfer(node) => {
            let handover = supervisor.transfer(Some(*node), TRANSFER_TIMEOUT).await?;
            return Ok(format!("node {} leads in term {}", handover.to, handover.term));
        }
        ActionKind::HealAll => {
            let receipt = supervisor.heal_all().await?;
            let healed = receipt.healed.iter().map(|it| format!("{}: {it}", it.what));
            let resumed = receipt.resumed.iter().map(|node| format!("the pause of node {node}"));
            let text: Vec<_> = healed.chain(resumed).collect();
            return Ok(match text.is_empty() {
                true => "there were no active faults".to_owned(),
                false => format!("healed {}", text.join("; ")),
            });
        }
        ActionKind::Isolate(node) => FaultSpec::Isolate { nodes: vec![NodeSelector::Node(*node)] },
        ActionKind::Delay(node, delay) => {
            links(*node, Policy { delay: *delay, ..Policy::default() })
        }
        ActionKind::Lose(node, loss) => {
            links(*node, Policy { loss: *loss, loss_burst: 1.0, ..Policy::default() })
        }
    };
    let by = "top".to_owned();
    let injection = Injection::new(spec, by);
    let begun = supervisor.inject(&injection, user_action.yes).await?;
    let warning = begun.warning.map_or(String::new(), |warning| format!("; {warning}"));
    Ok(format!("fault {}: {}{warning}", begun.fault.id, begun.fault))
}

/// Applies a policy to all links of a node, in both directions.
fn links(node: NodeId, policy: Policy) -> FaultSpec {
    let spec = LinkSelector { from: NodeSelector::Node(node), to: NodeSelector::All, both: true };
    FaultSpec::Link { links: Links::These(vec![spec]), policy }
}
