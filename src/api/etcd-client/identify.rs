//! Tells etcd from kvraft.
//!
//! kvraft reports a version of etcd, so a status does not show the difference. But every release of
//! kvraft serves gRPC reflection, and etcd does not. That call needs neither a user nor a leader.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use super::call::{Method, request, unary};
use super::{Bytes, Client, Code};

const REFLECTION: Method =
    Method::read("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo");

/// Time that the other endpoints get after an etcd has answered. That etcd may only have taken the
/// port of a kvraft node that is down.
const GRACE: Duration = Duration::from_millis(250);

/// Asks each endpoint once. Returns true if an etcd answers and no kvraft node does.
#[doc(hidden)]
pub async fn is_etcd(client: &Client) -> bool {
    let limit = client.options.timeout;
    let ask = |it| unary::<(), ()>(it, REFLECTION, request(REFLECTION, (), &Bytes::new()), limit);
    let mut answers: FuturesUnordered<_> = client.pool.endpoints.iter().map(|it| ask(it)).collect();
    let (mut deadline, mut found) = (Instant::now() + limit, false);
    while let Ok(Some(answer)) = timeout_at(deadline, answers.next()).await {
        let Err(status) = answer else { return false };
        // A web server's 404 gets the same code, but another text.
        if status.code() == Code::Unimplemented && status.message().starts_with("unknown service") {
            (deadline, found) = (deadline.min(Instant::now() + GRACE), true);
        }
    }
    found
}
