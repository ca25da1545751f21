//! Final checks after the last fault: the cluster must recover, and all data must be there.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::check::{TrialCheck, Unmet};
use super::connector::Connector;
use super::generator::{KeyPrefixes, lease_id_range};
use super::history_handle::HistoryHandle;
use super::history_writer::{Invocation, RecordedHistory};
use super::leader_monitor::LeaderMonitor;
use super::load_generator::{LoadGenerator, StoppedLoad};
use super::node_endpoints::NodeEndpoints;
use super::partial_recovery::check_partial_recovery;
use super::planned_operation::PlannedOperation;
use super::recovery::check_recovery;
use super::watchers::WatchObservations;
use super::workload::{WorkloadKind, WorkloadReads};
use kvraft_checker::history::{Call, Outcome};
use kvraft_client::prefix_end;
use kvraft_config::Address;
use kvraft_control::{ClusterStatus, NodeStatus, SupervisorClient};
use kvraft_etcd_client::{Client, Options, pb};
use kvraft_scenario::ExpectationResult;
use kvraft_supervisor::engine::Feature;
use kvraft_types::{LogIndex, NodeId, Revision};

/// Time limit for a cluster without faults to become ready.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for the first acknowledged write after the recovery, if there was none before.
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for a final read, including its retries.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for ready replicas to have applied the same entries.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for leases to end without keep-alives. They live for up to four seconds, and a new
/// leader restarts their time.
const LEASE_EXPIRY_TIMEOUT: Duration = Duration::from_secs(15);
const OTHER_WRITER: &str = "cannot compare the replicas: another client keeps writing";
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Reports a history that lacks requests or responses. Returns `None` if it is complete.
pub fn check_history_complete(recording: &RecordedHistory) -> Option<TrialCheck> {
    let problem = recording.trouble.clone()?;
    Some(TrialCheck::new("history", Err(Unmet::Unseen(problem))))
}

/// Results of the final checks.
pub struct FinalChecks {
    /// Time from the start until the clients were stopped.
    pub worked: Duration,
    pub expectations: Vec<TrialCheck>,
    /// Observations of the watch clients, if there were any.
    pub seen: Option<WatchObservations>,
}

/// Performs the final checks, after the last fault has ended:
///
/// 1. The cluster recovers.
/// 2. The clients stop. At least one of their writes was acknowledged.
/// 3. Leases end by themselves.
/// 4. The watch clients reach the last revision.
/// 5. Every key is read through every running node, or through those in `known` if the supervisor
///    does not respond.
/// 6. The replicas are compared.
/// 7. No term had more than one leader. In a Byzantine cluster: only liars are convicted.
pub async fn run_final_checks(
    supervisor: &Address,
    known: &[NodeEndpoints],
    load: LoadGenerator,
    history_handle: &HistoryHandle,
    monitor: &LeaderMonitor,
    evidence_beside: Option<&Path>,
) -> FinalChecks {
    let began = history_handle.began_unix_millis();
    let (recovery, cut_off) =
        match check_partial_recovery(supervisor, began, RECOVERY_TIMEOUT).await {
            Some(partial) => partial,
            None => (check_recovery(supervisor, began, RECOVERY_TIMEOUT).await, Vec::new()),
        };
    let can_see = recovery.held != ExpectationResult::Unknown && cut_off.is_empty();
    let may_lie = !load.connector.credentials.witnesses.is_empty();
    let nodes = async {
        let mut nodes = running(supervisor).await.unwrap_or_else(|| known.to_vec());
        nodes.retain(|it| !cut_off.contains(&it.node));
        nodes
    };
    let objects = load.objects.clone();
    let connector = load.connector.clone();
    let mut checks = stop_and_read(load, nodes, history_handle, can_see).await;
    checks.expectations.insert(0, recovery);
    let mut compared = compare(supervisor, &connector, &cut_off).await;
    // The transaction below would conceal an earlier difference, or race with another client.
    if let Some(objects) = objects.filter(|_| compared.is_ok()) {
        let again = compare(supervisor, &connector, &cut_off);
        compared = match objects.fail_on_compacted_read(again).await {
            Some(Err(Unmet::Broken(how))) => {
                Err(Unmet::Broken(format!("{AFTER_FAILED_TRANSACTION}, {how}")))
            }
            Some(again) => again,
            None => compared,
        };
    }
    checks.expectations.push(TrialCheck::new(EQUAL_REPLICAS, compared));
    checks.expectations.push(match may_lie {
        false => monitor.one_leader_a_term(),
        true => TrialCheck::new(
            "evidence",
            super::convictions::check(supervisor, evidence_beside).await,
        ),
    });
    checks
}

