//! An etcd that somebody else runs, as the cluster of a trial.
//!
//! That etcd may hold real data. The trial therefore reads and writes only below one new prefix,
//! injects no faults and never compacts. It also avoids two requests that damage etcd:
//!
//! - A transaction that writes and reads a compacted revision makes the members diverge
//!   (etcd-io/etcd#18667). The workload `kubernetes` therefore must not compact.
//! - A read-only transaction can crash some versions: see [`danger`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;

use super::check::Unmet;
use super::connector::Connector;
use super::credentials::ClientCredentials;
use super::experiment::{ExperimentError, FaultLog, Faults, TimedMessage};
use super::history_handle::HistoryHandle;
use super::node_endpoints::NodeEndpoints;
use super::prefixes::KeyPrefixes;
use super::quota::{NoRoom, QuotaGuard};
use super::verdict::ClusterDescription;
use super::workload::WorkloadKind;
use kvraft_checker::history::message::Id;
use kvraft_client::prefix_end;
use kvraft_config::Address;
use kvraft_config::etcd::Version;
use kvraft_etcd_client::survey::{Contact, Survey};
use kvraft_etcd_client::{Client, Error, Reason, pb};
use kvraft_kv::protocol::KeyValueClient;
use kvraft_supervisor::engine::Etcd;
use kvraft_types::NodeId;

/// Number of attempts to compare the replicas. Another client may compact the chosen revision.
const COMPARISONS: usize = 3;

/// Returns the damage that a workload can do to a version of etcd.
pub fn danger(kind: WorkloadKind, version: &str) -> Option<String> {
    let affected = Version::new(3, 5, 0)..Version::new(3, 5, 7);
    let is_exposed = matches!(kind, WorkloadKind::Transaction | WorkloadKind::Kubernetes);
    (is_exposed && affected.contains(&Version::parse(version)?)).then(|| {
        format!(
            "a read-only transaction that times out can crash etcd {version} \
             (etcd-io/etcd#14110, #14895)"
        )
    })
}

/// Numbers the voters from 1. etcd's own IDs are too large for JavaScript, and so for the report.
pub fn numbered_voters(survey: &Survey) -> impl Iterator<Item = (NodeId, &Contact)> {
    (1..).map(NodeId).zip(survey.voters())
}

/// Prefix that belongs to one trial.
#[derive(Clone)]
pub struct OwnKeys {
    pub prefix: String,
    client: Client,
}

impl OwnKeys {
    /// Chooses a new prefix, and sends nothing yet.
    pub fn new(client: Client) -> OwnKeys {
        let time = kvraft_text::unix_millis();
        let random = rand::random::<u16>();
        OwnKeys { prefix: format!("verify/{time}-{random:04x}/"), client }
    }

    /// Fails if the user may not read and write the keys, or etcd is full. A trial would then
    /// consist of refusals, and prove nothing.
    pub async fn test(&self) -> Result<(), Error> {
        self.client.range(self.range()).await?;
        self.client.put_value(self.prefix.clone(), "kvctl verify").await.map(drop)
    }

    /// Deletes the keys and returns their number. The trial's leases end by themselves.
    pub async fn delete(&self) -> Result<i64, Error> {
        let pb::RangeRequest { key, range_end, .. } = self.range();
        let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        Ok(self.client.delete_range(request).await?.deleted)
    }

    fn range(&self) -> pb::RangeRequest {
        let key = Bytes::from(self.prefix.clone());
        pb::RangeRequest { range_end: prefix_end(&key), key, ..Default::default() }
    }
}

/// Voters of the etcd, and the keys that a trial may use on them.
pub struct ForeignEtcd {
    pub(crate) voters: Vec<(NodeId, Contact)>,
    pub(crate) description: ClusterDescription,
    /// An endpoint may be a load balancer, which leads to any of these.
    pub(crate) members: Vec<Id>,
    keys: OwnKeys,
    credentials: ClientCredentials,
}

impl ForeignEtcd {
    /// `survey` must have a voter.
    pub fn new(survey: &Survey, keys: OwnKeys, credentials: ClientCredentials) -> ForeignEtcd {
        let voters: Vec<_> = numbered_voters(survey).map(|(node, it)| (node, it.clone())).collect();
        let description = ClusterDescription {
            name: survey.cluster.to_string(),
            nodes: voters.len(),
            transport: "tcp".to_owned(),
            durability: "unknown".to_owned(),
            build: format!("etcd {}", survey.versions().join("+")),
        };
        let members = survey.members.iter().map(|member| Id(member.listed.id)).collect();
        ForeignEtcd { voters, description, members, keys, credentials }
    }

