//! Recovery of a cluster in which an operator's partition or pause spans the whole trial.
//!
//! Such a fault rightly silences some nodes. The final checks omit them, as they omit stopped ones.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::check::{TrialCheck, Unmet};
use kvraft_chaos::Fault;
use kvraft_config::Address;
use kvraft_control::{NodeState, State, SupervisorClient, requests};
use kvraft_types::NodeId;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn cuts(fault: &Fault) -> bool {
    fault.policy.cut || fault.policy.stall || fault.policy.loss >= 1.0
}

/// Waits for a quorum and for all nodes that reach its leader, and returns the other nodes. Returns
/// `None` if no fault from before the trial silences a node, or if the supervisor is silent.
pub async fn check_partial_recovery(
    supervisor: &Address,
    began_millis: u64,
    timeout: Duration,
) -> Option<(TrialCheck, Vec<NodeId>)> {
    let supervisor = SupervisorClient::connect(supervisor).await.ok()?;
    let end = Instant::now() + timeout;
    loop {
        let mut faults = requests::faults(&supervisor).await.ok()?;
        let status = supervisor.status().await.ok()?;
        faults.retain(|fault| cuts(fault) || !fault.taken_away().is_empty());
        faults.retain(|fault| fault.since_millis <= began_millis);
        let fault = faults.first()?;
        let is_cut_off = |it: &&NodeState| {
            status.leader.is_none_or(|leader| {
                let links = [(leader, it.node), (it.node, leader)];
                faults.iter().any(|fault| {
                    fault.nodes.contains(&it.node)
                        || links.iter().any(|it| fault.links.contains(it))
                })
            })
        };
        let (cut_off, others): (Vec<_>, Vec<_>) = status.nodes.iter().partition(is_cut_off);
        let voters = status.view().voters;
        let ready = others.iter().filter(|it| it.is_ready() && voters.contains(&it.node)).count();
        if status.fault_model().is_quorum(ready, voters.len())
            && others.iter().all(|it| it.is_ready() || it.state == State::Stopped)
        {
            let mut seen = "every node that reaches the leader is ready".to_owned();
            seen.extend(cut_off.iter().map(|it| format!("; node {} is not checked", it.node)));
            return Some((
                TrialCheck::new("recovery", Ok(seen)),
                cut_off.iter().map(|it| it.node).collect(),
            ));
        }
        if Instant::now() >= end {
            let why = format!("the cluster is not ready while `{fault}` lasts; use `chaos heal`");
            let all = status.nodes.iter().map(|it| it.node).collect();
            return Some((TrialCheck::new("recovery", Err(Unmet::Unseen(why))), all));
        }
        sleep(POLL_INTERVAL).await;
    }
}
