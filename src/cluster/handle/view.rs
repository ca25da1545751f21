//! The state of a cluster, now or once it is ready.

use std::time::Duration;

use tokio::time::sleep;

use super::etcd_cluster::EtcdCluster;
use super::{ClusterHandle, Kind, supervision};
use kvraft_config::Endpoint;
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_etcd_client::health::judge;
use kvraft_etcd_client::survey::Survey;
use kvraft_health::HealthReport;
use kvraft_supervisor::diagnosis::Diagnosis;
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_supervisor::failure::{Cause, Failure};
use kvraft_supervisor::launch::{self, Until};

/// Pause between two surveys of a cluster that is not ready.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// State of a cluster. A supervisor knows other facts than the members tell about themselves.
#[derive(Debug)]
pub enum StatusView {
    Reported(Box<ClusterStatus>),
    Surveyed(Survey, Box<HealthReport>),
}

/// State of a client's cluster, as the supervisor on this machine reports it.
#[derive(Debug)]
pub enum SupervisorView {
    /// The client has endpoints, which may belong to any cluster.
    Elsewhere,
    Silent,
    Report(Box<ClusterStatus>),
}

pub async fn observe(cluster: &ClusterHandle) -> Result<StatusView, Failure> {
    if let Kind::ForeignEtcd(etcd) = &cluster.kind {
        let survey = etcd.survey().await?;
        let health = judge(&survey, etcd.tls.as_ref()).await;
        return Ok(StatusView::Surveyed(survey, Box::new(health)));
    }
    Ok(StatusView::Reported(Box::new(supervision::connect(cluster).await?.1)))
}

pub async fn of_supervisor(cluster: &ClusterHandle) -> SupervisorView {
    let selection = &cluster.selection;
    let is_attached = cluster.hosts().is_some();
    if !is_attached && (selection.replaces_local_cluster || selection.is_relayed()) {
        return SupervisorView::Elsewhere;
    }
    let asked = async {
        let address = cluster.directory().ok()?.supervisor_address();
        SupervisorClient::connect(&address).await.ok()?.status().await.ok()
    };
    let status = asked.await;
    // Sockets in the environment may belong to another cluster.
    let is_own = |endpoint: &Endpoint| {
        let mut nodes = status.iter().flat_map(|it| &it.nodes);
        nodes.any(|node| *endpoint == Endpoint::Native(node.client.clone()))
    };
    if matches!(cluster.kind, Kind::Direct) && !selection.endpoints.iter().all(is_own) {
        return SupervisorView::Elsewhere;
    }
    status.map_or(SupervisorView::Silent, |status| SupervisorView::Report(Box::new(status)))
}

pub async fn wait(
    cluster: &ClusterHandle,
    until: Until,
    timeout: Duration,
) -> Result<StatusView, Failure> {
    if let Kind::ForeignEtcd(etcd) = &cluster.kind {
        let _progress = cluster.operator.begin(activity(until));
        return wait_for_members(cluster, etcd, until, timeout).await;
    }
    let supervisor = cluster.supervisor().await?;
    let _progress = cluster.operator.begin(activity(until));
    match launch::wait_for(&supervisor, timeout, |it| launch::is_reached(until, it)).await {
        Ok(status) => Ok(StatusView::Reported(Box::new(status))),
        Err(error) => {
            let diagnosis = supervisor.status().await.ok().map(|status| Diagnosis::of(&status));
            Err(explain(cluster, error.into(), diagnosis, cluster.store()))
        }
    }
}

/// Adds the last known state of a cluster that has not become ready.
fn explain(
    cluster: &ClusterHandle,
    failure: Failure,
    diagnosis: Option<Diagnosis>,
    store: Store<'_>,
) -> Failure {
    let kvctl = &cluster.selection.kvctl;
    if let Some(diagnosis) = diagnosis
        && let Some(remedy) = diagnosis.remedy(kvctl, store, cluster.access())
    {
        return failure.explained_by(diagnosis.lines(), remedy, kvctl);
    }
    failure.suggest("check the nodes", kvctl.command("cluster status"))
}

fn activity(until: Until) -> &'static str {
    match until {
        Until::Leader => "waiting for a leader",
        Until::Ready => "waiting for every node to be ready",
    }
}

async fn wait_for_members(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    until: Until,
    timeout: Duration,
) -> Result<StatusView, Failure> {
    let mut why = None;
    let mut last = None;
    let poll = async {
        loop {
            match etcd.survey().await {
                Ok(survey) => {
                    let health = judge(&survey, etcd.tls.as_ref()).await;
                    if health.is_ready || (until == Until::Leader && health.has_quorum()) {
                        return Ok(StatusView::Surveyed(survey, Box::new(health)));
                    }
                    why = Some(health.describe_problems());
                    last = Some((survey, health));
                }
                Err(Failure { cause: Cause::EtcdCall(error), .. })
                    if error.kind != kvraft_etcd_client::Kind::Refused =>
                {
                    why = Some(error.to_string());
                    last = None;
                }
                Err(error) => return Err(error),
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    if let Ok(polled) = tokio::time::timeout(timeout, poll).await {
        return polled;
    }
    let why = why.map_or(String::new(), |why| format!(": {why}"));
    let failure = Failure::no_quorum(format!("timed out {}{why}", activity(until)));
    let (survey, health) = last.unzip();
    let diagnosis = health.as_ref().map(Diagnosis::of_health);
    Err(explain(cluster, failure, diagnosis, Store::ForeignEtcd(survey.as_ref())))
}
