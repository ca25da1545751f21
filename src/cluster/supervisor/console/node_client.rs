//! Client that sends a page's write or read to exactly one node.
//!
//! # What can go wrong
//!
//! - An ordinary client moves to the leader, so a write "through" a node of the minority would
//!   succeed on the other side. This client knows only one address.
//! - With TLS, a node takes the name in the certificate as the user, and the supervisor's
//!   certificate for clients is that of `root`. The console's token would then open all keys. So
//!   this client always sends a login token with a certificate, which makes the node ignore the
//!   name.

use std::time::Duration;

use bytes::Bytes;

use super::{Backend, ClientPort};
use crate::store_client::{Access, StoreClient};
use kvraft_client::{ClientError, EndpointState, Options};
use kvraft_control::ControlRefusal;
use kvraft_net::login::{Login, PLACEHOLDER_TOKEN};
use kvraft_types::NodeId;

/// Time limit for a request. A node without a quorum uses all of it before it refuses.
const TIMEOUT_MILLIS: u64 = 3000;

/// Upper bound of the time limit, which grows in slow motion.
const MAX_TIMEOUT: Duration = Duration::from_secs(20);

/// Connects to `node`. The client acts as the user of `login`, or else as nobody.
pub async fn connect(
    supervisor: &dyn Backend,
    node: NodeId,
    login: Option<Login>,
) -> Result<StoreClient, ControlRefusal> {
    let port = supervisor.client_port(node)?;
    let config = supervisor.config();
    let timeout = Duration::from_millis(config.timings.slow.stretch(TIMEOUT_MILLIS));
    let timeout = timeout.min(MAX_TIMEOUT);
    let unreachable = |why: String| format!("cannot reach node {node}: {why}");
    match port {
        ClientPort::Native { place, tls } => {
            let login = match login {
                None if tls.is_some() => {
                    Some(with_token(Login::new("", ""), PLACEHOLDER_TOKEN).await)
                }
                login => login,
            };
            let options = Options::default().with_timeout(timeout);
            let access = Access { cluster: Some(config.id), tls, login, nodes_may_lie: false };
            let client = access.connect(&[place], options).await;
            let client = client.map_err(|error| unreachable(connect_problem(&error)))?;
            if client.place_of(node).await.is_none() {
                return Err(format!("another node answers at the address of node {node}").into());
            }
            Ok(client.into())
        }
        ClientPort::Grpc(address) => {
            let options = kvraft_etcd_client::Options::default().with_timeout(timeout);
            let access = Access { login, ..Access::default() };
            let client = access.etcd_client([address.to_string()], options);
            Ok(client.map_err(unreachable)?.into())
        }
    }
}

/// Makes a new `login` try `token` before its password.
pub async fn with_token(login: Login, token: Bytes) -> Login {
    let Ok(_) = login.token_or_log_in(async || Ok::<_, std::convert::Infallible>(token)).await;
    login
}

/// Returns the token of `login`, if it has one.
pub async fn token_of(login: &Login) -> Option<Bytes> {
    login.token_or_log_in(async || Err(())).await.ok()
}

fn connect_problem(error: &ClientError) -> String {
    let endpoint = error.details().and_then(|details| details.endpoints.first());
    match endpoint.map(|endpoint| &endpoint.state) {
        Some(EndpointState::Down(why)) => why.to_string(),
        _ => "it does not answer".to_owned(),
    }
}
