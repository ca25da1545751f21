//! Final checks after the last fault: the cluster must recover, and all data must be there.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::check::{TrialCheck, Unmet};
use super::connector::{Connector, FINAL_TIMEOUT};
use super::disturbances::ActionKind;
use super::exposure::Untested;
use super::history_handle::HistoryHandle;
use super::history_writer::{Invocation, PlannedOperation, RecordedHistory};
use super::leader_monitor::LeaderMonitor;
use super::load_generator::LoadGenerator;
use super::node_endpoints::NodeEndpoints;
use super::obstacles::{self, Obstacle};
use super::prefixes::{KeyPrefixes, lease_id_range};
use super::recorder::Recorder;
use super::recovery::Recovery;
use super::replicas::compare;
use super::watch_observations::WatchObservations;
use super::wording::node_list;
use super::workload::WorkloadReads;
use kvraft_chaos::scenario::ExpectationResult;
use kvraft_checker::history::{Call, Outcome};
use kvraft_client::prefix_end;
use kvraft_config::Address;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::pb;
use kvraft_supervisor::engine::Feature;
use kvraft_types::NodeId;

/// Time limit for the recovered cluster to serve writes and every other kind of request.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for leases to end without keep-alives. They live for up to four seconds, and a new
/// leader restarts their time.
const LEASE_EXPIRY_TIMEOUT: Duration = Duration::from_secs(15);
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const LEASES: &str = "leases";
const NO_NODE: &str = "no node can be reached";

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
    /// Observations of the watches, if there were any.
    pub seen: Option<WatchObservations>,
}

/// Nodes that the final checks have reached.
pub struct CheckedNodes {
    pub count: usize,
    /// Nodes that a user keeps from being checked.
    pub omitted: Option<Untested>,
    /// Check that a user has kept from finishing, and that the verdict does without.
    pub hindered: Option<Untested>,
}

/// Performs the final checks, after the last fault has ended:
///
/// 1. The cluster recovers.
/// 2. It serves writes and every other kind of request again, and the clients stop.
/// 3. Leases end by themselves.
/// 4. Every key is read through every running node, or through those in `known` if the supervisor
///    does not respond.
/// 5. The watches reach the last write.
/// 6. The replicas are compared.
/// 7. No term had more than one leader. In a Byzantine cluster: only liars are convicted.
/// 8. No node has exited without a fault.
pub async fn run_final_checks(
    supervisor: &Address,
    known: &[NodeEndpoints],
    load: LoadGenerator,
    history_handle: &HistoryHandle,
    monitor: &LeaderMonitor,
    evidence_beside: Option<&Path>,
) -> (FinalChecks, CheckedNodes) {
    let began = history_handle.now();
    let Recovery { outcome, omitted, obstacles } = Recovery::wait(supervisor).await;
    let untested = (!omitted.is_empty()).then(|| Untested {
        name: format!("final checks of {}", node_list(&omitted)),
        why: format!("left out because of {}", obstacles::describe(&obstacles)),
    });
    // Returns the obstacles that may have made a check time out. A node that was stopped all along
    // hinders none, because clients skip it at once.
    let interference = async || {
        let mut seen = monitor.obstacles_in(began..history_handle.now()).await;
        seen.retain(|it| {
            !(matches!(it, Obstacle::Action(ActionKind::Stop, _)) && obstacles.contains(it))
        });
        seen
    };
    let recovery = TrialCheck::new("recovery", outcome);
    let can_see = recovery.held != ExpectationResult::Unknown;
    let may_lie = !load.connector.credentials.witnesses.is_empty();
    let mut nodes = running(supervisor).await.unwrap_or_else(|| known.to_vec());
    nodes.retain(|it| !omitted.contains(&it.node));
    let mut checked = CheckedNodes { count: nodes.len(), omitted: untested, hindered: None };
    let etcd_workloads = load.etcd_workloads.clone();
    let connector = load.connector.clone();
    let mut checks = stop_and_read(load, nodes, history_handle, monitor, can_see).await;
    checks.expectations.insert(0, recovery);
    let seen = interference().await;
    // Each new leader renews all leases, so faults that go on may keep them alive for ever.
    let is_hindered = |check: &mut TrialCheck| {
        check.name == LEASES && check.held != ExpectationResult::Yes && !seen.is_empty()
    };
    checked.hindered = checks.expectations.extract_if(.., is_hindered).next().map(|_| Untested {
        name: "expiry of all leases at the end".to_owned(),
        why: format!("left out because of {}", obstacles::describe(&seen)),
    });
    for check in checks.expectations.iter_mut().filter(|it| it.held == ExpectationResult::No) {
        *check = TrialCheck::new(check.name, Err(obstacles::timeout(&check.detail, &seen)));
    }
    let mut compared = compare(supervisor, &connector, &omitted, &interference).await;
    let mut follows_failed_transaction = false;
    // The transaction below would conceal an earlier difference, or race with other writes: those
    // of another client, or old ones that an obstacle holds back.
    if let Some(workloads) = etcd_workloads
        && compared.as_ref().is_ok_and(|equal| equal.is_quiet)
        && interference().await.is_empty()
    {
        let again = compare(supervisor, &connector, &omitted, &interference);
        compared = match workloads.fail_on_compacted_read(again).await {
            Some(Err(Unmet::Broken(how))) => {
                follows_failed_transaction = true;
                Err(Unmet::Broken(format!("after a failed transaction, {how}")))
            }
            Some(again) => again,
            None => compared,
        };
    }
    let equality = TrialCheck::new(EQUAL_REPLICAS, compared.map(|it| it.detail));
    checks.expectations.push(TrialCheck { follows_failed_transaction, ..equality });
    checks.expectations.push(match may_lie {
        false => monitor.one_leader_a_term(),
        true => TrialCheck::new(
            "evidence",
            super::convictions::check(supervisor, evidence_beside).await,
        ),
    });
    if !connector.credentials.is_on_other_machines() {
        checks.expectations.push(monitor.check_exits());
    }
    (checks, checked)
}

