//! The backup of a running kvraft, through the control socket of one node.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    BackupRequest, Destination, Fetched, SAVE_SURVIVOR, from_log, unwritable, without_quorum,
};
use crate::ClusterHandle;
use kvraft_client::Options;
use kvraft_config::Home;
use kvraft_control::{
    ClusterStatus, ControlError, NodeClient, NodeState, NodeStatus, SnapshotDescription, State,
    SupervisorClient,
};
use kvraft_kv::Query;
use kvraft_kv::protocol::{AdminRequest, AdminResult, Consistency};
use kvraft_storage::snapshot_format::{Item, SnapshotEncoder};
use kvraft_supervisor::backup::{SnapshotVerifier, identity_in_backups};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::has_endpoint;
use kvraft_text::advice::Command;
use kvraft_types::{ClusterId, NodeId, Revision};

/// Interval between checks of a node that has not applied enough yet.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time limit for the status of a node.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn fetch(
    cluster: &ClusterHandle,
    request: &BackupRequest,
    destination: Destination<'_>,
) -> Result<Fetched, Failure> {
    let is_stale = request.is_stale;
    let deadline = Instant::now() + request.timeout;
    let progress = cluster.operator.begin("reading the newest revision");
    let mut newest = None;
    if !is_stale {
        let read = newest_revision(cluster, request.timeout).await;
        newest = Some(read.map_err(|error| without_quorum(error, SAVE_SURVIVOR))?);
    }
    progress.continue_with("waiting for an up-to-date node");
    let supervisor = cluster.supervisor().await?;
    let (state, status) =
        wait_for_revision(cluster, &supervisor, request.node, newest, deadline).await?;
    let node = state.node;
    let reads_logs = is_stale && cluster.hosts().is_none();
    if reads_logs
        && request.node.is_none()
        && let Some(directory) = from_log::find_newer(cluster, &supervisor, node).await?
    {
        drop(progress);
        return from_log::fetch(cluster, &directory, destination).await;
    }
    // Without a leader, the node does not apply the rest of its log.
    if reads_logs && !status.ready && status.applied_index < status.last_index {
        drop(progress);
        let directory = cluster.directory()?.node(node);
        return from_log::fetch(cluster, directory.path(), destination).await;
    }
    progress.continue_with(&format!("node {node} is taking a snapshot"));
    let client = node_client(cluster, &state).await?;
    let left = deadline.saturating_duration_since(Instant::now());
    match client.order(&AdminRequest::TakeSnapshot, left).await {
        Ok(AdminResult::Done(_)) => {}
        Ok(AdminResult::Refused { message, .. }) => {
            return Err(Failure::failed(format!("node {node}: {message}")));
        }
        Ok(AdminResult::Unknown(why)) => {
            return Err(Failure::no_quorum(format!("node {node} has not taken a snapshot: {why}")));
        }
        Err(error) if is_stale => {
            return Err(Failure::from(error).suggest(
                "a node that has had no leader since its start gives no backup; on its host, run",
                Command::kvctl("snapshot save FILE --data DIR"),
            ));
        }
        Err(error) => return Err(error.into()),
    }
    drop(progress);
    let ClusterStatus { cluster: id, directory, .. } = supervisor.status().await?;
    let identity = identity_in_backups(id, &local_directory(cluster).unwrap_or(directory));
    let snapshot = copy(cluster, &client, &status, identity, destination).await?;
    Ok(Fetched { node, revision: newest.unwrap_or(status.revision), snapshot })
}

/// Returns the directory of the local cluster that the selected endpoints belong to, if any.
fn local_directory(cluster: &ClusterHandle) -> Option<PathBuf> {
    cluster.hosts()?;
    let endpoints = &cluster.selection.endpoints;
    let clusters = Home::from_environment().ok()?.list().ok()?;
    let mut directories = clusters.into_iter().map(|(_, directory)| directory);
    let found = directories.find(|at| endpoints.iter().any(|endpoint| has_endpoint(at, endpoint)));
    Some(found?.path().to_owned())
}

/// Reads the revision that the file must contain.
async fn newest_revision(cluster: &ClusterHandle, timeout: Duration) -> Result<Revision, Failure> {
    let mut selection = cluster.selection.clone();
    if cluster.hosts().is_none() {
        // Sockets in KVRAFT_ENDPOINTS may belong to another cluster than the supervisor does.
        selection.endpoints.clear();
    }
    let supervised = ClusterHandle::new(selection, cluster.operator.clone());
    let connect_timeout = timeout.min(Options::default().connect_timeout);
    let options = Options::default().with_timeout(timeout).with_connect_timeout(connect_timeout);
    let connection = supervised.client(None, options).await?;
    let (answer, _) = connection.client.query(&Query::Revision, Consistency::Linearizable).await?;
    Ok(answer.revision)
}

