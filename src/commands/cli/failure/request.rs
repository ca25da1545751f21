//! Words for a client's error, given what the supervisor knows.
//!
//! A client sees only its endpoints. It cannot tell a cluster that is down from one without a
//! quorum, or a slow quorum from none.

use super::{Cause, Failure};
use kvraft_client::{CauseKind, ClientError, EndpointState, EndpointStatus, FailureDetails};
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, State};
use kvraft_handle::ClusterHandle;
use kvraft_handle::SupervisorView;
use kvraft_health::ProblemKind;

pub fn reword(cluster: &ClusterHandle, view: &SupervisorView, failure: Failure) -> Failure {
    match (&failure.cause, view) {
        (Cause::Request(error), _) => of_request(cluster, view, &error.clone(), failure),
        (Cause::EtcdCall(error), SupervisorView::Silent) if error.is_unreachable() => {
            not_running(cluster, &error.to_string(), failure)
        }
        _ => failure,
    }
}

fn of_request(
    cluster: &ClusterHandle,
    view: &SupervisorView,
    error: &ClientError,
    failure: Failure,
) -> Failure {
    let Some(details) = error.details() else { return failure };
    match view {
        SupervisorView::Report(report) => with_report(cluster, report, error, details, failure),
        SupervisorView::Silent if has_never_connected(error, details) => {
            not_running(cluster, &error.to_string(), failure)
        }
        SupervisorView::Silent => failure,
        SupervisorView::Elsewhere => without_report(cluster, error, details, failure),
    }
}

fn with_report(
    cluster: &ClusterHandle,
    status: &ClusterStatus,
    error: &ClientError,
    details: &FailureDetails,
    failure: Failure,
) -> Failure {
    let named_node = cluster.named_node().and_then(|node| status.node(node));
    if let Some(node) = named_node.filter(|it| it.state != State::Running) {
        let effect = match (details.is_write, error.is_without_effect()) {
            (false, _) => "",
            (true, true) => ", and the write had no effect",
            (true, false) => "; outcome unknown, the write may or may not take effect",
        };
        let failure =
            replace(error, &format!("node {} did not answer{effect}", node.node), failure);
        let others =
            status.health.has_quorum().then_some("or ask the other nodes: leave out --node");
        return others.into_iter().fold(failure, Failure::next);
    }
    let running_node = |address: &Address| {
        let node = status.nodes.iter().find(|node| node.client == *address)?;
        (node.state == State::Running).then(|| format!("node {}", node.node))
    };
    let reasons = refusals(details, running_node);
    if has_never_connected(error, details) && has_cause(details, CauseKind::Certificate) {
        let list = cluster.selection().kvctl.command("certs list");
        return cannot_connect(error, &reasons, failure).suggest("check the certificates", list);
    }
    let is_only_slow = matches!(error, ClientError::NoQuorum(_))
        && named_node.is_none()
        && status.health.has_quorum()
        && status.health.has(ProblemKind::Stalled);
    let brief = match is_only_slow {
        true => ClientError::NotProposed(Box::new(details.clone())).brief(),
        false => error.brief(),
    };
    replace(error, &(brief + &reasons), failure)
}

fn without_report(
    cluster: &ClusterHandle,
    error: &ClientError,
    details: &FailureDetails,
    failure: Failure,
) -> Failure {
    let reasons = refusals(details, |address| Some(address.to_string()));
    let has_never_connected = has_never_connected(error, details);
    let status = cluster.selection().kvctl.command("cluster status");
    if has_never_connected && has_cause(details, CauseKind::Certificate) {
        cannot_connect(error, &reasons, failure)
            .next("check the files of --cacert, --cert and --key")
    } else if has_never_connected && has_cause(details, CauseKind::ConnectionLost) {
        // An etcd closes a connection without TLS, and gives no reason.
        failure.next("if this is an etcd with TLS, name its authority with --cacert")
    } else if details.endpoints.is_empty() {
        failure.suggest("check the nodes", status)
    } else {
        failure
    }
}

fn has_never_connected(error: &ClientError, details: &FailureDetails) -> bool {
    // The errors of etcd's client list no endpoints.
    let endpoints = details.endpoints.len();
    endpoints > 0 && details.missing().count() == endpoints && error.is_without_effect()
}

/// True if an endpoint is down for a reason of this kind.
fn has_cause(details: &FailureDetails, kind: CauseKind) -> bool {
    let mut states = details.endpoints.iter().map(|endpoint| &endpoint.state);
    states.any(|state| matches!(state, EndpointState::Down(why) if why.kind == kind))
}

/// Keeps what the command has added around the error, such as the key.
fn replace(error: &(impl ToString + ?Sized), words: &str, failure: Failure) -> Failure {
    Failure { message: failure.message.replacen(&error.to_string(), words, 1), ..failure }
}

fn cannot_connect(error: &ClientError, reasons: &str, failure: Failure) -> Failure {
    let words = format!("cannot connect, so the request had no effect{reasons}");
    replace(error, &words, failure).caused_by(Cause::Explained)
}

fn not_running(cluster: &ClusterHandle, error: &str, failure: Failure) -> Failure {
    let down = cluster.selection().not_running();
    Failure { message: replace(error, &down.message, failure).message, ..down }
}

/// Returns one line with the reason for each endpoint that has a `name` and cannot be connected to.
fn refusals(details: &FailureDetails, name: impl Fn(&Address) -> Option<String>) -> String {
    let line = |endpoint: &EndpointStatus| match &endpoint.state {
        EndpointState::Down(why) => Some(format!("\n       {}: {why}", name(&endpoint.address)?)),
        _ => None,
    };
    details.endpoints.iter().filter_map(line).collect()
}
