//! Client for single HTTP/1.1 requests, such as a probe or a scrape.
//!
//! Each request has a connection of its own, so its result describes the server as it is now. The
//! caller sets the time limit, which should cover both the request and the body of its response.

use std::error::Error;
use std::io;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Method, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::resolver::resolve;
use crate::tls::{Credentials, Protocol};
pub use hyper::StatusCode;

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error(transparent)]
    Connect(#[from] io::Error),
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    #[error(transparent)]
    Exchange(#[from] hyper::Error),
    /// The body has broken off, or exceeds its limit.
    #[error(transparent)]
    Body(Box<dyn Error + Send + Sync>),
}

pub struct Request<'a> {
    /// `host:port`.
    pub endpoint: &'a str,
    pub path: &'a str,
    pub tls: Option<&'a Credentials>,
    /// Value of the header `Authorization`.
    pub authorization: Option<&'a str>,
    /// A request with a body is a `POST`.
    pub body: Option<String>,
}

impl<'a> Request<'a> {
    /// Returns a `GET` without TLS or a user.
    pub fn get(endpoint: &'a str, path: &'a str) -> Request<'a> {
        Request { endpoint, path, tls: None, authorization: None, body: None }
    }

    /// Returns when the head of the response has arrived. Must run on a `LocalSet`.
    pub async fn send(self) -> Result<Response, HttpError> {
        let mut head = hyper::Request::builder()
            .method(if self.body.is_some() { Method::POST } else { Method::GET })
            .uri(self.path)
            .header(header::HOST, self.endpoint)
            .header(header::CONNECTION, "close");
        if let Some(authorization) = self.authorization {
            head = head.header(header::AUTHORIZATION, authorization);
        }
        let request = head.body(Full::from(self.body.unwrap_or_default()))?;

        let (host, socket) = connect(self.endpoint).await?;
        let mut sender = match self.tls {
            Some(tls) => handshake(tls.connect(socket, host, Protocol::Http1).await?).await?,
            None => handshake(socket).await?,
        };
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok(Response { status: head.status, body, _sender: sender })
    }
}

pub struct Response {
    pub status: StatusCode,
    body: Incoming,
    /// Keeps the connection open.
    _sender: SendRequest<Full<Bytes>>,
}

impl Response {
    pub async fn body(self, max_bytes: usize) -> Result<Bytes, HttpError> {
        let collected = Limited::new(self.body, max_bytes).collect().await;
        Ok(collected.map_err(HttpError::Body)?.to_bytes())
    }
}

/// Returns the host of an endpoint (`host:port`), and a connection to it.
pub async fn connect(endpoint: &str) -> io::Result<(&str, TcpStream)> {
    let (host, port) = endpoint.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
    let host = host.trim_matches(['[', ']']);
    let addresses = resolve(host, port.parse().map_err(io::Error::other)?).await?;
    Ok((host, TcpStream::connect(&addresses[..]).await?))
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
) -> hyper::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The connection has its own task, because the server may close it while the caller still reads
    // the body. The task ends with `sender` at the latest.
    tokio::task::spawn_local(connection);
    Ok(sender)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;
    use tokio::task::LocalSet;

    use super::*;

    /// Answers one request with five bytes, and returns the head of that request.
    async fn serve(listener: &TcpListener) -> String {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(stream.read_line(&mut head).await.unwrap() > 0);
        }
        stream.write_all(b"HTTP/1.1 503 Busy\r\ncontent-length: 5\r\n\r\nlater").await.unwrap();
        head
    }

    #[tokio::test]
    async fn a_response_has_any_status_and_a_body_within_the_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let fetch = async |max_bytes| {
            let request = Request { authorization: Some("token"), ..Request::get(&endpoint, "/a") };
            let (head, response) = tokio::join!(serve(&listener), request.send());
            assert!(head.starts_with("GET /a ") && head.contains("authorization: token"), "{head}");
            let response = response.unwrap();
            assert_eq!(response.status, StatusCode::SERVICE_UNAVAILABLE);
            response.body(max_bytes).await
        };
        let tasks = LocalSet::new();
        assert_eq!(tasks.run_until(fetch(5)).await.unwrap(), "later");
        assert!(matches!(tasks.run_until(fetch(4)).await, Err(HttpError::Body(_))));
    }
}
