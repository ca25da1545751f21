//! The load generator's gRPC client for etcd's API. It uses the same code and the same kind of
//! connections for etcd and for kvraft.
//!
//! It is an ordinary client: a tonic channel to each member, as the crate etcd-client makes them.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use kvraft_client::load_generator::Target;
use kvraft_net::tls::Protocol;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kvraft_schema::pb::etcdserverpb::{request_op, response_op};
use tokio::net::TcpStream;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::system::CompareAndSwap;
use crate::{network, users};

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TRANSACTION: &str = "/etcdserverpb.KV/Txn";
const DELETE_RANGE: &str = "/etcdserverpb.KV/DeleteRange";
const COMPACT: &str = "/etcdserverpb.KV/Compact";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// Timeout of a call.
const TIMEOUT: Duration = Duration::from_secs(10);

/// HTTP/2 connection, which can have many requests in flight.
#[derive(Clone)]
pub struct Connection {
    channel: Channel,
    token: Option<AsciiMetadataValue>,
}

/// Opens connections for `clients` clients, to each of `addresses` in turn. The leader comes first,
/// so that a single client's requests take the same path in both systems, whichever member leads.
pub async fn connections(
    mut addresses: Vec<String>,
    leader: usize,
    clients: usize,
) -> Result<Vec<Connection>> {
    addresses.rotate_left(leader);
    let mut connections = Vec::new();
    for address in addresses.iter().take(clients) {
        connections.push(Connection::open_as(address, users::USER).await?);
    }
    Ok(connections)
}

impl Connection {
    /// Connects to `address`, such as `127.0.0.1:…`.
    pub async fn open(address: &str) -> Result<Connection> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?.connect_timeout(TIMEOUT);
        let channel = match network::credentials() {
            None => endpoint.connect().await,
            Some(tls) => {
                let address: std::net::SocketAddr = address.parse()?;
                let connect = move |_| {
                    let tls = tls.clone();
                    async move {
                        let stream = TcpStream::connect(address).await?;
                        stream.set_nodelay(true)?;
                        tls.connect(stream, "127.0.0.1", Protocol::Grpc).await.map(TokioIo::new)
                    }
                };
                endpoint.connect_with_connector(tower::service_fn(connect)).await
            }
        };
        let channel = channel.with_context(|| format!("connecting to {address}"))?;
        Ok(Connection { channel, token: None })
    }

    /// Connects, and logs in if this run has authentication.
    pub async fn open_as(address: &str, user: &str) -> Result<Connection> {
        let token = users::token(address, user).await?.map(|token| token.parse()).transpose()?;
        Ok(Connection { token, ..Connection::open(address).await? })
    }

    pub async fn put_one(&self, key: Bytes, value: Bytes) -> Result<i64, String> {
        let request = pb::PutRequest { key, value, ..Default::default() };
        let response: pb::PutResponse = self.call(PUT, request).await?;
        revision(response.header).ok_or_else(|| "the put response has no revision".to_owned())
    }

    /// Puts all `keys` in one transaction, and returns its revision.
    pub async fn put_all(
        &self,
        keys: impl Iterator<Item = Bytes>,
        value: Bytes,
    ) -> Result<i64, String> {
        let put = |key| {
            let put = pb::PutRequest { key, value: value.clone(), ..Default::default() };
            pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };
        let request = pb::TxnRequest { success: keys.map(put).collect(), ..Default::default() };
        let response: pb::TxnResponse = self.call(TRANSACTION, request).await?;
        Ok(revision(response.header).ok_or("the transaction response has no revision")?)
    }

    pub async fn get_one(&self, key: Bytes, serializable: bool) -> Result<Option<Bytes>, String> {
        let request = pb::RangeRequest { key, serializable, ..Default::default() };
        let mut response: pb::RangeResponse = self.call(RANGE, request).await?;
        Ok(response.kvs.pop().map(|found| found.value))
    }

    /// Puts a key, and asks for its previous value.
    pub async fn replace(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        let request = pb::PutRequest { key, value, prev_kv: true, ..Default::default() };
        self.call::<_, pb::PutResponse>(PUT, request).await.map(drop)
    }

    pub async fn delete_range(&self, key: Bytes, range_end: Bytes) -> Result<(), String> {
        let request = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        self.call::<_, pb::DeleteRangeResponse>(DELETE_RANGE, request).await.map(drop)
    }

    /// Compacts the history before `revision`.
    pub async fn compact(&self, revision: i64) -> Result<(), String> {
        let request = pb::CompactionRequest { revision, physical: false };
        self.call::<_, pb::CompactionResponse>(COMPACT, request).await.map(drop)
    }

    pub async fn status(&self) -> Result<pb::StatusResponse, String> {
        self.call(STATUS, pb::StatusRequest {}).await
    }

    async fn call<Q, A>(&self, path: &'static str, message: Q) -> Result<A, String>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        let mut request = tonic::Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        let mut grpc = Grpc::new(self.channel.clone());
        let answer = async {
            grpc.ready().await?;
            let path = PathAndQuery::from_static(path);
            anyhow::Ok(grpc.unary(request, path, ProstCodec::default()).await?.into_inner())
        };
        let answer = tokio::time::timeout(TIMEOUT, answer).await;
        let answer = answer.map_err(|_| format!("{path} was not answered within {TIMEOUT:?}"))?;
        answer.map_err(|error| format!("{path}: {error}"))
    }
}

fn revision(header: Option<pb::ResponseHeader>) -> Option<i64> {
    header.map(|it| it.revision).filter(|revision| *revision > 0)
}

impl Target for Connection {
    async fn put(&self, key: Bytes, value: Bytes) -> Result<(), String> {
        self.put_one(key, value).await.map(drop)
    }

    async fn get(&self, key: Bytes, stale: bool) -> Result<(), String> {
        // A store that answers without the value must not win.
        match self.get_one(key, stale).await? {
            Some(value) if !value.is_empty() => Ok(()),
            _ => Err("a key that was written is missing".to_owned()),
        }
    }
}

impl CompareAndSwap for Connection {
    async fn swap(&self, key: Bytes, since: u64, value: Bytes) -> Result<Result<u64, u64>, String> {
        let compare = pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(since.cast_signed())),
            ..Default::default()
        };
        let put = pb::PutRequest { key: key.clone(), value, ..Default::default() };
        let get = pb::RangeRequest { key, ..Default::default() };
        let operation = |it| vec![pb::RequestOp { request: Some(it) }];
        let request = pb::TxnRequest {
            compare: vec![compare],
            success: operation(request_op::Request::RequestPut(put)),
            failure: operation(request_op::Request::RequestRange(get)),
        };
        let response: pb::TxnResponse = self.call(TRANSACTION, request).await?;
        let new = revision(response.header).ok_or("the transaction response has no revision")?;
        if response.succeeded {
            return Ok(Ok(new.cast_unsigned()));
        }
        match response.responses.into_iter().next().and_then(|it| it.response) {
            Some(response_op::Response::ResponseRange(mut found)) => {
                let found = found.kvs.pop().map_or(0, |it| it.mod_revision);
                Ok(Err(found.cast_unsigned()))
            }
            _ => Err("a failed transaction did not return the current key".to_owned()),
        }
    }
}
