//! Final check that the replicas of a cluster with a supervisor are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::check::Unmet;
use super::connector::Connector;
use super::node_endpoints::NodeEndpoints;
use super::obstacles::{self, Obstacle};
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, NodeStatus, SupervisorClient};
use kvraft_etcd_client::{Client, Error, Reason, pb};
use kvraft_supervisor::engine::Feature;
use kvraft_types::{LogIndex, NodeId, Revision};

/// Time limit for ready replicas to have applied the same entries.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which replicas that all still advance show that another client writes.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct EqualReplicas {
    pub detail: String,
    /// False if another client wrote during the comparison.
    pub is_quiet: bool,
}

/// Checks that all replicas that have applied the same log have the same state.
pub(crate) async fn compare(
    supervisor: &Address,
    connector: &Connector,
    cut_off: &[NodeId],
    interference: &impl AsyncFn() -> Vec<Obstacle>,
) -> Result<EqualReplicas, Unmet> {
    let began = Instant::now();
    let supervisor = SupervisorClient::connect(supervisor).await?;
    let mut first = None;
    loop {
        let mut status = supervisor.status().await?;
        status.nodes.retain(|it| !cut_off.contains(&it.node));
        if status.nodes.is_empty() {
            return Err(Unmet::Unseen("no node can be reached".to_owned()));
        }
        if !connector.engine.supports(Feature::StateHash) {
            return compare_keys(&status, connector).await;
        }
        if let Some(verdict) = compare_hashes(&status) {
            return Ok(EqualReplicas { detail: verdict.map_err(Unmet::Broken)?, is_quiet: true });
        }
        let last = applied(&status);
        let first = first.get_or_insert_with(|| last.clone());
        let advances = |(node, at): (&NodeId, &LogIndex)| first.get(node).is_some_and(|it| it < at);
        if began.elapsed() >= SETTLE_TIME && !last.is_empty() && last.iter().all(advances) {
            return Ok(EqualReplicas {
                is_quiet: false,
                ..compare_keys(&status, connector).await?
            });
        }
        if began.elapsed() >= CATCH_UP_TIMEOUT {
            let applied = status.nodes.iter().map(|node| match &node.report {
                Some(report) => format!("node {} at {}", node.node, report.applied_index),
                None => format!("node {} unknown", node.node),
            });
            let all = Vec::from_iter(applied).join(", ");
            let what = format!("the replicas' applied indexes still differ: {all}");
            return Err(obstacles::timeout(&what, &interference().await));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn unseen(error: Error) -> Unmet {
    Unmet::Unseen(error.to_string())
}

/// Compares the voters' HashKV at one revision, which also works while another client writes.
async fn compare_keys(
    status: &ClusterStatus,
    connector: &Connector,
) -> Result<EqualReplicas, Unmet> {
    let end = Instant::now() + CATCH_UP_TIMEOUT;
    let mut voters = Vec::new();
    for node in NodeEndpoints::running(status).chunks(1) {
        if let Some(client) = connector.unrecorded_client(node)
            && !client.status().await.map_err(unseen)?.is_learner
        {
            voters.push((node[0].node, client));
        }
    }
    let mut has_differed = false;
    while Instant::now() < end {
        let before = revisions(&voters).await?;
        let newest = *before.iter().max().ok_or(Unmet::Unseen("no node is running".to_owned()))?;
        // After a linearizable read, a member that still lacks the revision has missed a change.
        let after = revisions(&voters).await?;
        let hashed = Vec::from_iter(after.iter().map(|it| newest.min(*it)));
        if let Some(states) = hashes(&voters, &hashed).await? {
            if states.iter().all(|state| *state == states[0]) {
                let detail = format!("{} replicas have {}", states.len(), states[0]);
                return Ok(EqualReplicas { detail, is_quiet: before == after });
            }
            // etcd's hash may differ for a moment while it compacts.
            if std::mem::replace(&mut has_differed, true) {
                let all = voters
                    .iter()
                    .zip(states)
                    .map(|((node, _), it)| format!("node {node} has {it}"));
                return Err(Unmet::Broken(Vec::from_iter(all).join(", ")));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(Unmet::Unseen("cannot compare the replicas: they never had the same compaction".to_owned()))
}

async fn revisions(voters: &[(NodeId, Client)]) -> Result<Vec<Revision>, Unmet> {
    let reads = voters.iter().map(|(_, voter)| last_revision(voter, "verify/".into()));
    futures::future::try_join_all(reads).await.map_err(Unmet::Unseen)
}

/// Describes each voter's hash at its revision. Returns `None` if a compaction came in between.
async fn hashes(
    voters: &[(NodeId, Client)],
    revisions: &[Revision],
) -> Result<Option<Vec<String>>, Unmet> {
    let mut states = Vec::new();
    let mut compactions = BTreeSet::new();
    for ((_, voter), revision) in voters.iter().zip(revisions) {
        // For the number of the compacted revision, etcd returns an error or an older hash.
        let mut answer = voter.hash_kv(Revision(0)).await.map_err(unseen)?;
        if answer.header.unwrap_or_default().revision != revision.0.cast_signed() {
            answer = match voter.hash_kv(*revision).await {
                Err(error) if Reason::Compacted.caused(&error) => return Ok(None),
                answer => answer.map_err(unseen)?,
            };
        }
        compactions.insert(answer.compact_revision);
        states.push(format!("the hash {:08x} at revision {revision}", answer.hash));
    }
    let revisions_differ = revisions.iter().any(|it| *it != revisions[0]);
    Ok((revisions_differ || compactions.len() == 1).then_some(states))
}

/// Returns the store's last revision, as confirmed by the leader. The user must be allowed to
/// read `key`.
async fn last_revision(client: &Client, key: Bytes) -> Result<Revision, String> {
    let request = pb::RangeRequest { key, count_only: true, ..Default::default() };
    let answer = client.range(request).await.map_err(|error| error.to_string())?;
    let revision = answer.header.map(|header| header.revision);
    let revision = revision.and_then(|revision| u64::try_from(revision).ok());
    revision.map(Revision).ok_or_else(|| "the response has no revision".to_owned())
}

/// Returns the last index that each node has applied.
fn applied(status: &ClusterStatus) -> BTreeMap<NodeId, LogIndex> {
    let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    reports.map(|report| (report.node, report.applied_index)).collect()
}

/// Compares the state hashes. Returns `None` while the nodes have not applied the same entries.
fn compare_hashes(status: &ClusterStatus) -> Option<Result<String, String>> {
    let alive = status.nodes.iter().filter(|node| node.state.is_alive());
    let reports: Vec<_> = alive.map(|node| node.report.as_ref()).collect::<Option<_>>()?;
    let first = reports.first()?;
    let at = first.applied_index;
    if reports.iter().any(|report| report.applied_index != at) {
        return None;
    }
    let count = reports.len();
    Some(match reports.iter().all(|report| report.state_hash == first.state_hash) {
        true => Ok(format!("{count} replicas have the state {} at {at}", first.state_hash)),
        false => {
            let hash =
                |report: &&NodeStatus| format!("node {} has {}", report.node, report.state_hash);
            let hashes: Vec<String> = reports.iter().map(hash).collect();
            Err(format!("at {at}, {}", hashes.join(", ")))
        }
    })
}