/// Returns the node that is to take the snapshot, once it has applied everything up to `revision`.
/// Without one, any node that answers will do.
async fn wait_for_revision(
    cluster: &ClusterHandle,
    supervisor: &SupervisorClient,
    wanted: Option<NodeId>,
    revision: Option<Revision>,
    deadline: Instant,
) -> Result<(NodeState, NodeStatus), Failure> {
    loop {
        let status = supervisor.status().await?;
        if let Some(wanted) = wanted.filter(|wanted| status.node(*wanted).is_none()) {
            return Err(Failure::usage(format!("there is no node {wanted}")));
        }
        // The leader may be out of reach, as through a tunnel to one node.
        let running = status.nodes.iter().filter(|node| node.state == State::Running);
        let roster = status.roster();
        let rank = |it: &&NodeState| {
            // Only on this machine can the entries be read that a node has not applied.
            let reads_log = revision.is_none() && cluster.hosts().is_none();
            let log = it.report.as_ref().filter(|_| reads_log).map(|it| (it.term, it.last_index));
            let applied = it.report.as_ref().map(|report| report.revision);
            (roster.reaches_quorum(it.node), Some(it.node) == status.leader, log, applied)
        };
        let node = wanted.map_or(running.max_by_key(rank), |id| status.node(id));
        if let Some(node) = node
            && let Ok(client) = node_client(cluster, node).await
            && let Ok(fresh) = client.status(STATUS_TIMEOUT).await
            && Some(fresh.revision) >= revision
        {
            return Ok((node.clone(), fresh));
        }
        if Instant::now() >= deadline {
            let node = wanted.map_or("a node".to_owned(), |node| format!("node {node}"));
            let late = |what| Failure::no_quorum(format!("timed out waiting for {node} to {what}"));
            return Err(match revision {
                Some(_) => late("apply all acknowledged writes").next(SAVE_SURVIVOR),
                None => late("answer").next("to save the log of a stopped node, use --data DIR"),
            });
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Connects to `node` for admin requests.
async fn node_client(
    cluster: &ClusterHandle,
    node: &NodeState,
) -> Result<Rc<NodeClient>, ControlError> {
    match cluster.hosts() {
        Some(attachment) => attachment.admin(node.node).await,
        None => NodeClient::connect(node.node, &node.control).await.map(Rc::new),
    }
}

/// Copies the newest snapshot of the node, as one of the cluster `identity`, and verifies it on
/// the way.
async fn copy(
    cluster: &ClusterHandle,
    client: &NodeClient,
    status: &NodeStatus,
    identity: ClusterId,
    destination: Destination<'_>,
) -> Result<SnapshotDescription, Failure> {
    let (snapshot, facts) = client.open_snapshot().await?;
    if facts.index < status.applied_index {
        let why = format!(
            "the snapshot ends at entry {}, but must include entry {}",
            facts.index, status.applied_index
        );
        return Err(Failure::failed(why).next("try again"));
    }
    let progress = cluster.operator.begin_copy("copying", Some(facts.bytes));
    let damaged = |what: String| {
        Failure::failed(format!("the snapshot of node {} is damaged: {what}", status.node))
            .next("save another node's snapshot with --node")
    };
    let mut sink = destination.open()?;
    let mut check = SnapshotVerifier::default();
    let mut encoder = None;
    let mut offset = 0;
    while offset < facts.bytes {
        let chunk = snapshot.read(offset).await?;
        if chunk.is_empty() {
            return Err(damaged(format!("it ends after {offset} bytes")));
        }
        let mut encoded = Vec::new();
        let mut encode = |item| {
            match item {
                Item::Mark(mark) => {
                    let (begun, header) = SnapshotEncoder::begin(identity, &mark);
                    encoder = Some(begun);
                    encoded.push(header);
                }
                Item::Part(part) => encoded.extend(encoder.as_mut().map(|it| it.part(&part))),
            }
            Ok(())
        };
        check.push(&chunk, &mut encode).map_err(damaged)?;
        encoded.iter().try_for_each(|bytes| sink.push(bytes)).map_err(unwritable)?;
        offset += chunk.len() as u64;
        progress.copied(offset);
    }
    check.finish().map_err(damaged)?;
    encoder.iter_mut().try_for_each(|encoder| sink.push(&encoder.end())).map_err(unwritable)?;
    sink.finish().map_err(unwritable)?;
    Ok(facts)
}
