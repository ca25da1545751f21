//! HTTP requests to the sidecars.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use kvraft_net::http_client::{Request, StatusCode};

/// Timeout of a request. A local program responds at once or not at all.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum size of a response.
const MAX_BYTES: usize = 1 << 20;

/// True if `GET path` at `address` returns status 200.
pub async fn is_ready(address: SocketAddr, path: &str) -> bool {
    get(address, path).await.is_some()
}

/// Returns the body of `GET path` at `address` if the status is 200.
pub async fn get(address: SocketAddr, path: &str) -> Option<Bytes> {
    let exchange = async {
        let response = Request::get(&address.to_string(), path).send().await.ok()?;
        if response.status != StatusCode::OK {
            return None;
        }
        response.body(MAX_BYTES).await.ok()
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok().flatten()
}