/// Performs steps 2 to 5 of [`run_final_checks`], which need no supervisor. `can_see` is true if
/// the nodes are known to run.
pub(super) async fn stop_and_read(
    load: LoadGenerator,
    nodes: impl Future<Output = Vec<NodeEndpoints>>,
    history_handle: &HistoryHandle,
    can_see: bool,
) -> FinalChecks {
    wait_for_a_write(history_handle).await;
    let worked = Duration::from_nanos(history_handle.now());
    let connector = &load.connector.clone();
    let prefixes = load.prefixes.clone();
    let objects = load.objects.clone();
    let StoppedLoad { prefix, has_leases, lane, watchers } = load.stop().await;
    let nodes = nodes.await;
    let voters = without_learners(&nodes, connector).await;
    // A learner serves linearizable reads only through the native API.
    let nodes = if connector.engine.has_native_api() { nodes } else { voters.clone() };
    let mut expectations = vec![history_handle.check_writes()];
    if has_leases {
        expectations.push(TrialCheck::new(
            "leases",
            check_leases_expire(&prefixes, &voters, connector, history_handle).await,
        ));
    }
    let mut seen = None;
    if let Some(watchers) = watchers {
        let last = match etcd(&nodes, connector) {
            Some(client) => last_revision(&client, (prefix + "\0").into()).await,
            None => Err("no node serves etcd's API".to_owned()),
        };
        let watched = watchers.finish(last).await;
        seen = Some(watched.0);
        expectations.push(watched.1);
    }
    let keys = history_handle.keys();
    expectations
        .push(read_everywhere(&keys, &nodes, connector, lane, history_handle, can_see).await);
    if let Some(objects) = objects {
        expectations.push(objects.finish().await);
    }
    FinalChecks { worked, expectations, seen }
}

/// Keeps a node that does not answer, so that the following checks report it.
async fn without_learners(nodes: &[NodeEndpoints], connector: &Connector) -> Vec<NodeEndpoints> {
    let answers = nodes.chunks(1).map(|node| async move {
        let Some(member) = etcd(node, connector) else { return false };
        member.status().await.is_ok_and(|status| status.is_learner)
    });
    let answers = join_all(answers).await;
    let voters = nodes.iter().zip(answers).filter(|(_, is_learner)| !is_learner);
    voters.map(|(node, _)| node.clone()).collect()
}

