//! HTTP requests to the sidecars.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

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
        let stream = TcpStream::connect(address).await.ok()?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        // The connection runs in its own task: if the server closes it after the response, it ends
        // while the body is still being read. It ends with `sender` at the latest.
        tokio::task::spawn_local(connection);
        let request = Request::get(path)
            .header(hyper::header::HOST, address.to_string())
            .body(Empty::<Bytes>::new())
            .ok()?;
        let response = sender.send_request(request).await.ok()?;
        if response.status() != StatusCode::OK {
            return None;
        }
        let body = Limited::new(response.into_body(), MAX_BYTES).collect().await.ok()?;
        Some(body.to_bytes())
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok().flatten()
}
