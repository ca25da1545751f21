//! Failures of clients' requests, which name the missing nodes and the way to bring them back.

use super::{Exit, Failure};
use kvraft_client::{CONNECTION_LOST, EndpointState, EndpointStatus, FailureDetails};
use kvraft_config::Address;
use kvraft_consensus::FaultModel;
use kvraft_control::{ClusterStatus, State};
use kvraft_doctor::remedy::bring_back;
use kvraft_handle::error::{FailedRequest, SupervisorView};
use kvraft_handle::{HandleError, Selection, best_view};
use kvraft_health::ProblemKind;
use kvraft_types::NodeId;

impl From<FailedRequest> for Failure {
    fn from(request: FailedRequest) -> Failure {
        explain(request)
    }
}

fn explain(FailedRequest { cluster, error, node, supervisor }: FailedRequest) -> Failure {
    let kvctl = &cluster.kvctl;
    let details = error.details().cloned();
    // The errors of etcd's client list no endpoints.
    let lists_endpoints = details.as_ref().is_some_and(|it| !it.endpoints.is_empty());
    let none_reachable = lists_endpoints
        && details.as_ref().is_some_and(|it| it.missing().count() == it.endpoints.len());
    let never_connected = none_reachable && error.is_without_effect();
    let brief = error.brief();
    let failure = Failure::from(error);
    let is_about_certificates = |reasons: &str| never_connected && reasons.contains("certificate");
    let cannot_connect = |reasons| format!("cannot connect, so the request had no effect{reasons}");
    let status = match supervisor {
        SupervisorView::Status(status) => status,
        SupervisorView::Silent if none_reachable => {
            return HandleError::NotRunning(cluster).into();
        }
        SupervisorView::Silent => return failure,
        SupervisorView::Elsewhere => {
            let reasons =
                details.map_or(String::new(), |it| refusals(&it, |at| Some(at.to_string())));
            return if is_about_certificates(&reasons) {
                Failure { message: cannot_connect(reasons), ..failure }
                    .next("check the files of --cacert, --cert and --key")
            } else if never_connected && reasons.contains(CONNECTION_LOST) {
                // An etcd closes a connection without TLS, and gives no reason.
                failure.next("if this is an etcd with TLS, name its authority with --cacert")
            } else if failure.exit == Exit::NoQuorum && !lists_endpoints && !failure.is_out_of_space
            {
                failure.suggest("check the nodes", kvctl.command("cluster status"))
            } else {
                failure
            };
        }
    };
    if let Some(target) = node.and_then(|node| status.node(node))
        && failure.exit == Exit::NoQuorum
        && target.state != State::Running
    {
        return node_unavailable(&cluster, target, &status);
    }
    let running_node = |address: &Address| {
        let node = status.nodes.iter().find(|node| node.client == *address)?;
        (node.state == State::Running).then(|| format!("node {}", node.node))
    };
    let reasons = details.map_or(String::new(), |it| refusals(&it, running_node));
    if is_about_certificates(&reasons) {
        return Failure { message: cannot_connect(reasons), ..failure }
            .suggest("check the certificates", kvctl.command("certs list"));
    }
    add_missing_nodes(&cluster, Failure { message: brief + &reasons, ..failure }, &status)
}

/// Returns one line with the reason for each endpoint that has a `name` and cannot be connected to.
fn refusals(details: &FailureDetails, name: impl Fn(&Address) -> Option<String>) -> String {
    let line = |endpoint: &EndpointStatus| match &endpoint.state {
        EndpointState::Down(why) if !why.is_empty() => {
            Some(format!("\n       {}: {why}", name(&endpoint.address)?))
        }
        _ => None,
    };
    details.endpoints.iter().filter_map(line).collect()
}