/// Lets the clients continue until a write is acknowledged. A short run may have spent all its time
/// in a fault, or on a busy machine.
async fn wait_for_a_write(history_handle: &HistoryHandle) {
    let end = Instant::now() + FIRST_WRITE_TIMEOUT;
    while history_handle.check_writes().held != ExpectationResult::Yes && Instant::now() < end {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the running nodes, without those that were stopped on purpose.
async fn running(supervisor: &Address) -> Option<Vec<NodeEndpoints>> {
    Some(NodeEndpoints::running(
        &SupervisorClient::connect(supervisor).await.ok()?.status().await.ok()?,
    ))
}

/// Returns a client that tries all nodes with etcd's API, one after the other.
fn etcd(nodes: &[NodeEndpoints], connector: &Connector) -> Option<Client> {
    connector.etcd_client(nodes, Options { timeout: READ_TIMEOUT, ..Options::default() }).ok()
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

/// Checks that all leases end without keep-alives, and that their keys disappear.
async fn check_leases_expire(
    prefixes: &KeyPrefixes,
    nodes: &[NodeEndpoints],
    connector: &Connector,
    history_handle: &HistoryHandle,
) -> Result<String, Unmet> {
    let began = Instant::now();
    let Some(client) = etcd(nodes, connector) else {
        return Err(Unmet::Unseen("no node serves etcd's API".to_owned()));
    };
    let ours = lease_id_range(history_handle.began_unix_millis());
    loop {
        // Each member is asked first, and then the store as a whole.
        let mut living = Vec::new();
        for member in client.each() {
            let all = member.leases().await.map_err(|error| Unmet::Unseen(error.to_string()))?;
            living.extend(all.into_iter().filter(|lease| ours.contains(&lease.0)));
        }
        let mut keys = 0;
        for prefix in [prefixes.keys.clone(), prefixes.lock_service.clone()] {
            let key = Bytes::from(prefix);
            let range_end = prefix_end(&key);
            // With `keys_only`, etcd 3.7 omits the leases (etcd-io/etcd#22209).
            let request = pb::RangeRequest { key, range_end, ..Default::default() };
            let answer = client.range(request).await;
            let answer = answer.map_err(|error| Unmet::Unseen(error.to_string()))?;
            keys += answer.kvs.iter().filter(|kv| kv.lease != 0).count();
        }
        if living.is_empty() && keys == 0 {
            let millis = began.elapsed().as_millis();
            return Ok(format!(
                "all leases and their keys were gone {millis} ms after the clients stopped"
            ));
        }
        if began.elapsed() >= LEASE_EXPIRY_TIMEOUT {
            living.sort_unstable();
            living.dedup();
            let count = living.len();
            let why = format!("{count} leases and {keys} keys remain without keep-alives");
            // etcd lengthens leases according to its election timeout, which is not known here.
            if !connector.engine.supports(Feature::ExactLeases)
                && let Some(lease) = living.last()
                && let Ok(Some(left)) = client.lease_ttl(*lease, false).await
                && (!left.ttl.is_zero() || left.granted * 2 > LEASE_EXPIRY_TIMEOUT)
            {
                return Err(Unmet::Unseen(format!("{why}, but etcd has given them more time")));
            }
            return Err(Unmet::Broken(why));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads each key once through each node, with all nodes in parallel. The readers use the lanes of
/// `history_handle` from `lane` on. A node that does not respond is a violation only if it was
/// known to run: `seen` is true if the supervisor responded.
async fn read_everywhere(
    keys: &[String],
    nodes: &[NodeEndpoints],
    connector: &Connector,
    lane: u64,
    history_handle: &HistoryHandle,
    seen: bool,
) -> TrialCheck {
    let readers = (lane..).zip(nodes).map(|(lane, node)| async move {
        let missing = read_at(keys, node, connector, lane, history_handle).await;
        (missing > 0).then(|| format!("node {} left {missing} unanswered", node.node))
    });
    let missing: Vec<String> = join_all(readers).await.into_iter().flatten().collect();
    let all = nodes.len();
    let done = match missing.is_empty() && !nodes.is_empty() {
        true => Ok(format!("every value was read through each of {all} nodes")),
        false => {
            let missing =
                if nodes.is_empty() { "no node is running".into() } else { missing.join(", ") };
            let why = format!("of {} reads through each node, {missing}", keys.len());
            Err(if seen { Unmet::Broken(why) } else { Unmet::Unseen(why) })
        }
    };
    TrialCheck::new("final reads", done)
}

/// Returns the number of keys that could not be read through `node`. The first failure ends the
/// reads, because it has already used up the time limit.
async fn read_at(
    keys: &[String],
    node: &NodeEndpoints,
    connector: &Connector,
    lane: u64,
    history_handle: &HistoryHandle,
) -> usize {
    let Some(client) = connector.connect(node, READ_TIMEOUT, READ_TIMEOUT).await else {
        return keys.len();
    };
    let process = history_handle.process(lane);
    for (index, key) in keys.iter().enumerate() {
        let planned = PlannedOperation::of(WorkloadKind::Register, key, Call::Read);
        let invocation = Invocation { process, node: client.node.0, operation: planned };
        history_handle.invoke(&invocation);
        let ended = client.perform(&invocation.operation, WorkloadReads::Linearizable).await;
        history_handle.complete(&invocation, &ended);
        if !matches!(ended.outcome, Outcome::Ok { .. }) {
            return keys.len() - index;
        }
    }
    0
}

/// Name of the check for equal replicas.
pub const EQUAL_REPLICAS: &str = "equal replicas";
/// Beginning of that check's detail, if the replicas were equal until the trial's last request.
pub(crate) const AFTER_FAILED_TRANSACTION: &str = "after a failed transaction";

/// Checks that all replicas that have applied the same log have the same state.
async fn compare(
    supervisor: &Address,
    connector: &Connector,
    cut_off: &[NodeId],
) -> Result<String, Unmet> {
    let end = Instant::now() + CATCH_UP_TIMEOUT;
    let supervisor = SupervisorClient::connect(supervisor).await?;
    let reachable = async || {
        let mut status = supervisor.status().await?;
        status.nodes.retain(|it| !cut_off.contains(&it.node));
        match status.nodes.is_empty() {
            true => Err(Unmet::Unseen("no node can be reached".to_owned())),
            false => Ok(status),
        }
    };
    let status = reachable().await?;
    if !connector.engine.supports(Feature::StateHash) {
        return compare_etcds(&NodeEndpoints::running(&status), connector, end).await;
    }
    let first = applied(&status);
    loop {
        let status = reachable().await?;
        if let Some(verdict) = compare_hashes(&status) {
            return verdict.map_err(Unmet::Broken);
        }
        if Instant::now() >= end {
            let last = applied(&status);
            let advances =
                |(node, at): (&NodeId, &LogIndex)| first.get(node).is_some_and(|it| it < at);
            if !last.is_empty() && last.iter().all(advances) {
                return Err(Unmet::Unseen(OTHER_WRITER.to_owned()));
            }
            let applied = status.nodes.iter().map(|node| match &node.report {
                Some(report) => format!("node {} at {}", node.node, report.applied_index),
                None => format!("node {} unknown", node.node),
            });
            let applied: Vec<String> = applied.collect();
            let all = applied.join(", ");
            return Err(Unmet::Broken(format!(
                "the replicas' applied indexes still differ: {all}"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Compares the revisions and HashKV of etcd's voters, whose status has no hash.
async fn compare_etcds(
    nodes: &[NodeEndpoints],
    connector: &Connector,
    end: Instant,
) -> Result<String, Unmet> {
    let unseen = |error: kvraft_etcd_client::Error| Unmet::Unseen(error.to_string());
    let client = etcd(nodes, connector).ok_or(Unmet::Unseen("no node is running".to_owned()))?;
    let mut before = Vec::new();
    loop {
        let mut states = Vec::new();
        for (node, member) in nodes.iter().zip(client.each()) {
            if member.status().await.map_err(unseen)?.is_learner {
                continue;
            }
            // After a linearizable read, the member has applied everything that was committed.
            last_revision(&member, "verify/".into()).await.map_err(Unmet::Unseen)?;
            let answer = member.hash_kv(Revision(0)).await.map_err(unseen)?;
            let revision = answer.header.unwrap_or_default().revision;
            states
                .push((node.node, format!("the hash {:08x} at revision {revision}", answer.hash)));
        }
        if let Some((_, first)) = states.first()
            && states.iter().all(|(_, state)| state == first)
        {
            return Ok(format!("{} replicas have {first}", states.len()));
        }
        // Two equal rounds show that no write came between the answers of two members.
        if states == before && !states.is_empty() {
            let all: Vec<_> =
                states.iter().map(|it| format!("node {} has {}", it.0, it.1)).collect();
            return Err(Unmet::Broken(all.join(", ")));
        }
        if Instant::now() >= end {
            return Err(Unmet::Unseen(OTHER_WRITER.to_owned()));
        }
        before = states;
        sleep(POLL_INTERVAL).await;
    }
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
