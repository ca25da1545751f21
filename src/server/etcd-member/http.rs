//! HTTP requests to etcd.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use serde_json::Value;

use kvraft_net::http_client::Request;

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
    let endpoint = address.to_string();
    let body = body.map(|json| json.to_string());
    let request = Request { authorization: token, body, ..Request::get(&endpoint, path) };
    let exchange = async { Ok(request.send().await?.body(MAX_BYTES).await?) };
    tokio::time::timeout(timeout, exchange).await.context("etcd does not answer")?
}
