//! Connections of a trial's clients, to kvraft's nodes or to etcd's members.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::credentials::{ClientCredentials, connect};
use super::history_writer::{OperationEnd, PlannedOperation};
use super::node_endpoints::NodeEndpoints;
use super::recorder::native::RecordedClient;
use super::recorder::{EtcdTap, Recorder};
use super::workload::WorkloadReads;
use super::{client, etcd};
use kvraft_checker::history::Outcome;
use kvraft_etcd_client::tap::{tapped, with_window};
use kvraft_etcd_client::{Client, Options, Reason};
use kvraft_supervisor::engine::Driver;
use kvraft_types::NodeId;

/// Time limit for a request of the final checks, including its retries.
pub(crate) const FINAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of each stream that a slow client buffers.
const SLOW_WINDOW: u32 = 16 << 10;

#[derive(Clone, Debug)]
pub struct Connector {
    pub credentials: ClientCredentials,
    pub(crate) engine: &'static dyn Driver,
    /// Hosts and ports that replace the addresses in [`NodeEndpoints`], which cannot hold the name
    /// that a certificate is issued for.
    pub hosts: BTreeMap<NodeId, String>,
    pub(crate) recorder: Option<Rc<Recorder>>,
}

impl Connector {
    /// Creates the connector for a cluster that has a supervisor.
    pub fn new(credentials: ClientCredentials) -> Connector {
        Connector {
            engine: credentials.engine(),
            hosts: BTreeMap::new(),
            credentials,
            recorder: None,
        }
    }

    /// Returns the endpoint at which a node serves etcd's API.
    pub fn etcd_endpoint(&self, node: &NodeEndpoints) -> Option<String> {
        self.hosts.get(&node.node).cloned().or(node.grpc.map(|address| address.to_string()))
    }

    /// Creates a client of etcd's API that tries `nodes` in order, without connecting yet.
    pub fn etcd_client<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a NodeEndpoints>,
        options: Options,
    ) -> Result<Client, String> {
        self.recorded_client(nodes, options, false)
    }

    /// Same as [`Connector::etcd_client`], for a client that stops reading its streams on purpose.
    pub(crate) fn slow_etcd_client<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a NodeEndpoints>,
    ) -> Result<Client, String> {
        Ok(with_window(&self.recorded_client(nodes, Options::default(), true)?, SLOW_WINDOW))
    }

    /// Returns a client for the final checks, whose requests are not part of the history.
    pub(crate) fn unrecorded_client(&self, nodes: &[NodeEndpoints]) -> Option<Client> {
        let options = Options::default().with_timeout(FINAL_TIMEOUT);
        Some(tapped(&self.etcd_client(nodes, options).ok()?, None))
    }

    fn recorded_client<'a>(
        &self,
        nodes: impl IntoIterator<Item = &'a NodeEndpoints>,
        options: Options,
        reads_slowly: bool,
    ) -> Result<Client, String> {
        let served = nodes.into_iter().filter_map(|it| Some((it.node, self.etcd_endpoint(it)?)));
        let (ids, endpoints): (Vec<_>, Vec<_>) = served.unzip();
        let client = self.credentials.etcd_client(endpoints, options)?;
        let Some(recorder) = self.recorder.clone() else { return Ok(client) };
        let nodes = client.each().iter().map(|it| it.endpoint().to_owned()).zip(ids).collect();
        Ok(tapped(&client, Some(Rc::new(EtcdTap { recorder, nodes, reads_slowly }))))
    }

    /// Returns `None` if the node does not answer within `connect_timeout`.
    pub async fn connect(
        &self,
        node: &NodeEndpoints,
        timeout: Duration,
        connect_timeout: Duration,
    ) -> Option<NodeClients> {
        let etcd = self
            .etcd_client(
                [node],
                Options::default().with_timeout(timeout).with_attempt_timeout(timeout / 3),
            )
            .ok();
        let native = match self.engine.has_native_api() {
            true => Some(connect(&node.client, &self.credentials, timeout, connect_timeout).await?),
            false => {
                // Every write to a paused member would have an unknown outcome.
                let options = Options::default().with_timeout(connect_timeout);
                etcd.as_ref()?.with_options(options).status().await.ok()?;
                None
            }
        };
        Some(NodeClients { node: node.node, native, etcd, recorder: self.recorder.clone() })
    }
}

/// Connections of one client to one node, for each API that the node serves.
pub struct NodeClients {
    pub node: NodeId,
    native: Option<kvraft_client::Client>,
    pub(crate) etcd: Option<Client>,
    recorder: Option<Rc<Recorder>>,
}

impl NodeClients {
    /// Performs an operation, through the native API if the node has it.
    pub async fn perform(&self, planned: &PlannedOperation, reads: WorkloadReads) -> OperationEnd {
        let Some(client) = &self.native else {
            return self.perform_with_etcd_api(planned, reads).await;
        };
        let recorder = self.recorder.as_deref().map(|recorder| (recorder, self.node));
        client::perform(RecordedClient { client, recorder }, planned, reads).await
    }

    pub async fn perform_with_etcd_api(
        &self,
        planned: &PlannedOperation,
        reads: WorkloadReads,
    ) -> OperationEnd {
        let Some(client) = &self.etcd else {
            let error = Some("the node does not serve etcd's API".to_owned());
            return OperationEnd { outcome: Outcome::Failed, error };
        };
        let mut ended = etcd::perform(client, planned, reads).await;
        // Unlike kvraft, etcd may apply a write that it answers with this error.
        let is_full = |why: &String| Reason::of_text(why) == Some(Reason::NoSpace);
        if self.native.is_none() && ended.error.as_ref().is_some_and(is_full) {
            ended.outcome = Outcome::Unknown;
        }
        ended
    }
}
