//! The relay as a client of a node.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, TE};
use http::uri::{Parts, PathAndQuery};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_local};
use tonic::body::Body;
use tonic::{Code, Status, Streaming};

use kvraft_grpc::Unvectored;
use kvraft_grpc::proxy::{
    CONNECTION_WINDOW, LocalExecutor, RawDecoder, STREAM_WINDOW, framed, timed_out,
};
use kvraft_net::tls::{Credentials, Protocol};

/// Time after which etcd, with its default settings, answers that a request has timed out.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Interval at which a fault asks the node whether its moment has come.
pub const POLL_INTERVAL: Duration = Duration::from_millis(25);

pub const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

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
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        Ok(Box::new(tls.connect(socket, &self.address.ip().to_string(), protocol).await?))
    }

    /// Opens a connection for gRPC. The returned task ends with it.
    pub async fn connect(&self) -> io::Result<(Upstream, JoinSet<hyper::Result<()>>)> {
        let socket = TokioIo::new(Unvectored(self.dial(Protocol::Grpc).await?));
        let (sender, connection) = http2::Builder::new(LocalExecutor)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(socket)
            .await
            .map_err(io::Error::other)?;
        let mut driver = JoinSet::new();
        driver.spawn_local(connection);
        let base = format!("{}://{}", self.scheme(), self.address).parse();
        Ok((
            Upstream { target: self.clone(), base: base.map_err(io::Error::other)?, sender },
            driver,
        ))
    }

    /// Forwards a request for a page such as `/health`.
    pub async fn fetch(self, request: Request<Body>) -> Response<Body> {
        let fetch = async {
            let socket = TokioIo::new(self.dial(Protocol::Http1).await?);
            let (mut sender, connection) = http1::handshake(socket).await?;
            spawn_local(connection);
            Ok::<_, Box<dyn Error>>(sender.send_request(request).await?.map(Body::new))
        };
        fetch.await.unwrap_or_else(|error| {
            let mut response = Response::new(Body::new(Full::from(format!("{error}\n"))));
            *response.status_mut() = StatusCode::BAD_GATEWAY;
            response
        })
    }
}

pub struct Upstream {
    pub target: Target,
    base: Uri,
    sender: http2::SendRequest<Body>,
}

/// Path and metadata of a call.
#[derive(Clone)]
pub struct Head {
    pub path: PathAndQuery,
    pub headers: HeaderMap,
}

impl Upstream {
    /// Forwards a call without reading its messages.
    pub async fn send(&self, head: Head, body: Body) -> Result<Response<Body>, Status> {
        let (mut request, mut uri) = (Request::new(body), Parts::from(self.base.clone()));
        uri.path_and_query = Some(head.path);
        *request.uri_mut() = Uri::from_parts(uri).map_err(unavailable)?;
        (*request.method_mut(), *request.headers_mut()) = (Method::POST, head.headers);
        Ok(self.sender.clone().send_request(request).await.map_err(unavailable)?.map(Body::new))
    }

    pub async fn open(&self, head: Head, body: Body) -> Result<Response<Responses>, Status> {
        let response = self.send(head, body).await?;
        let (code, max_bytes) = (response.status(), Some(usize::MAX));
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => Err(status),
            _ => Ok(response.map(|it| {
                Responses(Streaming::new_response(RawDecoder, it, code, None, max_bytes))
            })),
        }
    }

    pub async fn unary(&self, head: Head, message: &[u8]) -> Result<Response<Bytes>, Status> {
        let body = Body::new(Full::new(framed(message)?));
        let (parts, mut responses) = self.open(head, body).await?.into_parts();
        let message = responses.next().await?.ok_or_else(|| unavailable("no response"))?;
        responses.next().await?;
        Ok(Response::from_parts(parts, message))
    }

    /// Makes a call of the relay's own, with the [`token`] of a client.
    pub async fn call<R: Message + Default>(
        &self,
        path: &'static str,
        token: Option<HeaderValue>,
        request: impl Message,
    ) -> Result<R, Status> {
        let mut headers = HeaderMap::from_iter(token.map(|token| (AUTHORIZATION, token)));
        headers.extend([(CONTENT_TYPE, GRPC), (TE, HeaderValue::from_static("trailers"))]);
        let (path, request) = (PathAndQuery::from_static(path), request.encode_to_vec());
        let response =
            tokio::time::timeout(REQUEST_TIMEOUT, self.unary(Head { path, headers }, &request));
        R::decode(response.await.map_err(|_| timed_out())??.into_body()).map_err(unavailable)
    }
}

pub struct Responses(Streaming<Bytes>);

impl Responses {
    /// A broken connection has the code that the client's own library would give it.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        self.0.message().await.map_err(|status| status.source().map(unavailable).unwrap_or(status))
    }
}

pub fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    headers.get("token").or(headers.get(AUTHORIZATION)).cloned()
}

pub fn unavailable(why: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("error reading from server: {why}"))
}
