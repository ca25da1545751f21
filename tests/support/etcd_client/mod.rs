//! Low-level client of etcd's API, and helpers that start clusters for it.

pub mod divergence;
pub mod watch_stream;

use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use http::uri::PathAndQuery;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::alarm_request::AlarmAction;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::support::{Home, TestCluster, wait_until};

/// A connection to one node. Its clones share it.
#[derive(Clone)]
pub struct Client {
    grpc: Grpc<Channel>,
    /// Timeout of each call, if any.
    timeout: Option<Duration>,
    token: Option<String>,
    /// Version of etcd's Go client that the calls claim.
    api_version: Option<&'static str>,
}

impl Client {
    pub async fn connect(address: &str) -> Client {
        Client::try_connect(address).await.unwrap()
    }

    pub async fn try_connect(address: &str) -> Result<Client, tonic::transport::Error> {
        let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
        let grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
        Ok(Client { grpc, timeout: None, token: None, api_version: None })
    }

    pub fn with_timeout(self, timeout: Duration) -> Client {
        Client { timeout: Some(timeout), ..self }
    }

    pub fn with_token(&self, token: Option<&str>) -> Client {
        Client { token: token.map(str::to_owned), ..self.clone() }
    }

    pub fn with_api_version(self, version: &'static str) -> Client {
        Client { api_version: Some(version), ..self }
    }

    /// Returns a token of a user.
    pub async fn authenticate(&self, name: &str, password: &str) -> Result<String, Status> {
        let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
        let answer = self.call("/etcdserverpb.Auth/Authenticate", request).await;
        answer.map(|it: pb::AuthenticateResponse| it.token)
    }

    fn add_metadata<M>(&self, mut request: Request<M>) -> Request<M> {
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        if let Some(version) = self.api_version {
            request.metadata_mut().insert("client-api-version", version.parse().unwrap());
        }
        request
    }

    pub async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        let (mut grpc, codec) = (self.ready().await?, ProstCodec::<Q, A>::default());
        let mut request = self.add_metadata(Request::new(request));
        if let Some(timeout) = self.timeout {
            request.set_timeout(timeout);
        }
        let path = PathAndQuery::from_static(path);
        grpc.unary(request, path, codec).await.map(|it| it.into_inner())
    }

    pub async fn stream<Q, A>(
        &self,
        path: &'static str,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> Result<Streaming<A>, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        let (mut grpc, codec) = (self.ready().await?, ProstCodec::<Q, A>::default());
        let path = PathAndQuery::from_static(path);
        grpc.streaming(self.add_metadata(requests), path, codec).await.map(|it| it.into_inner())
    }

    /// Opens a stream with a single request.
    pub async fn stream_one<Q, A>(
        &self,
        path: &'static str,
        request: Q,
    ) -> Result<Streaming<A>, Status>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        self.stream(path, Request::new(futures::stream::iter([request]))).await
    }

    async fn ready(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
        Ok(grpc)
    }

    pub async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        self.call("/etcdserverpb.KV/Put", request).await
    }

    /// Puts a key and returns the new revision. Panics on failure.
    pub async fn set(&self, key: &str, value: &str) -> i64 {
        self.put(put(key, value)).await.unwrap().header.unwrap().revision
    }

    /// Deletes a key and returns the new revision. Panics on failure.
    pub async fn delete(&self, key: &str) -> i64 {
        let key = Bytes::from(key.to_owned());
        let request = pb::DeleteRangeRequest { key, ..Default::default() };
        let deleted: pb::DeleteRangeResponse =
            self.call("/etcdserverpb.KV/DeleteRange", request).await.unwrap();
        deleted.header.unwrap().revision
    }

    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        self.call("/etcdserverpb.KV/Txn", request).await
    }

    pub async fn compact(&self, revision: i64) -> Result<pb::CompactionResponse, Status> {
        let request = pb::CompactionRequest { revision, physical: false };
        self.call("/etcdserverpb.KV/Compact", request).await
    }

    pub async fn members(&self, linearizable: bool) -> Result<Vec<pb::Member>, Status> {
        let request = pb::MemberListRequest { linearizable };
        let path = "/etcdserverpb.Cluster/MemberList";
        let list: pb::MemberListResponse = self.call(path, request).await?;
        assert_eq!(list.header.unwrap().revision, 0);
        Ok(list.members)
    }

    pub async fn alarm(
        &self,
        action: AlarmAction,
        member_id: u64,
        alarm: pb::AlarmType,
    ) -> Result<pb::AlarmResponse, Status> {
        let (action, alarm) = (action.into(), alarm.into());
        let request = pb::AlarmRequest { action, member_id, alarm };
        self.call("/etcdserverpb.Maintenance/Alarm", request).await
    }
}

pub fn put(key: &str, value: &str) -> pb::PutRequest {
    let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
    pb::PutRequest { key, value, ..Default::default() }
}

pub fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: Bytes::from(key.to_owned()), ..Default::default() }
}

/// Returns a request for all keys with this prefix.
pub fn prefix(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { range_end: end_of_prefix(key), ..get(key) }
}

/// Returns the first key after all keys with this prefix.
pub fn end_of_prefix(key: &str) -> Bytes {
    let mut end = key.to_owned().into_bytes();
    *end.last_mut().unwrap() += 1;
    end.into()
}

pub fn text(bytes: &Bytes) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

/// Asserts that a call failed with this code and message.
#[track_caller]
pub fn assert_error<A: std::fmt::Debug>(refused: Result<A, Status>, code: Code, text: &str) {
    let status = refused.unwrap_err();
    assert_eq!((status.code(), status.message()), (code, text));
}

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// Starts a cluster, and returns it with the addresses of its nodes.
pub fn cluster(nodes: u32) -> (TestCluster, Vec<String>) {
    let cluster = TestCluster::local(nodes);
    let addresses = addresses(&cluster);
    assert_eq!(addresses.len(), nodes as usize);
    (cluster, addresses)
}

/// Waits until the cluster has the latest version and knows its members' names. Returns the
/// addresses of its nodes.
pub fn addresses(home: &Home) -> Vec<String> {
    let addresses: Vec<String> = home.ok("env -o name").lines().map(str::to_owned).collect();
    let runtime = runtime();
    wait_until("each knows all", || {
        runtime.block_on(async {
            for address in &addresses {
                if !is_initialised(&Client::connect(address).await, addresses.len()).await {
                    return false;
                }
            }
            true
        })
    });
    addresses
}

/// Checks that a node supports alarms and member names, which came in the same version. The alarm
/// belongs to no member, so deactivating it changes nothing.
async fn is_initialised(client: &Client, count: usize) -> bool {
    let alarms = client.alarm(AlarmAction::Deactivate, 77, pb::AlarmType::Nospace).await.is_ok();
    let members = client.members(true).await.unwrap_or_default();
    alarms && members.len() == count && members.iter().all(|it| !it.client_ur_ls.is_empty())
}

pub async fn connect(addresses: &[String]) -> Vec<Client> {
    futures::future::join_all(addresses.iter().map(|address| Client::connect(address))).await
}