/// Performs steps 2 to 5 of [`run_final_checks`], which need no supervisor. `can_see` is true if
/// the nodes are known to run.
pub(super) async fn stop_and_read(
    load: LoadGenerator,
    nodes: Vec<NodeEndpoints>,
    history_handle: &HistoryHandle,
    monitor: &LeaderMonitor,
    can_see: bool,
) -> FinalChecks {
    load.use_only(&nodes);
    if !nodes.is_empty() {
        wait_for_service(&load, history_handle).await;
    }
    let recorder = load.connector.recorder.as_deref().filter(|_| !load.is_stopped());
    let service = recorder.map(|it| match &nodes[..] {
        [] => TrialCheck::new("service", Err(Unmet::Unseen(NO_NODE.to_owned()))),
        _ => check_service(it, can_see && monitor.is_calm_now()),
    });
    let worked = Duration::from_nanos(history_handle.now());
    let connector = &load.connector.clone();
    let prefixes = load.prefixes.clone();
    let etcd_workloads = load.etcd_workloads.clone();
    let lanes = load.reader_lanes.clone();
    let has_leases = load.has_leases;
    load.stop().await;
    let voters = without_learners(&nodes, connector).await;
    // A learner serves linearizable reads only through the native API.
    let nodes = if connector.engine.has_native_api() { nodes } else { voters.clone() };
    let mut expectations = vec![history_handle.check_writes()];
    expectations.extend(service);
    if has_leases {
        expectations.push(TrialCheck::new(
            LEASES,
            check_leases_expire(&prefixes, &voters, connector, history_handle).await,
        ));
    }
    let keys = history_handle.keys();
    expectations
        .push(read_everywhere(&keys, &nodes, connector, &lanes, history_handle, can_see).await);
    if let Some(workloads) = &etcd_workloads {
        expectations.extend(workloads.finish(&nodes).await);
    }
    let seen = etcd_workloads.and_then(|workloads| workloads.observations());
    FinalChecks { worked, expectations, seen }
}

