//! HTTP requests to etcd.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Error, Result};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, header};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

const MAX_BYTES: usize = 8 << 20;

/// Gets `path`, or posts `body` to it. Returns the response's body, whatever its status.
pub async fn fetch(
    address: SocketAddr,
    path: &str,
    body: Option<Value>,
    timeout: Duration,
) -> Result<Bytes> {
    fetch_as(None, address, path, body, timeout).await
}

/// Same as [`fetch`], as the user to whom `token` belongs.
pub async fn fetch_as(
    token: Option<&str>,
    address: SocketAddr,
    path: &str,
    body: Option<Value>,
    timeout: Duration,
) -> Result<Bytes> {
    let mut request = Request::builder();
    if let Some(token) = token {
        request = request.header(header::AUTHORIZATION, token);
    }
    let request = request
        .method(if body.is_some() { Method::POST } else { Method::GET })
        .uri(path)
        .header(header::HOST, address.to_string())
        .header(header::CONNECTION, "close")
        .body(Full::<Bytes>::from(body.map(|it| it.to_string()).unwrap_or_default()))?;
    let exchange = async {
        let stream = TokioIo::new(TcpStream::connect(address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        tokio::task::spawn_local(connection);
        let body = Limited::new(sender.send_request(request).await?.into_body(), MAX_BYTES);
        Ok(body.collect().await.map_err(Error::from_boxed)?.to_bytes())
    };
    tokio::time::timeout(timeout, exchange).await.context("etcd does not answer")?
}
