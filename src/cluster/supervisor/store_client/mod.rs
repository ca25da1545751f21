//! One client for the data of kvraft and of etcd. It returns the native client's results for both,
//! so a command prints the same for both. [`probe`] finds out which of them serves some endpoints.

mod access;
mod etcd;
pub mod messages;
pub mod probe;

use std::time::Duration;

use bytes::Bytes;

pub use access::Access;
use etcd::EtcdStore;
use kvraft_client::{CasResponse, Client, ClientError, DeleteResponse};
use kvraft_kv::protocol::Consistency;
use kvraft_kv::{Answer, Expected, LeaseStatus, Operation, Outcome, Query};
use kvraft_net::tls::Credentials;
use kvraft_types::{LeaseId, NodeId};

/// Nodes behind a client's endpoints.
pub struct Servers {
    pub nodes: usize,
    pub running: usize,
    /// Program and version.
    pub build: Option<String>,
    /// Name of the transport, if there is only one that they can use.
    pub transport: Option<&'static str>,
}

#[derive(Clone)]
pub struct StoreClient(Api);

#[derive(Clone)]
enum Api {
    Native(Client),
    Etcd(EtcdStore),
}

impl From<Client> for StoreClient {
    fn from(client: Client) -> StoreClient {
        StoreClient(Api::Native(client))
    }
}

impl From<kvraft_etcd_client::Client> for StoreClient {
    fn from(client: kvraft_etcd_client::Client) -> StoreClient {
        StoreClient(Api::Etcd(EtcdStore::new(client)))
    }
}

impl StoreClient {
    /// Describes the nodes. Those of kvraft count as running once their greetings have arrived.
    pub async fn servers(&self, tls: Option<&Credentials>) -> Servers {
        match &self.0 {
            Api::Native(client) => {
                let hellos = client.hellos();
                let build = hellos.first().map(|hello| hello.build.clone());
                let nodes = client.endpoints().len();
                Servers { nodes, running: hellos.len(), build, transport: None }
            }
            Api::Etcd(etcd) => etcd.servers(tls).await,
        }
    }

    /// Returns the number of greetings so far. etcd sends none.
    pub fn greetings(&self) -> usize {
        match &self.0 {
            Api::Native(client) => client.hellos().len(),
            Api::Etcd(_) => 0,
        }
    }

    pub async fn write(&self, operation: Operation) -> Result<Outcome, ClientError> {
        match &self.0 {
            Api::Native(client) => client.write(operation).await,
            Api::Etcd(etcd) => etcd.write(operation).await,
        }
    }

    /// Waits until the compacted revisions have left the files of etcd's members. Returns false if
    /// that takes longer than `limit`. kvraft counts their space as free at once.
    pub async fn finish_compaction(&self, limit: Duration) -> bool {
        match &self.0 {
            Api::Native(_) => true,
            Api::Etcd(etcd) => etcd.finish_compaction(limit).await,
        }
    }

    pub async fn put(&self, key: Bytes, value: Bytes) -> Result<(), ClientError> {
        match &self.0 {
            Api::Native(client) => client.put(key, value).await.map(drop),
            Api::Etcd(etcd) => etcd.put(key, value).await,
        }
    }

    pub async fn delete(&self, key: Bytes) -> Result<DeleteResponse, ClientError> {
        match &self.0 {
            Api::Native(client) => client.delete(key).await,
            Api::Etcd(etcd) => etcd.delete(key).await,
        }
    }

    pub async fn compare_and_swap(
        &self,
        key: Bytes,
        expected: Expected,
        value: Bytes,
    ) -> Result<CasResponse, ClientError> {
        match &self.0 {
            Api::Native(client) => client.compare_and_swap(key, expected, value).await,
            Api::Etcd(etcd) => etcd.compare_and_swap(key, expected, value).await,
        }
    }

    pub async fn query(
        &self,
        query: &Query,
        consistency: Consistency,
    ) -> Result<(Answer, Option<NodeId>), ClientError> {
        match &self.0 {
            Api::Native(client) => client.query(query, consistency).await,
            Api::Etcd(etcd) => etcd.query(query, consistency).await,
        }
    }

    pub async fn grant_lease(&self, id: LeaseId, ttl: u64) -> Result<(), ClientError> {
        match &self.0 {
            Api::Native(client) => client.write(Operation::LeaseGrant { id, ttl }).await.map(drop),
            Api::Etcd(etcd) => etcd.grant_lease(id, ttl).await,
        }
    }

    pub async fn lease(
        &self,
        id: LeaseId,
        consistency: Consistency,
    ) -> Result<Option<LeaseStatus>, ClientError> {
        match (&self.0, consistency) {
            (Api::Native(client), Consistency::Linearizable) => client.lease(id).await,
            (Api::Native(client), Consistency::Stale) => client.stale_lease(id).await,
            // Only its leader reports on a lease.
            (Api::Etcd(etcd), _) => etcd.lease(id).await,
        }
    }
}
