//! The load generator's gRPC client for etcd's API. It uses the same code and the same kind of
//! connections for etcd and for kvraft.
//!
//! It calls the HTTP/2 library directly, without load balancing, retries or a task per request. The
//! generator shares the machine with the servers, so its CPU time reduces every ratio.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use http::header::{CONTENT_TYPE, TE};
use http::uri::{self, Authority, PathAndQuery, Scheme, Uri};
use http::{HeaderMap, HeaderValue, Request, Response};
use kvraft::client::load_generator::Target;
use kvraft::grpc::Unvectored;
use kvraft::grpc::pb::etcdserverpb as pb;
use kvraft::grpc::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kvraft::grpc::pb::etcdserverpb::{request_op, response_op};
use kvraft::tls::Protocol;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::system::CompareAndSwap;
use crate::{network, users};

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const TRANSACTION: &str = "/etcdserverpb.KV/Txn";
const COMPACT: &str = "/etcdserverpb.KV/Compact";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// Timeout of a call.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Length of a message's prefix: a compression flag of one byte, and a length of four.
const PREFIX_BYTES: usize = 5;

/// Flow-control windows in bytes, the same as in hyper's clients.
const STREAM_WINDOW: u32 = 2 * 1024 * 1024;
const CONNECTION_WINDOW: u32 = 5 * 1024 * 1024;

/// Number of connections per member. All clients share them; gRPC multiplexes their requests.
const CONNECTIONS_PER_MEMBER: usize = 4;

/// HTTP/2 connection, which can have many requests in flight.
#[derive(Clone)]
pub struct Connection {
    requests: SendRequest<Bytes>,
    authority: Authority,
    token: Option<HeaderValue>,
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
    for address in
        addresses.iter().cycle().take(clients.min(CONNECTIONS_PER_MEMBER * addresses.len()))
    {
        connections.push(Connection::open_as_user(address).await?);
    }
    Ok(connections)
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Bytes>> {
    let (requests, connection) = h2::client::Builder::new()
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .handshake(Unvectored(stream))
        .await?;
    // If the connection fails, the pending calls report the error.
    tokio::spawn(connection);
    Ok(requests)
}

impl Connection {
    /// Connects to `address`, such as `127.0.0.1:…`.
    pub async fn open(address: &str) -> Result<Connection> {
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let requests = match network::credentials() {
                Some(tls) => {
                    handshake(tls.connect(stream, "127.0.0.1", Protocol::Grpc).await?).await?
                }
                None => handshake(stream).await?,
            };
            anyhow::Ok(Connection { requests, authority: address.parse()?, token: None })
        };
        let connected = tokio::time::timeout(TIMEOUT, connect).await;
        connected.with_context(|| format!("{address} does not answer"))?
    }

    /// Connects, and logs in if this run has authentication.
    pub async fn open_as_user(address: &str) -> Result<Connection> {
        let token = users::token(address).await?.map(HeaderValue::try_from).transpose()?;
        Ok(Connection { token, ..Connection::open(address).await? })
    }

    pub async fn put_one(&self, key: Bytes, value: Bytes) -> Result<i64, String> {
        let request = pb::PutRequest { key, value, ..Default::default() };
        let response: pb::PutResponse = self.call(PUT, request).await?;
        revision(response.header).ok_or_else(|| "the put response has no revision".to_owned())
    }

    pub async fn get_one(&self, key: Bytes, serializable: bool) -> Result<Option<Bytes>, String> {
        let request = pb::RangeRequest { key, serializable, ..Default::default() };
        let mut response: pb::RangeResponse = self.call(RANGE, request).await?;
        Ok(response.kvs.pop().map(|found| found.value))
    }

    /// Compacts the history before `revision`.
    pub async fn compact(&self, revision: i64) -> Result<(), String> {
        let request = pb::CompactionRequest { revision, physical: false };
        self.call::<_, pb::CompactionResponse>(COMPACT, request).await.map(drop)
    }

    pub async fn status(&self) -> Result<pb::StatusResponse, String> {
        self.call(STATUS, pb::StatusRequest {}).await
    }

    async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, String>
    where
        Q: prost::Message,
        A: prost::Message + Default,
    {
        let answer = tokio::time::timeout(TIMEOUT, self.exchange(path, request));
        answer.await.map_err(|_| format!("{path} was not answered within {TIMEOUT:?}"))?
    }

    async fn exchange<Q, A>(&self, path: &'static str, request: Q) -> Result<A, String>
    where
        Q: prost::Message,
        A: prost::Message + Default,
    {
        let message = encode_frame(&request)?;
        let answer = self.send(path, message).await.map_err(|error| format!("{path}: {error}"))?;
        let message = read_message(answer).await.map_err(|error| format!("{path}: {error}"))?;
        A::decode(&message[..]).map_err(|error| format!("{path}: {error}"))
    }

    /// Sends a message to a method and returns the response.
    async fn send(&self, path: &'static str, message: Bytes) -> Result<Response<RecvStream>> {
        let mut parts = uri::Parts::default();
        parts.scheme = Some(Scheme::HTTP);
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(PathAndQuery::from_static(path));
        let mut request = Request::post(Uri::from_parts(parts)?)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(TE, HeaderValue::from_static("trailers"))
            .body(())?;
        if let Some(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut body) = requests.send_request(request, false)?;
        body.send_data(message, true)?;
        Ok(response.await?)
    }
}

/// Reads the message in a response.
async fn read_message(answer: Response<RecvStream>) -> Result<Bytes> {
    let (head, mut body) = answer.into_parts();
    let mut whole = Bytes::new();
    while let Some(piece) = body.data().await {
        let piece = piece?;
        body.flow_control().release_capacity(piece.len())?;
        // Nearly all messages arrive in one piece.
        whole = if whole.is_empty() { piece } else { [whole, piece].concat().into() };
    }
    let trailers = body.trailers().await?;
    if let Some(refused) = grpc_error(trailers.as_ref().unwrap_or(&head.headers)) {
        bail!(refused);
    }
    ensure!(whole.len() >= PREFIX_BYTES, "the response has no message");
    Ok(whole.split_off(PREFIX_BYTES))
}

/// Encodes a message with gRPC's framing.
fn encode_frame(message: &impl prost::Message) -> Result<Bytes, String> {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).map_err(|_| "a message is too large".to_owned())?);
    message.encode(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes.freeze())
}

/// Returns the error of a failed call.
fn grpc_error(trailers: &HeaderMap) -> Option<String> {
    let text = |name| trailers.get(name).and_then(|it| it.to_str().ok()).unwrap_or("missing");
    match text("grpc-status") {
        "0" => None,
        code => Some(format!("status {code}: {}", text("grpc-message"))),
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
