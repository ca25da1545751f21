//! Requests with which kvctl checks and prepares the server.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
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
        self.send(path, None).await
    }

    /// Returns true if the server has created `object` in the collection at `path`.
    pub async fn create(&self, path: &str, object: &Value) -> bool {
        self.send(path, Some(object.to_string())).await
    }

    async fn send(&self, path: &str, body: Option<String>) -> bool {
        let endpoint = self.address.to_string();
        let bearer = format!("Bearer {}", self.token);
        let request = Request {
            tls: Some(&self.authority),
            authorization: Some(&bearer),
            body,
            ..Request::get(&endpoint, path)
        };
        let answer = timeout(TIMEOUT, request.send()).await;
        matches!(answer, Ok(Ok(response)) if response.status.is_success())
    }
}
