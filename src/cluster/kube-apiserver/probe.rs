//! Requests with which kvctl checks the server.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use kvraft_net::tls::{Credentials, Protocol};

/// Time limit of a request. The server accepts connections long before it serves them.
const TIMEOUT: Duration = Duration::from_secs(10);

pub struct Probe {
    pub address: SocketAddr,
    pub authority: Credentials,
    pub token: String,
}

impl Probe {
    /// Returns true if `GET path` succeeds. Must run on a `LocalSet`.
    pub async fn succeeds(&self, path: &str) -> bool {
        let exchange = async {
            let socket = TcpStream::connect(self.address).await.ok()?;
            let host = self.address.ip().to_string();
            let stream = self.authority.connect(socket, &host, Protocol::Http1).await.ok()?;
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
            tokio::task::spawn_local(connection);
            let request = Request::get(path)
                .header(header::HOST, self.address.to_string())
                .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
                .body(Empty::<Bytes>::new());
            Some(sender.send_request(request.ok()?).await.ok()?.status().is_success())
        };
        timeout(TIMEOUT, exchange).await == Ok(Some(true))
    }
}