/// Keeps a node that does not answer, so that the following checks report it.
async fn without_learners(nodes: &[NodeEndpoints], connector: &Connector) -> Vec<NodeEndpoints> {
    let answers = nodes.chunks(1).map(|node| async move {
        let Some(member) = connector.unrecorded_client(node) else { return false };
        member.status().await.is_ok_and(|status| status.is_learner)
    });
    let answers = join_all(answers).await;
    let voters = nodes.iter().zip(answers).filter(|(_, is_learner)| !is_learner);
    voters.map(|(node, _)| node.clone()).collect()
}

/// Lets the clients continue until the cluster has shown that it serves them. A short run may have
/// spent all its time in a fault, or on a busy machine.
async fn wait_for_service(load: &LoadGenerator, history_handle: &HistoryHandle) {
    let recorder = load.connector.recorder.as_deref();
    let end = Instant::now() + SERVICE_TIMEOUT;
    recorder.iter().for_each(|it| it.service.borrow_mut().mark_recovery());
    let is_proven = || {
        history_handle.check_writes().held == ExpectationResult::Yes
            && recorder.is_none_or(|it| it.service.borrow().is_proven())
    };
    while !is_proven() && !load.is_stopped() && Instant::now() < end {
        sleep(POLL_INTERVAL).await;
    }
}

/// A cluster that has stopped serving a request is wrong if it is known to be healthy. One that
/// has never served it may lack the feature, or the clients may lack the right.
fn check_service(recorder: &Recorder, is_healthy: bool) -> TrialCheck {
    let served = match recorder.service.borrow().check() {
        Ok(kinds) => Ok(format!("{kinds} kinds of request were served, and none keeps failing")),
        Err(outage) if outage.is_new && is_healthy => Err(Unmet::Broken(outage.description)),
        Err(outage) => Err(Unmet::Unseen(outage.description)),
    };
    TrialCheck::new("service", served)
}

/// Returns the running nodes, without those that were stopped on purpose.
async fn running(supervisor: &Address) -> Option<Vec<NodeEndpoints>> {
    Some(NodeEndpoints::running(
        &SupervisorClient::connect(supervisor).await.ok()?.status().await.ok()?,
    ))
}

/// Checks that all leases end without keep-alives, and that their keys disappear.
async fn check_leases_expire(
    prefixes: &KeyPrefixes,
    nodes: &[NodeEndpoints],
    connector: &Connector,
    history_handle: &HistoryHandle,
) -> Result<String, Unmet> {
    let began = Instant::now();
    let Some(client) = connector.unrecorded_client(nodes) else {
        return Err(Unmet::Unseen(NO_NODE.to_owned()));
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
        for prefix in [prefixes.objects(), prefixes.lock_service.clone()] {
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

/// Reads each key once through each node, with all nodes in parallel. A node that does not respond
/// is a violation only if it was known to run: `seen` is true if the supervisor responded.
async fn read_everywhere(
    keys: &[String],
    nodes: &[NodeEndpoints],
    connector: &Connector,
    lanes: &BTreeMap<NodeId, u64>,
    history_handle: &HistoryHandle,
    seen: bool,
) -> TrialCheck {
    let readers = nodes.iter().map(|node| async move {
        let lane = lanes.get(&node.node).copied().unwrap_or(history_handle.lanes() - 1);
        let missing = read_at(keys, node, connector, lane, history_handle).await;
        (missing > 0).then(|| format!("node {} left {missing} unanswered", node.node))
    });
    let missing: Vec<String> = join_all(readers).await.into_iter().flatten().collect();
    let all = nodes.len();
    let done = match missing.is_empty() && !nodes.is_empty() {
        true => Ok(format!("every value was read through each of {all} nodes")),
        false => {
            let missing = if nodes.is_empty() { NO_NODE.into() } else { missing.join(", ") };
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
    let Some(client) = connector.connect(node, FINAL_TIMEOUT, FINAL_TIMEOUT).await else {
        return keys.len();
    };
    let process = history_handle.process(lane);
    for (index, key) in keys.iter().enumerate() {
        let planned = PlannedOperation { key: key.clone(), call: Call::Read };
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
