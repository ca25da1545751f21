//! Choice of the endpoint for a call.
//!
//! # The problem
//! A member that is paused, or whose machine hangs, still accepts connections but does not answer.
//! One that is cut off answers, and at first still names a leader. A write that is sent to either
//! times out with an unknown outcome. It cannot be repeated elsewhere, because etcd's API has no
//! sessions.
//!
//! # The rule
//! Before the client sends anything to an endpoint that has not answered recently, it requests the
//! endpoint's health. While that endpoint is silent, it asks the next one as well, and so on. It
//! uses the first healthy endpoint from then on. For a client that
//! [prefers a quorum](Client::preferring_quorum), a quorum must confirm that health.

use std::error::Error as _;
use std::rc::Rc;
use std::time::Duration;

use futures::future::{LocalBoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use super::call::{Method, request, unary};
use super::error::{self, AttemptFailure};
use super::pool::EndpointChannel;
use super::{Bytes, Client, pb};
use kvraft_schema::pb::grpc::health::v1::HealthCheckRequest;

/// Needs no user, so a probe leaves no refusal in the audit log.
const HEALTH: Method = Method::read("/grpc.health.v1.Health/Check");
/// Name of the service whose health a kvraft node reports once a quorum has confirmed its state.
const QUORUM: &str = "kvraft.quorum";
/// Substitute for etcd, which checks the caller's rights only after the confirmation.
const MEMBERS: Method = Method::read("/etcdserverpb.Cluster/MemberList").with_leader(true);

/// Time after an answer during which an endpoint is used without asking it first.
const PROBE_AFTER_IDLE: Duration = Duration::from_secs(1);
/// Silence of an endpoint after which the next one is asked as well.
const HEDGE_DELAY: Duration = Duration::from_millis(100);

/// Endpoints, as `host:port`, that are known to reach no quorum.
pub(super) type Absent = Shared<LocalBoxFuture<'static, Vec<String>>>;

impl Client {
    /// Returns a client that prefers members which reach a quorum, and asks the `absent` ones last.
    #[doc(hidden)]
    pub fn preferring_quorum(self, absent: impl Future<Output = Vec<String>> + 'static) -> Client {
        Client { absent: Some(absent.boxed_local().shared()), ..self }
    }

    /// Returns the endpoint for an attempt that can be repeated.
    pub(super) async fn responsive_endpoint(&self) -> Rc<EndpointChannel> {
        self.endpoint_within(self.options.attempt_timeout.min(self.options.timeout)).await
    }

    /// Returns the first healthy endpoint. If none is found in time, returns one that answers at
    /// all, or else the current one. Its error then shows the problem.
    pub(super) async fn endpoint_within(&self, limit: Duration) -> Rc<EndpointChannel> {
        let current = self.pool.pick().clone();
        if self.pool.endpoints.len() == 1 || current.has_answered_within(PROBE_AFTER_IDLE) {
            return current;
        }
        let deadline = Instant::now() + limit;
        let mut others = Vec::from_iter(self.pool.round_robin());
        if let Some(absent) = self.absent.clone() {
            let absent = timeout_at(Instant::now() + HEDGE_DELAY, absent).await.unwrap_or_default();
            others.sort_by_key(|endpoint| absent.contains(&endpoint.name));
        }
        let mut others = others.into_iter();
        let mut asked = FuturesUnordered::new();
        let mut answering = None;
        let chosen = loop {
            let next = others.next();
            let until =
                if next.is_some() { deadline.min(Instant::now() + HEDGE_DELAY) } else { deadline };
            let ask = async |endpoint: Rc<_>| (self.probe(&endpoint, limit).await, endpoint);
            asked.extend(next.map(ask));
            match timeout_at(until, asked.next()).await {
                Ok(Some((Ok(()), endpoint))) => {
                    endpoint.record_answer();
                    break endpoint;
                }
                // It failed, so the next one is asked at once. A server's status has no source.
                Ok(Some((Err(status), endpoint))) => {
                    if status.source().is_none() && !error::found_no_server(&status) {
                        answering.get_or_insert(endpoint);
                    }
                }
                Err(_) if Instant::now() < deadline => {}
                Ok(None) | Err(_) => break answering.unwrap_or(current),
            }
        };
        self.pool.choose(&chosen);
        chosen
    }

    /// Succeeds if a server is healthy, even if it refuses the caller.
    async fn probe(&self, endpoint: &EndpointChannel, limit: Duration) -> Result<(), Status> {
        let needs_quorum = self.absent.is_some();
        let service = if needs_quorum { QUORUM.to_owned() } else { String::new() };
        let method = HEALTH.with_leader(needs_quorum);
        let check = request(method, HealthCheckRequest { service }, &Bytes::new());
        let mut answer = unary(endpoint, method, check, limit).await;
        if answer.as_ref().is_err_and(|status| status.code() == Code::NotFound) {
            let list = pb::MemberListRequest { linearizable: true };
            answer = unary(endpoint, MEMBERS, request(MEMBERS, list, &Bytes::new()), limit).await;
        }
        match answer {
            Err(status) if error::classify(&status) == AttemptFailure::Refused => Ok(()),
            answer => answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::Options;

    #[tokio::test]
    async fn the_current_endpoint_is_kept_if_none_answers() {
        // The kernel accepts connections to these sockets, but nothing reads from them.
        let silent = [TcpListener::bind("127.0.0.1:0"), TcpListener::bind("127.0.0.1:0")];
        let silent = futures::future::try_join_all(silent).await.unwrap();
        let names = silent.iter().map(|it| it.local_addr().unwrap().to_string());
        let names: Vec<String> = names.collect();
        let attempt_timeout = Duration::from_millis(250);
        let options = Options { attempt_timeout, ..Options::default() };
        let client = Client::new(&names, options).unwrap();
        assert_eq!(client.responsive_endpoint().await.name, names[0]);
        assert_eq!(client.endpoint(), names[0]);
    }
}
