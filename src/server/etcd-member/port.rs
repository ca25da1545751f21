//! The member's TCP ports, which the sidecar serves in etcd's place.
//!
//! etcd serves every user of the machine and every web page, and some versions also serve the keys
//! at their peer port. So etcd listens only on Unix sockets in the node's private directory. The
//! sidecar forwards the connections that a node of kvraft would serve.

use std::io::{self, Cursor};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use http_body_util::{BodyStream, Either, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::service::service_fn;
use hyper::upgrade::{self, OnUpgrade};
use hyper::{Request, StatusCode, client, server};
use hyper_util::rt::TokioIo;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Notify, Semaphore};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use kvraft_config::Address;
use kvraft_grpc::proxy::{refuse, speaks_http2};
use kvraft_host::observe::origin_policy::OriginPolicy;
use kvraft_net::local_users::{Ends, LocalUsers};
use kvraft_net::tls::MaybeTlsStream;
use kvraft_rpc::{Stream, connect};

const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Each connection takes two file descriptors, and there are two ports. This leaves a third of the
/// descriptors to the rest of the sidecar.
const DESCRIPTORS_PER_CONNECTION: u64 = 6;

/// Size and silence at which the beginning of a chunked request is passed on before its end.
const GATHER_BYTES: usize = 64 << 10;
const GATHER_TIMEOUT: Duration = Duration::from_millis(200);

pub struct Port {
    /// Socket on which etcd listens.
    etcd: Address,
    local_users: LocalUsers,
    policy: OriginPolicy,
    has_etcd_closed: Notify,
}

impl Port {
    pub fn new(etcd: Address, local_users: LocalUsers, policy: OriginPolicy) -> Rc<Port> {
        Rc::new(Port { etcd, local_users, policy, has_etcd_closed: Notify::new() })
    }

    /// Accepts connections for as long as etcd does. Then the port closes, so that clients know
    /// that their requests were not sent.
    pub async fn serve(self: Rc<Self>, listener: std::net::TcpListener) -> io::Result<()> {
        let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, descriptors, descriptors)?;
        let permits = Arc::new(Semaphore::new((descriptors / DESCRIPTORS_PER_CONNECTION) as usize));
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        while connect(&self.etcd).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
        loop {
            let permit = permits.clone().acquire_owned().await;
            let accepted = tokio::select! {
                () = self.has_etcd_closed.notified() => return Ok(()),
                accepted = listener.accept() => accepted,
            };
            let Ok((client, _)) = accepted else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            let port = self.clone();
            // An error concerns only this client.
            spawn_local(async move { drop((port.forward(client).await, permit)) });
        }
    }

    async fn forward(&self, client: TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let checked = self.local_users.check_client(Ends::of(&client));
        let mut client = MaybeTlsStream::plain(client);
        if let Err(user) = checked {
            return refuse(client, user).await;
        }
        let mut etcd = connect(&self.etcd).await.map_err(|error| {
            if error.nobody_listens() {
                self.has_etcd_closed.notify_one();
            }
            error.source
        })?;
        let mut preface = Vec::new();
        let is_http2 = speaks_http2(&mut client, &mut preface).await?;
        let (reader, writer) = tokio::io::split(client);
        let mut client = tokio::io::join(Cursor::new(preface).chain(reader), writer);
        // No browser uses HTTP/2 without TLS.
        if is_http2 {
            return copy_bidirectional(&mut client, &mut etcd).await.map(drop);
        }
        self.forward_requests(client, etcd).await.map_err(io::Error::other)
    }

    /// Checks each request, because a browser may use one connection for several pages.
    async fn forward_requests(
        &self,
        client: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        etcd: Stream,
    ) -> hyper::Result<()> {
        let (sender, connection) = client::conn::http1::handshake(TokioIo::new(etcd)).await?;
        spawn_local(connection.with_upgrades());
        let sender = Mutex::new(sender);
        let service = service_fn(async |mut request: Request<Incoming>| {
            if let Some(refusal) = self.policy.refusal(request.headers(), "http") {
                return Ok(refusal.map(Either::Left));
            }
            let client = upgrade::on(&mut request);
            let (head, body) = request.into_parts();
            let body = match body.size_hint().exact() {
                Some(_) => Either::Left(body),
                None => Either::Right(gather(body).await?),
            };
            let request = Request::from_parts(head, body);
            let mut sender = sender.lock().await;
            sender.ready().await?;
            let mut response = sender.send_request(request).await?;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                spawn_local(forward_websocket(client, upgrade::on(&mut response)));
            }
            hyper::Result::Ok(response.map(Either::Right))
        });
        let builder = server::conn::http1::Builder::new();
        builder.serve_connection(TokioIo::new(client), service).with_upgrades().await
    }
}

/// Joins the first chunks of a body, which would otherwise be written one by one. At its first
/// response, etcd's gateway discards the messages that it has not read, such as renewals of leases.
async fn gather(body: Incoming) -> hyper::Result<impl Body<Data = Bytes, Error = hyper::Error>> {
    let mut frames = BodyStream::new(body).fuse();
    let mut start = BytesMut::new();
    while start.len() < GATHER_BYTES
        && let Ok(Some(frame)) = timeout(GATHER_TIMEOUT, frames.next()).await
    {
        start.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(StreamBody::new(stream::iter([Ok(Frame::data(start.freeze()))]).chain(frames)))
}

async fn forward_websocket(client: OnUpgrade, etcd: OnUpgrade) -> anyhow::Result<()> {
    let mut client = TokioIo::new(client.await?);
    let mut etcd = TokioIo::new(etcd.await?);
    copy_bidirectional(&mut client, &mut etcd).await?;
    Ok(())
}