    /// Fails if the store lacks the room for `rate` operations per second.
    pub async fn guard_quota(&self, rate: u32) -> Result<QuotaGuard, NoRoom> {
        QuotaGuard::measure(&self.nodes(), &self.connector(), rate).await
    }

    pub(crate) fn versions(&self) -> BTreeMap<NodeId, String> {
        let voters = self.voters.iter();
        voters.map(|(node, it)| (*node, format!("etcd {}", it.status.version))).collect()
    }

    /// Returns the nodes without addresses, because the connector knows their hosts.
    pub(crate) fn nodes(&self) -> Vec<NodeEndpoints> {
        let unused = || Address::Tcp((Ipv4Addr::UNSPECIFIED, 0).into());
        let nodes = self.voters.iter().map(|(node, _)| *node);
        nodes.map(|node| NodeEndpoints { node, client: unused(), grpc: None }).collect()
    }

    pub(crate) fn connector(&self) -> Connector {
        let hosts = self.voters.iter().map(|(node, it)| (*node, it.client.endpoint().to_owned()));
        Connector {
            credentials: self.credentials.clone(),
            engine: &Etcd,
            hosts: hosts.collect(),
            recorder: None,
        }
    }

    pub(crate) fn prefixes(&self) -> KeyPrefixes {
        let below = |name| format!("{}{name}/", self.keys.prefix);
        KeyPrefixes { keys: below("keys"), lock_service: below("locks") }
    }

    /// Compares the trial's keys, with their revisions, as each voter has them at one revision.
    /// HashKV would need the role root and read the whole database.
    pub(crate) async fn compare_replicas(&self) -> Result<String, Unmet> {
        let mut compared = self.compare_once().await;
        for _ in 1..COMPARISONS {
            if let Err(Unmet::Unseen(_)) = compared {
                compared = self.compare_once().await;
            }
        }
        compared
    }

    async fn compare_once(&self) -> Result<String, Unmet> {
        let keys = &self.keys;
        let unseen = |error: Error| Unmet::Unseen(error.to_string());
        // A member that has missed a change is a revision behind, at which all may still agree.
        let count = pb::RangeRequest { count_only: true, ..keys.range() };
        let newest = self.read_from_all(count).await.map_err(unseen)?;
        let revisions = newest.iter().map(|it| it.header.unwrap_or_default().revision);
        let revision = revisions.max().unwrap_or_default();
        let all = match self.read_from_all(pb::RangeRequest { revision, ..keys.range() }).await {
            // Before a linearizable read, a member applies everything that was committed.
            Err(error) if Reason::FutureRevision.caused(&error) => {
                let member = error.endpoint;
                return Err(Unmet::Broken(format!("{member} lacks the revision {revision}")));
            }
            all => all.map_err(unseen)?,
        };
        let compared = format!("keys {}… at revision {revision}", keys.prefix);
        match (1..).zip(&all).find(|(_, it)| it.kvs != all[0].kvs) {
            None => Ok(format!("{} replicas have the same {compared}", all.len())),
            Some((node, _)) => {
                Err(Unmet::Broken(format!("node 1 and node {node} differ in the {compared}")))
            }
        }
    }

    async fn read_from_all(
        &self,
        request: pb::RangeRequest,
    ) -> Result<Vec<pb::RangeResponse>, Error> {
        try_join_all(self.voters.iter().map(|(_, voter)| voter.client.range(request.clone()))).await
    }
}

/// Time without faults.
pub struct NoFaults {
    pub duration: Duration,
    pub clock: HistoryHandle,
}

impl Faults for NoFaults {
    async fn poll(&mut self) -> Result<Vec<TimedMessage>, ExperimentError> {
        Ok(Vec::new())
    }

    fn is_over(&self) -> bool {
        self.clock.elapsed() >= self.duration
    }

    async fn heal(&mut self) {}

    async fn log(&mut self) -> FaultLog {
        FaultLog::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transactions_on_early_versions_of_3_5_are_dangerous() {
        let versions = ["3.4.2", "3.5.0-rc.1", "3.5.6", "3.5.7", "3.5.30", "3.6.0"];
        let unsafe_for = |kind| versions.into_iter().filter(move |it| danger(kind, it).is_some());
        assert!(unsafe_for(WorkloadKind::Transaction).eq(["3.5.0-rc.1", "3.5.6"]));
        assert_eq!(unsafe_for(WorkloadKind::Kubernetes).count(), 2);
        assert_eq!(unsafe_for(WorkloadKind::Lock).count(), 0);
    }
}
