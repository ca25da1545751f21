//! Choice of an endpoint that answers.
//!
//! # The problem
//! A member that is paused, or whose machine hangs, still accepts connections but does not answer.
//! A write that is sent to it times out with an unknown outcome. It cannot be repeated elsewhere,
//! because etcd's API has no sessions.
//!
//! # The rule
//! Before the client sends anything to an endpoint that has not answered recently, it requests the
//! endpoint's health. While that endpoint is silent, it asks the next one as well, and so on. It
//! uses the first endpoint that answers from then on.

use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, timeout_at};

use super::call::{Method, request, unary};
use super::error::{self, AttemptFailure};
use super::pool::EndpointChannel;
use super::{Bytes, Client};

/// Needs no user, so a probe leaves no refusal in the audit log.
const HEALTH: Method = Method::read("/grpc.health.v1.Health/Check");

/// Time after an answer during which an endpoint is used without asking it first.
const PROBE_AFTER_IDLE: Duration = Duration::from_secs(1);
/// Silence of an endpoint after which the next one is asked as well.
const HEDGE_DELAY: Duration = Duration::from_millis(100);

impl Client {
    /// Returns the endpoint for the next call: the current one, unless another one answers sooner.
    /// If none answers within the time limit of an attempt, returns the current one, whose error
    /// then shows the problem.
    pub(super) async fn responsive_endpoint(&self) -> Rc<EndpointChannel> {
        let current = self.pool.pick().clone();
        if self.pool.endpoints.len() == 1 || current.has_answered_within(PROBE_AFTER_IDLE) {
            return current;
        }
        let limit = self.options.attempt_timeout.min(self.options.timeout);
        let deadline = Instant::now() + limit;
        let mut others = self.pool.round_robin();
        let mut asked = FuturesUnordered::new();
        loop {
            let next = others.next();
            let until =
                if next.is_some() { deadline.min(Instant::now() + HEDGE_DELAY) } else { deadline };
            asked.extend(next.map(|endpoint| probe(endpoint, limit)));
            match timeout_at(until, asked.next()).await {
                Ok(Some((endpoint, true))) => {
                    self.pool.choose(&endpoint);
                    return endpoint;
                }
                // It failed, so the next one is asked at once.
                Ok(Some((_, false))) => {}
                Ok(None) => return current,
                Err(_) if Instant::now() >= deadline => return current,
                Err(_) => {}
            }
        }
    }
}

/// Returns true if a server answers there, even with a refusal.
async fn probe(endpoint: Rc<EndpointChannel>, limit: Duration) -> (Rc<EndpointChannel>, bool) {
    let asked = unary::<(), ()>(&endpoint, HEALTH, request(HEALTH, (), &Bytes::new()), limit).await;
    let answers =
        asked.map_or_else(|status| error::classify(&status) == AttemptFailure::Refused, |_| true);
    if answers {
        endpoint.record_answer();
    }
    (endpoint, answers)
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
