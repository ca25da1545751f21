//! Requests with which kvctl checks the server.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

use kvraft_net::http_client::Request;
use kvraft_net::tls::Credentials;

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
        let endpoint = self.address.to_string();
        let bearer = format!("Bearer {}", self.token);
        let request = Request {
            tls: Some(&self.authority),
            authorization: Some(&bearer),
            ..Request::get(&endpoint, path)
        };
        let answer = timeout(TIMEOUT, request.send()).await;
        matches!(answer, Ok(Ok(response)) if response.status.is_success())
    }
}