/// Adds the nodes that the supervisor reports as missing, and the commands that bring them back.
pub fn add_missing_nodes(
    cluster: &Selection,
    mut failure: Failure,
    status: &ClusterStatus,
) -> Failure {
    if failure.exit != Exit::NoQuorum || failure.is_out_of_space {
        return failure;
    }
    let kvctl = &cluster.kvctl;
    let missing: Vec<_> = status.nodes.iter().filter(|n| n.state != State::Running).collect();
    if !missing.is_empty() {
        let list: Vec<String> =
            missing.iter().map(|n| format!("node {} is {}", n.node, n.state)).collect();
        let rule = quorum_rule_of(status);
        failure.message.push_str(&format!("\n       missing: {}; {rule}", list.join(", ")));
    }
    let commands = missing.into_iter().filter_map(|node| bring_back(kvctl, node));
    failure.hints.extend(commands.map(|command| command.to_string()));
    if failure.hints.is_empty() {
        return failure.suggest("check the nodes", kvctl.command("cluster status"));
    }
    failure
}

fn quorum_rule_of(status: &ClusterStatus) -> String {
    let states: Vec<_> = status.nodes.iter().map(|n| (n.node, n.state)).collect();
    let voters = best_view(status).map_or(&[][..], |view| &view.voters);
    quorum_rule(&states, voters, status.fault_model())
}

/// Compares the running voters with a quorum. If no voters are known, all nodes count.
fn quorum_rule(nodes: &[(NodeId, State)], voters: &[NodeId], model: FaultModel) -> String {
    let votes = |id: &NodeId| voters.is_empty() || voters.contains(id);
    let all = if voters.is_empty() { nodes.len() } else { voters.len() };
    let need = model.quorum(all);
    let running = nodes.iter().filter(|(id, state)| votes(id) && *state == State::Running).count();
    // Enough may be running if the contacted node is itself among the missing ones.
    match (running >= need, nodes.iter().all(|(id, _)| votes(id))) {
        (true, true) => format!("{running} of {all} are running, which is enough"),
        (true, false) => format!("{running} of {all} voters are running, which is enough"),
        (false, true) => format!("{need} of {all} nodes must be running"),
        (false, false) => format!("{need} of {all} voters must be running"),
    }
}

/// Explains a failure when the only node contacted is not running. The rest of the cluster may be
/// healthy.
fn node_unavailable(
    cluster: &Selection,
    target: &kvraft_control::NodeState,
    status: &ClusterStatus,
) -> Failure {
    let health = kvraft_control::health::judge(status, &Default::default());
    let quorum = if health.has_quorum() {
        "has a quorum".to_owned()
    } else if health.has(ProblemKind::NoLeader) {
        // If this node was the leader, the others are still electing the next one.
        format!("has no leader ({})", quorum_rule_of(status))
    } else {
        "has no quorum".to_owned()
    };
    let node = target.node;
    let state = target.state;
    let what = format!("node {node} is {state} and did not answer; the cluster {quorum}");
    let failure = Failure::new(Exit::NoQuorum, what);
    let failure = match bring_back(&cluster.kvctl, target) {
        Some(command) => failure.next(command.to_string()),
        None => failure,
    };
    failure.next("or ask the other nodes: leave out --node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learners_do_not_count_toward_the_quorum() {
        let rule = |running: &[u64], voters: &[NodeId]| {
            let state = |id| if running.contains(&id) { State::Running } else { State::Stopped };
            quorum_rule(
                &[1, 2, 3, 4, 5].map(|id| (NodeId(id), state(id))),
                voters,
                FaultModel::Crash,
            )
        };
        let all = [1, 2, 3, 4, 5].map(NodeId);
        assert_eq!(rule(&[1, 4, 5], &all[..3]), "2 of 3 voters must be running");
        assert_eq!(rule(&[1, 2], &all[..3]), "2 of 3 voters are running, which is enough");
        assert_eq!(rule(&[1, 4, 5], &all), "3 of 5 are running, which is enough");
        assert_eq!(rule(&[], &[]), "3 of 5 nodes must be running");
    }
}
