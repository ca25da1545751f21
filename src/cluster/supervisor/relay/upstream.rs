//! The relay as a client of a node.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, TE};
use http::request::Parts as Head;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri};
use http_body_util::Full;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::spawn_local;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

use crate::relay::shutdown::{Event, LenientWriter, Shutdown};
use crate::relay::socket_lines::{self, WebSocket};
use crate::relay::wire::{Codec, Format, Reply};
use kvraft_grpc::Unvectored;
use kvraft_grpc::proxy::{CONNECTION_WINDOW, LocalExecutor, STREAM_WINDOW, framed, timed_out};
use kvraft_net::local_users::LocalUsers;
use kvraft_net::tls::{Credentials, Protocol};

/// Time after which etcd, with its default settings, answers that a request has timed out.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Interval at which a fault asks the node whether its moment has come.
pub const POLL_INTERVAL: Duration = Duration::from_millis(25);

pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// Address of a node, with the credentials of one client.
#[derive(Clone)]
pub struct Target {
    pub address: SocketAddr,
    pub tls: Option<Credentials>,
}

impl Target {
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    pub async fn dial(&self, protocol: Protocol) -> io::Result<Box<dyn Socket>> {
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            let taken = |_| io::Error::other("another user listens at the node's port");
            LocalUsers::owner().check_server(self.address).map_err(taken)?;
            return Ok(Box::new(socket));
        };
        Ok(Box::new(tls.connect(socket, &self.address.ip().to_string(), protocol).await?))
    }

    /// Opens a connection for the relay's own calls.
    pub async fn connect(&self, format: Format) -> Result<Upstream, Status> {
        let shutdown = Rc::new(Shutdown::default());
        // There is no client to wait for.
        shutdown.report(Event::Acknowledged);
        self.connect_for(format, &shutdown).await.map_err(unavailable)
    }

    /// Opens a connection that reports its end to `shutdown`. It closes when the result is dropped
    /// and its calls have ended.
    pub async fn connect_for(
        &self,
        format: Format,
        shutdown: &Rc<Shutdown>,
    ) -> io::Result<Upstream> {
        let sender = match format {
            Format::Grpc => self.open_http2(shutdown).await?,
            Format::Json => self.open_http1(shutdown.clone()).await?,
        };
        Ok(Upstream { target: self.clone(), sender })
    }

    async fn open_http2(&self, shutdown: &Rc<Shutdown>) -> io::Result<Sender> {
        let (reader, writer) = tokio::io::split(self.dial(Protocol::Grpc).await?);
        let socket = Unvectored(tokio::io::join(shutdown.of_node(reader), LenientWriter(writer)));
        let (sender, connection) = http2::Builder::new(LocalExecutor)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(TokioIo::new(socket))
            .await
            .map_err(io::Error::other)?;
        spawn_local(connection);
        let base = format!("{}://{}", self.scheme(), self.address).parse();
        Ok(Sender::Http2 { sender, base: base.map_err(io::Error::other)? })
    }

    async fn open_http1(&self, shutdown: Rc<Shutdown>) -> io::Result<Sender> {
        let (reader, writer) = tokio::io::split(self.dial(Protocol::Http1).await?);
        let socket = TokioIo::new(tokio::io::join(reader, LenientWriter(writer)));
        let handshake = http1::Builder::new().preserve_header_case(true).handshake(socket);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        spawn_local(async move {
            let _ = connection.with_upgrades().await;
            shutdown.report(Event::Closed);
        });
        Ok(Sender::Http1(Mutex::new(sender)))
    }

    /// Makes a request of the relay's own over HTTP/1.1.
    pub async fn fetch(
        &self,
        method: Method,
        path: &'static str,
        text: &'static str,
    ) -> Result<Reply, Status> {
        let request = Request::builder().method(method).uri(path);
        let request = request.header(HOST, self.address.to_string()).body(());
        let (head, ()) = request.map_err(unavailable)?.into_parts();
        let upstream = self.connect(Format::Json).await?;
        Reply::collect(upstream.send(head, Body::new(Full::from(text))).await?).await
    }
}

enum Sender {
    Http2 {
        sender: http2::SendRequest<Body>,
        base: Uri,
    },
    Http1(Mutex<http1::SendRequest<Body>>),
    /// It carries a single call.
    WebSocket(Cell<Option<Box<WebSocket>>>),
}

/// Connection to a node.
pub struct Upstream {
    pub target: Target,
    sender: Sender,
}

impl Upstream {
    pub fn of_web_socket(target: Target, socket: WebSocket) -> Upstream {
        Upstream { target, sender: Sender::WebSocket(Cell::new(Some(Box::new(socket)))) }
    }

    pub fn format(&self) -> Format {
        if matches!(self.sender, Sender::Http2 { .. }) { Format::Grpc } else { Format::Json }
    }

    /// Forwards a request. An error keeps its cause as its source.
    pub async fn send(&self, mut head: Head, body: Body) -> Result<Response<Body>, Status> {
        let response = match &self.sender {
            Sender::Http2 { sender, base } => {
                let mut uri = base.clone().into_parts();
                uri.path_and_query = head.uri.path_and_query().cloned();
                head.uri = Uri::from_parts(uri).map_err(unavailable)?;
                sender.clone().send_request(Request::from_parts(head, body)).await
            }
            Sender::Http1(sender) => {
                let mut sender = sender.lock().await;
                sender.ready().await.map_err(unavailable)?;
                sender.send_request(Request::from_parts(head, body)).await
            }
            Sender::WebSocket(socket) => {
                let socket = socket.take().ok_or_else(|| unavailable("the socket is in use"))?;
                return Ok(Response::new(socket_lines::exchange(*socket, body)));
            }
        };
        response.map(|it| it.map(Body::new)).map_err(|error| {
            let mut status = unavailable(&error);
            status.set_source(std::sync::Arc::new(error));
            status
        })
    }

    /// Makes a gRPC call of the relay's own, with the [`token`] of a client.
    pub async fn call<R: Message + Default>(
        &self,
        path: &'static str,
        token: Option<HeaderValue>,
        request: impl Message,
    ) -> Result<R, Status> {
        let head = Request::post(path).header(CONTENT_TYPE, "application/grpc");
        let (mut head, ()) =
            head.header(TE, "trailers").body(()).map_err(unavailable)?.into_parts();
        head.headers.extend(token.map(|token| (AUTHORIZATION, token)));
        let codec = Codec::of(Format::Grpc, &head, Default::default())
            .ok_or_else(|| Status::unimplemented(path))?;
        let body = Body::new(Full::new(framed(&request.encode_to_vec())?));
        let reply = async { Reply::collect(self.send(head, body).await?).await };
        let reply = timeout(REQUEST_TIMEOUT, reply).await.map_err(|_| timed_out())?;
        let reply = reply.map_err(|broken| Status::unavailable(broken.message()))?;
        R::decode(reply.decode(codec)?).map_err(unavailable)
    }
}

pub fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let names = ["token", "grpc-metadata-token", "authorization"];
    names.into_iter().find_map(|name| headers.get(name)).cloned()
}

pub fn unavailable(why: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("error reading from server: {why}"))
}
