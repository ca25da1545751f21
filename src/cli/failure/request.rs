//! Failures of clients' requests, with the diagnosis of their cluster.

use super::{Exit, Failure};
use kvraft_advice::Advice;
use kvraft_client::{CONNECTION_LOST, ClientError, EndpointState, EndpointStatus, FailureDetails};
use kvraft_config::Address;
use kvraft_control::State;
use kvraft_control::health::ClusterReport;
use kvraft_diagnosis::Diagnosis;
use kvraft_handle::HandleError;
use kvraft_handle::error::{FailedRequest, SupervisorView};
use kvraft_health::ProblemKind;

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
    // A client cannot tell a slow quorum from none.
    let brief = match (&error, &supervisor) {
        (ClientError::NoQuorum(details), SupervisorView::Report(report, _))
            if node.is_none()
                && report.health.has_quorum()
                && report.health.has(ProblemKind::Stalled) =>
        {
            ClientError::NotProposed(details.clone()).brief()
        }
        _ => error.brief(),
    };
    let failure = Failure::from(error);
    let is_about_certificates = |reasons: &str| never_connected && reasons.contains("certificate");
    let cannot_connect = |reasons| format!("cannot connect, so the request had no effect{reasons}");
    let (report, remedy) = match supervisor {
        SupervisorView::Report(report, remedy) => (report, remedy),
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
    let status = &report.status;
    if let Some(target) = node.and_then(|node| status.node(node))
        && failure.exit == Exit::NoQuorum
        && target.state != State::Running
    {
        let failure = Failure::new(Exit::NoQuorum, format!("node {} did not answer", target.node));
        let others =
            report.health.has_quorum().then_some("or ask the other nodes: leave out --node");
        return others.into_iter().fold(add_diagnosis(failure, &report, remedy), Failure::next);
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
    add_diagnosis(Failure { message: brief + &reasons, ..failure }, &report, remedy)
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

/// Adds the diagnosis, unless the request has failed for a reason of its own.
pub fn add_diagnosis(failure: Failure, report: &ClusterReport, remedy: Option<Advice>) -> Failure {
    let diagnosis = Diagnosis::of(report);
    let is_of_cluster = match failure.exit {
        // That failure gets its remedy even before the alarm shows.
        _ if failure.is_out_of_space => false,
        Exit::Failed => !diagnosis.headline.accepts_writes(),
        exit => exit == Exit::NoQuorum,
    };
    let remedy =
        remedy.unwrap_or("the cluster shows no problem now; a longer --timeout may help".into());
    if is_of_cluster { failure.with_diagnosis(&diagnosis, Some(remedy)) } else { failure }
}
