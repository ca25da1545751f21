//! Client that makes a call in either format, and reports everything that it sees as text.

use std::convert::Infallible;

use bytes::{Buf, Bytes, BytesMut};
use futures::{StreamExt, stream};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use regex::Regex;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;

use kvraft_grpc::proxy::{ApiMethod, PREFIX_BYTES, framed, from_json, method_at, to_json};

use crate::support::wait::TIMEOUT;

/// Last item of a response whose stream or connection has broken.
pub const BROKEN: &str = "broken";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Grpc,
    Json,
}

pub const FORMATS: [Format; 2] = [Format::Grpc, Format::Json];

/// Each call has a connection of its own.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub address: &'a str,
    pub format: Format,
    pub requires_leader: bool,
    pub token: Option<&'a str>,
}

impl<'a> Caller<'a> {
    pub fn new(address: &'a str, format: Format) -> Caller<'a> {
        Caller { address, format, requires_leader: false, token: None }
    }

    /// Calls the method that has `path` in the gateway. Its requests are given as JSON.
    pub async fn call(self, path: &str, requests: &[&str]) -> Answer {
        self.begin(path, requests, false).await
    }

    /// Like `call`, but over gRPC the stream of requests stays open.
    pub async fn stream(self, path: &str, requests: &[&str]) -> Answer {
        self.begin(path, requests, self.format == Format::Grpc).await
    }

    async fn begin(self, path: &str, requests: &[&str], stays_open: bool) -> Answer {
        let path = format!("/v3/{path}");
        let method = method_at(&path).unwrap();
        if self.format == Format::Json {
            return self.send("POST", &path, full(requests.join("\n") + "\n")).await;
        }
        let encode = |text: &&str| framed(&from_json(method.input, text.as_bytes()).unwrap());
        let bytes: Vec<u8> = requests.iter().flat_map(|it| encode(it).unwrap()).collect();
        let body = if stays_open {
            let frames = stream::iter([Ok::<_, Infallible>(Frame::data(Bytes::from(bytes)))]);
            Body::new(StreamBody::new(frames.chain(stream::pending())))
        } else {
            full(bytes)
        };
        Answer { method: Some(method), ..self.send("POST", &method.path, body).await }
    }

    pub async fn send(self, verb: &str, path: &str, body: Body) -> Answer {
        let response = timeout(TIMEOUT, self.request(verb, path, body)).await;
        let (head, body) = response.expect("no response").map(Response::into_parts).ok().unzip();
        Answer { head, body, method: None, buffer: BytesMut::new() }
    }

    async fn request(
        self,
        verb: &str,
        path: &str,
        body: Body,
    ) -> hyper::Result<Response<Incoming>> {
        let socket = TokioIo::new(TcpStream::connect(self.address).await.unwrap());
        let mut request = Request::builder().method(verb);
        if self.requires_leader {
            let prefix = if self.format == Format::Json { "grpc-metadata-" } else { "" };
            request = request.header(format!("{prefix}hasleader"), "true");
        }
        if let Some(token) = self.token {
            let name = if self.format == Format::Json { "authorization" } else { "token" };
            request = request.header(name, token);
        }
        if self.format == Format::Json {
            let (mut sender, connection) = http1::handshake(socket).await?;
            tokio::spawn(connection);
            let request = request.uri(path).header("host", self.address);
            return sender.send_request(request.body(body).unwrap()).await;
        }
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await?;
        tokio::spawn(connection);
        let request = request
            .uri(format!("http://{}{path}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        sender.send_request(request.body(body).unwrap()).await
    }

    /// Returns the only response of a call, or null if it fails.
    pub async fn value(self, path: &str, request: &str) -> Value {
        let text = self.call(path, &[request]).await.read().await.unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }
}

pub fn full(bytes: impl Into<Bytes>) -> Body {
    Body::new(Full::new(bytes.into()))
}

/// Response that is still arriving.
pub struct Answer {
    /// `None` if the call broke before its response.
    head: Option<http::response::Parts>,
    body: Option<Incoming>,
    /// Set if the body consists of gRPC's frames.
    method: Option<&'static ApiMethod>,
    buffer: BytesMut,
}

impl Answer {
    /// Returns the status and all headers that two responses to the same request share.
    pub fn head(&self) -> String {
        let Some(head) = &self.head else { return BROKEN.to_owned() };
        let mut headers = head.headers.clone();
        // The length depends on the cluster's ids.
        for name in ["date", "content-length"] {
            if let Some(value) = headers.get_mut(name) {
                *value = "*".parse().unwrap();
            }
        }
        format!("{} {}", head.status, describe(headers))
    }

    /// Returns the next message or line, the trailers, or [`BROKEN`].
    pub async fn next(&mut self) -> Option<String> {
        self.read().await.map(|text| without_ids(&text))
    }

    pub async fn text(self) -> Option<String> {
        let body = self.body?.collect().await.ok()?;
        String::from_utf8(body.to_bytes().into()).ok()
    }

    /// Returns the head and everything that has not been read.
    pub async fn whole(mut self) -> Vec<String> {
        let mut items = vec![self.head()];
        while let Some(item) = self.next().await {
            items.push(item);
        }
        items
    }

    /// Returns the error as the client gets it, or `None` if the call succeeds.
    pub async fn error(self) -> Option<String> {
        let Some(head) = self.head.clone() else { return Some(BROKEN.to_owned()) };
        let is_grpc = self.method.is_some();
        let items = self.whole().await;
        if is_grpc {
            return (!items.last()?.contains("status Ok")).then(|| items.join("\n"));
        }
        let kind = head.headers.get("content-type");
        (head.status != 200).then(|| format!("{} {kind:?} {:?}", head.status, &items[1..]))
    }

    async fn read(&mut self) -> Option<String> {
        loop {
            if let Some(message) = self.take_message() {
                return Some(message);
            }
            let frame = timeout(TIMEOUT, self.body.as_mut()?.frame()).await;
            match frame.expect("the response does not continue").map(|it| it.map(Frame::into_data))
            {
                Some(Ok(Ok(data))) => self.buffer.extend(data),
                // Over HTTP/1.1, a client gets trailers only by chance unless it asks for them.
                Some(Ok(Err(_))) if self.head.as_ref()?.version != http::Version::HTTP_2 => {}
                Some(Ok(Err(trailers))) => return trailers.into_trailers().ok().map(describe),
                Some(Err(_)) => {
                    self.body = None;
                    return Some(BROKEN.to_owned());
                }
                None => {
                    self.body = None;
                    let rest = self.buffer.split();
                    return (!rest.is_empty()).then(|| String::from_utf8_lossy(&rest).into_owned());
                }
            }
        }
    }

    fn take_message(&mut self) -> Option<String> {
        let Some(method) = self.method else {
            let end = self.buffer.iter().position(|byte| *byte == b'\n')?;
            return Some(String::from_utf8_lossy(&self.buffer.split_to(end + 1)).into_owned());
        };
        let end = PREFIX_BYTES + self.buffer.get(1..PREFIX_BYTES)?.get_u32() as usize;
        let frame = (end <= self.buffer.len()).then(|| self.buffer.split_to(end).freeze())?;
        Some(to_json(method.output, frame.slice(PREFIX_BYTES..)).unwrap())
    }
}

/// Libraries escape gRPC's message differently, so it is decoded.
fn describe(mut headers: HeaderMap) -> String {
    let status = Status::from_header_map(&headers);
    let status = status.map(|it| format!("status {:?} {:?}", it.code(), it.message()));
    headers.remove("grpc-status");
    headers.remove("grpc-message");
    let mut fields: Vec<_> = headers.iter().map(|(name, it)| format!("{name}: {it:?}")).collect();
    fields.sort();
    fields.extend(status);
    fields.join(", ")
}

/// Hides the numbers in which two new clusters differ.
pub fn without_ids(text: &str) -> String {
    static IDS: std::sync::LazyLock<Regex> = std::sync::LazyLock::new(|| {
        Regex::new(r#""(cluster_id|member_id|raft_term)":"[0-9]+""#).unwrap()
    });
    IDS.replace_all(text, "$1").into_owned()
}
