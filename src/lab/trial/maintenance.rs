//! Requests that go to the nodes themselves: compaction, defragmentation, bursts and forced
//! snapshots.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use tokio::time::timeout;

use super::credentials::ClientCredentials;
use super::etcd_workloads::groups::Compaction;
use super::scenario_observation::leader_of;
use kvraft_chaos::scenario::action::{AdminStep, StepAction};
use kvraft_chaos::scenario::{Scenario, Step};
use kvraft_client::prefix_end;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::{ClusterStatus, ControlError, NodeClient, discard_log};
use kvraft_etcd_client::{Client, Options, Reason, pb};
use kvraft_supervisor::consent::Consent;
use kvraft_supervisor::remote::ClientAccess;
use kvraft_types::NodeId;

/// A burst has more entries than the clients write during an election, and about the size of a
/// small segment. Its keys are so many that a store deletes them in steps.
const BURST_ENTRIES: usize = 200;
const BURST_KEYS_PER_ENTRY: usize = 6;
const BURST_VALUE_BYTES: usize = 256;
const BURST_PREFIX: &str = "verify/burst/";

pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
/// Size above which a run would spend most of its time on forced snapshots.
const MAX_SNAPSHOT_BYTES: u64 = 256 << 20;

/// Node to compact through, to defragment, or to send a burst to.
pub struct Target {
    node: NodeId,
    client: Client,
}

impl Target {
    pub fn new(
        node: NodeId,
        status: &ClusterStatus,
        credentials: &ClientCredentials,
        timeout: Duration,
    ) -> Result<Target, String> {
        let address = status.node(node).and_then(|state| state.grpc);
        let address = address.ok_or_else(|| format!("node {node} does not serve etcd's API"))?;
        let options = Options::default().with_timeout(timeout).with_attempt_timeout(timeout);
        Ok(Target { node, client: credentials.etcd_client([address.to_string()], options)? })
    }

    /// Discards the history of all keys, except for the `keep` revisions before the node's last.
    pub async fn compact(self, keep: u64) -> Result<String, String> {
        let status = self.client.status().await.map_err(|error| error.to_string())?;
        let revision = (status.header.unwrap_or_default().revision - keep.cast_signed()).max(1);
        match self.client.compact(pb::CompactionRequest { revision, physical: true }).await {
            Err(error) if !Reason::Compacted.caused(&error) => Err(error.to_string()),
            _ => Ok(format!("the history before revision {revision} is compacted")),
        }
    }

    /// Deletes the keys of the last burst, and writes them again with many requests at once. Waits
    /// for those until the timeout.
    pub(crate) async fn burst(self) -> Result<String, String> {
        let key = Bytes::from(BURST_PREFIX);
        let range_end = prefix_end(&key);
        let deletion =
            self.client.delete_range(pb::DeleteRangeRequest { key, range_end, prev_kv: true });
        let value = Bytes::from(vec![b'x'; BURST_VALUE_BYTES]);
        let write = |entry| {
            let puts = (0..BURST_KEYS_PER_ENTRY).map(|number| {
                let key = format!("{BURST_PREFIX}{number}/{entry}").into();
                let put = pb::PutRequest { key, value: value.clone(), ..Default::default() };
                pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
            });
            self.client.txn(pb::TxnRequest { success: puts.collect(), ..Default::default() })
        };
        let _ = tokio::join!(deletion, join_all((0..BURST_ENTRIES).map(write)));
        Ok("done".to_owned())
    }

    pub async fn defragment(self) -> Result<String, String> {
        self.client.defragment().await.map_err(|error| error.to_string())?;
        Ok(format!("node {} is defragmented", self.node))
    }
}

/// Allows a workload to compact if the scenario does. It must have passed [`check_allowed`].
pub fn compaction(scenario: &Scenario) -> Compaction {
    match scenario.steps.iter().any(|step| step.action == StepAction::Admin(AdminStep::Compact)) {
        true => Compaction::Allowed,
        false => Compaction::Never,
    }
}

/// Refuses a scenario with a lasting change that lacks consent. Also refuses maintenance and
/// commands for a cluster on other machines, or for a protected one without `yes`.
pub fn check_allowed(
    scenario: &Scenario,
    status: &ClusterStatus,
    yes: bool,
) -> Result<(), ControlError> {
    let is_maintenance = |step: &&Step| {
        matches!(step.action, StepAction::Admin(AdminStep::Compact | AdminStep::Defragment { .. }))
    };
    let directory = ClusterDirectory::at(&status.directory);
    let directory = directory.map_err(|why| ControlError::Refused(why.to_string().into()))?;
    let consent = Consent::of(&directory, yes);
    for step in &scenario.steps {
        let refuse = |why| format!("`{}`: {why}, or --up for a temporary cluster", step.text);
        let checked = consent.check(step.action.lasting_change());
        checked.map_err(|why| ControlError::Refused(refuse(why).into()))?;
    }
    let is_local = |step: &&Step| is_maintenance(step) || step.is_awaited;
    let Some(step) = scenario.steps.iter().find(is_local) else { return Ok(()) };
    let needs = if ClientAccess::read(&directory).is_some() {
        "a cluster that `kvctl cluster up` has started"
    } else if !yes && ClusterConfig::read(&directory.cluster_toml()).is_ok_and(|it| it.protected) {
        "--yes, because this cluster is protected"
    } else {
        return Ok(());
    };
    Err(ControlError::Refused(format!("`{}` needs {needs}", step.text).into()))
}

/// Returns the work of making all nodes take a snapshot and discard the entries that it covers. Any
/// node may lead when a follower returns. A failure does no harm.
pub(crate) fn discard_logs(
    status: &ClusterStatus,
    limit: Duration,
) -> Result<impl Future<Output = Result<String, String>> + use<>, String> {
    if leader_of(status).is_none_or(|leader| leader.snapshot_bytes > MAX_SNAPSHOT_BYTES) {
        return Err("there is no leader with a small snapshot".to_owned());
    }
    let requests = status.nodes.iter().map(|node| {
        let id = node.node;
        let address = node.control.clone();
        timeout(limit, async move {
            discard_log(&NodeClient::connect(id, &address).await?, SNAPSHOT_TIMEOUT).await
        })
    });
    Ok(join_all(requests).map(|_| Ok("done".to_owned())))
}
