//! Trial on an etcd that somebody else runs.
//!
//! That etcd may hold real data. The trial therefore reads and writes only below one new prefix,
//! injects no faults and never compacts. It also avoids two requests that damage etcd:
//!
//! - A transaction that writes and reads a compacted revision makes the members diverge
//!   (etcd-io/etcd#18667). [`Compaction::Never`] rules it out.
//! - A read-only transaction can crash some versions: see [`danger`].

use std::io::Write;
use std::net::Ipv4Addr;

use bytes::Bytes;
use futures::future::try_join_all;

use super::check::{TrialCheck, TrialError, Unmet};
use super::connector::Connector;
use super::credentials::ClientCredentials;
use super::final_checks::{self, EQUAL_REPLICAS, FinalChecks};
use super::generator::KeyPrefixes;
use super::history_handle::HistoryHandle;
use super::kubernetes::Compaction;
use super::leader_monitor::LeaderMonitor;
use super::load_generator::{LoadGenerator, add_kubernetes};
use super::node_endpoints::NodeEndpoints;
use super::verdict::{ClusterDescription, TrialRecording};
use super::workload::{Workload, WorkloadKind};
use kvraft_client::prefix_end;
use kvraft_config::Address;
use kvraft_etcd_client::survey::{Contact, Survey};
use kvraft_etcd_client::{Client, Error, pb};
use kvraft_protocol::KeyValueClient;
use kvraft_supervisor::engine::Etcd;
use kvraft_types::NodeId;

/// Returns the damage that a workload can do to a version of etcd.
pub fn danger(kind: WorkloadKind, version: &str) -> Option<String> {
    let patch: u32 = version.strip_prefix("3.5.")?.split(['-', '+']).next()?.parse().ok()?;
    (kind == WorkloadKind::Transaction && patch < 7).then(|| {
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
pub struct OwnKeys {
    pub prefix: String,
    client: Client,
}

impl OwnKeys {
    /// Chooses a new prefix, and sends nothing yet.
    pub fn new(client: Client) -> OwnKeys {
        let (time, random) = (kvraft_text::unix_millis(), rand::random::<u16>());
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

/// Trial in progress.
pub struct EtcdTrial<'a> {
    pub history_handle: HistoryHandle,
    survey: &'a Survey,
    keys: &'a OwnKeys,
    seed: u64,
    workload: Workload,
    nodes: Vec<NodeEndpoints>,
    load: LoadGenerator,
    monitor: LeaderMonitor,
}

impl<'a> EtcdTrial<'a> {
    /// Starts the clients on the voters of `survey`, which must have one. Must run on a `LocalSet`.
    pub fn start(
        survey: &'a Survey,
        keys: &'a OwnKeys,
        credentials: ClientCredentials,
        seed: u64,
        workload: Workload,
        history: Box<dyn Write>,
    ) -> EtcdTrial<'a> {
        let voters = || numbered_voters(survey);
        let unused = || Address::Tcp((Ipv4Addr::UNSPECIFIED, 0).into());
        let nodes: Vec<_> = voters()
            .map(|(node, _)| NodeEndpoints { node, client: unused(), grpc: None })
            .collect();
        let members = voters().map(|(node, it)| (node, it.client.endpoint().to_owned()));
        let connector = Connector { credentials, engine: &Etcd, hosts: members.collect() };
        let (clients, watchers) = LoadGenerator::lanes(&workload, &nodes);
        let handle = HistoryHandle::start(clients + watchers + nodes.len() as u64, Some(history));
        let below = |name| format!("{}{name}/", keys.prefix);
        let prefixes = KeyPrefixes { keys: below("keys"), lock_service: below("locks") };
        let load = LoadGenerator::start_on(&workload, seed, prefixes, &nodes, &handle, connector);
        let polled = voters().map(|(node, contact)| (node, contact.clone())).collect();
        let monitor = LeaderMonitor::start_on_etcd(polled, &handle);
        EtcdTrial { history_handle: handle, survey, keys, seed, workload, nodes, load, monitor }
    }

    pub fn add_kubernetes(&mut self) {
        add_kubernetes(&mut self.load, Compaction::Never);
    }

    /// Stops the clients, reads every key through every voter, and compares the replicas.
    pub async fn finish(self) -> Result<TrialRecording, TrialError> {
        let EtcdTrial { history_handle, survey, keys, seed, workload, nodes, load, monitor } = self;
        // The operator may have stopped a member, so its silence is no violation.
        let FinalChecks { worked, mut expectations, seen } =
            final_checks::stop_and_read(load, async { nodes.clone() }, &history_handle, false)
                .await;
        expectations.push(TrialCheck::new(EQUAL_REPLICAS, compare_replicas(survey, keys).await));
        let recording = history_handle.finish().map_err(TrialError::Recording)?;
        expectations.extend(final_checks::check_history_complete(&recording));
        Ok(TrialRecording {
            seed,
            onlookers: LoadGenerator::lanes(&workload, &nodes).1,
            workload,
            faults: Vec::new(),
            about: ClusterDescription {
                name: survey.cluster.to_string(),
                nodes: nodes.len(),
                transport: "tcp".to_owned(),
                durability: "unknown".to_owned(),
                build: format!("etcd {}", survey.versions().join("+")),
            },
            began_unix_millis: history_handle.began_unix_millis(),
            worked,
            lanes: history_handle.lanes(),
            seen,
            recording,
            injuries: Vec::new(),
            leaderships: monitor.seen(),
            casualties: monitor.disruptions(),
            expectations,
        })
    }
}

/// Compares the trial's keys, with their revisions, as each voter has them at one revision. HashKV
/// would need the role root and read the whole database.
async fn compare_replicas(survey: &Survey, keys: &OwnKeys) -> Result<String, Unmet> {
    let unseen = |error: Error| Unmet::Unseen(error.to_string());
    let newest = keys.client.range(keys.range()).await.map_err(unseen)?;
    let revision = newest.header.unwrap_or_default().revision;
    let request = pb::RangeRequest { revision, ..keys.range() };
    let reads = survey.voters().map(|it| it.client.range(request.clone()));
    let all = try_join_all(reads).await.map_err(unseen)?;
    let (prefix, count) = (&keys.prefix, all.len());
    match (1..).zip(&all).find(|(_, it)| it.kvs != all[0].kvs) {
        None => Ok(format!("{count} replicas have the same keys {prefix}… at revision {revision}")),
        Some((node, _)) => Err(Unmet::Broken(format!(
            "node 1 and node {node} differ in the keys {prefix}… at revision {revision}"
        ))),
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
        assert_eq!(unsafe_for(WorkloadKind::Lock).count(), 0);
    }
}
