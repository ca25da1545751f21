//! Leases that are kept alive.
//!
//! # The problem
//! A client that holds a lock may act on it only as long as its lease lasts. But it may get no
//! message when the lease ends, because the server can be out of reach.
//!
//! # The rule
//! A lease lasts for its TTL from the time when an answered renewal *was sent*. No server ends it
//! earlier. The client renews it after each third of the TTL, at any endpoint that answers. If
//! the answer is late, it asks the next endpoint too, and takes the first answer of any.
//!
//! The lease counts as lost when a server reports that it does not exist. It also counts as lost
//! some seconds before it could end, so that there is time to stop the work that depends on it.
//!
//! # Caveat
//! A process that is stopped, or a machine that sleeps, does not notice how much time has passed.
//! Work that must be safe even then needs a fencing token, which is checked where the work writes.

use std::fmt;
use std::time::Duration;

use futures::StreamExt;
use futures::channel::mpsc;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Status, Streaming};

use super::call::{Method, RetryState, no_answer};
use super::error;
use super::lease::{GrantedLease, seconds_of};
use super::pool::EndpointChannel;
use super::tap::TappedCall;
use super::{Client, Error, pb};
use kvraft_types::LeaseId;

const KEEP_ALIVE: Method = Method::read("/etcdserverpb.Lease/LeaseKeepAlive").with_leader(true);

/// Time before its possible end when a lease counts as lost, but at most a quarter of its TTL.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);

/// Time limit for a renewal.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of attempts that fit into a TTL. Five of them begin before the lease counts as lost.
const ATTEMPTS_PER_TTL: u32 = 12;
/// Pause after a renewal that failed.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Reason why a lease is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseLost {
    /// The server reports that the lease does not exist.
    Gone,
    /// The lease was not renewed for so long that it may end at any moment. Contains the result of
    /// the last attempt.
    NotRenewed(String),
}

impl std::error::Error for LeaseLost {}

impl fmt::Display for LeaseLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LeaseLost::Gone => f.write_str("its lease has expired or was revoked"),
            LeaseLost::NotRenewed(why) => {
                write!(f, "its lease could not be renewed and may expire at any time: {why}")
            }
        }
    }
}

/// Lease that is kept alive until this value is dropped. After that, it expires by itself.
#[derive(Debug)]
pub struct KeepAlive {
    task: JoinHandle<()>,
    renewed: watch::Receiver<LeaseState>,
}

/// State of a lease.
#[derive(Clone, Debug)]
enum LeaseState {
    /// Duration of the lease from the last renewal on.
    Alive(Duration),
    Lost(LeaseLost),
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl KeepAlive {
    pub(super) fn start(client: Client, lease: GrantedLease) -> KeepAlive {
        let (updates, renewed) = watch::channel(LeaseState::Alive(lease.ttl));
        let task = tokio::task::spawn_local(async move {
            let lost = renew_until_lost(&client, lease, &updates).await;
            updates.send_replace(LeaseState::Lost(lost));
        });
        KeepAlive { task, renewed }
    }

    /// Waits until the lease is lost, and returns the reason.
    pub async fn lost(&self) -> LeaseLost {
        let mut renewed = self.renewed.clone();
        let state = renewed.wait_for(|state| matches!(state, LeaseState::Lost(_))).await;
        match state.as_deref() {
            Ok(LeaseState::Lost(lost)) => lost.clone(),
            _ => LeaseLost::NotRenewed("the keep-alive task has stopped".to_owned()),
        }
    }

    /// Waits for the next renewal, and returns the TTL from then on. Fails if the lease is lost.
    pub async fn renewed(&mut self) -> Result<Duration, LeaseLost> {
        let stopped = LeaseLost::NotRenewed("the keep-alive task has stopped".to_owned());
        if let LeaseState::Lost(lost) = &*self.renewed.borrow_and_update() {
            return Err(lost.clone());
        }
        self.renewed.changed().await.map_err(|_| stopped)?;
        match &*self.renewed.borrow_and_update() {
            LeaseState::Alive(ttl) => Ok(*ttl),
            LeaseState::Lost(lost) => Err(lost.clone()),
        }
    }
}

/// Returns the times when a lease that was requested at `asked_at` must be renewed and when it
/// counts as lost.
fn deadlines(asked_at: Instant, ttl: Duration) -> (Instant, Instant) {
    (asked_at + ttl / 3, asked_at + ttl - EXPIRY_MARGIN.min(ttl / 4))
}

async fn renew_until_lost(
    client: &Client,
    lease: GrantedLease,
    updates: &watch::Sender<LeaseState>,
) -> LeaseLost {
    let mut last = Renewal { sent_at: lease.asked_at, ttl: lease.ttl, stream: None };
    loop {
        last = match renew_in_time(client, lease.id, last).await {
            Ok(renewal) if renewal.ttl.is_zero() => return LeaseLost::Gone,
            Ok(renewal) => renewal,
            Err(why) => return LeaseLost::NotRenewed(why),
        };
        updates.send_replace(LeaseState::Alive(last.ttl));
    }
}

/// Answered request for a lease.
struct Renewal {
    sent_at: Instant,
    ttl: Duration,
    stream: Option<RenewalStream>,
}

/// Makes the renewal that follows `last`. Fails when the lease counts as lost.
async fn renew_in_time(client: &Client, id: LeaseId, mut last: Renewal) -> Result<Renewal, String> {
    let (mut next_at, lost_at) = deadlines(last.sent_at, last.ttl);
    let mut why = "no renewal was answered".to_owned();
    let mut attempts = FuturesUnordered::new();
    let mut has_tried = false;
    loop {
        tokio::select! {
            biased;
            () = sleep_until(lost_at) => return Err(why),
            Some(result) = attempts.next() => match result {
                Ok(renewal) => return Ok(renewal),
                Err(failure) => {
                    why = failure;
                    next_at = next_at.min(Instant::now() + RETRY_DELAY);
                }
            },
            () = sleep_until(next_at) => {
                if std::mem::replace(&mut has_tried, true) {
                    client.pool.failed(&client.pool.pick().name);
                }
                attempts.push(attempt_renewal(client, id, last.stream.take()));
                next_at = Instant::now() + last.ttl / ATTEMPTS_PER_TTL;
            }
        }
    }
}

async fn attempt_renewal(
    client: &Client,
    id: LeaseId,
    mut stream: Option<RenewalStream>,
) -> Result<Renewal, String> {
    let sent_at = Instant::now();
    let endpoint = client.pool.pick().name.clone();
    match timeout_at(sent_at + RENEWAL_TIMEOUT, renew(client, id, &mut stream)).await {
        Ok(Ok(ttl)) => Ok(Renewal { sent_at, ttl, stream }),
        Ok(Err(failure)) => Err(format!("{endpoint}: {failure}")),
        Err(_) => Err(format!("{endpoint}: the server did not answer in time")),
    }
}

/// Open stream of renewals.
struct RenewalStream {
    requests: mpsc::Sender<pb::LeaseKeepAliveRequest>,
    answers: Streaming<pb::LeaseKeepAliveResponse>,
}

/// Renews a lease once. Returns its new duration, or zero if it does not exist.
async fn renew(
    client: &Client,
    id: LeaseId,
    stream: &mut Option<RenewalStream>,
) -> Result<Duration, String> {
    let request = pb::LeaseKeepAliveRequest { id: id.0 as i64 };
    let mut renewals = match stream.take() {
        Some(mut renewals) => {
            renewals.requests.try_send(request).map_err(|error| error.to_string())?;
            renewals
        }
        None => {
            let target = client.responsive_endpoint().await;
            open(client, &target, request).await.map_err(|status| error::describe(&status))?
        }
    };
    match renewals.answers.message().await {
        Ok(Some(answer)) => {
            *stream = Some(renewals);
            Ok(seconds_of(answer.ttl))
        }
        Ok(None) => Err("the server ended the stream".to_owned()),
        Err(status) => Err(error::describe(&status)),
    }
}

async fn open(
    client: &Client,
    target: &EndpointChannel,
    first: pb::LeaseKeepAliveRequest,
) -> Result<RenewalStream, Status> {
    let (mut requests, outgoing) = mpsc::channel(1);
    requests.try_send(first).map_err(|error| Status::internal(error.to_string()))?;
    let answers = client.stream(target, KEEP_ALIVE, outgoing).await?;
    Ok(RenewalStream { requests, answers })
}

impl Client {
    /// Renews a lease once. Returns its new duration, or `None` if it does not exist.
    pub async fn lease_keep_alive_once(&self, id: LeaseId) -> Result<Option<Duration>, Error> {
        let mut retries = RetryState::new(self.options.timeout);
        loop {
            let target = self.responsive_endpoint().await;
            let request = pb::LeaseKeepAliveRequest { id: id.0 as i64 };
            let tapped = TappedCall::begin(self, &target, KEEP_ALIVE.path, &request);
            let renewed = async {
                let mut open = open(self, &target, request).await?;
                let answer = timeout_at(Instant::now() + RENEWAL_TIMEOUT, open.answers.message());
                let answer = answer.await.map_err(|_| no_answer())??;
                answer.ok_or_else(|| Status::unavailable("the server ended the stream"))
            };
            match renewed
                .await
                .inspect(|it| tapped.response(it))
                .inspect_err(|it| tapped.failure(it))
            {
                Ok(answer) if answer.ttl <= 0 => return Ok(None),
                Ok(answer) => return Ok(Some(seconds_of(answer.ttl))),
                Err(status) => self.prepare_retry(&mut retries, &target, &status).await?,
            }
        }
    }

    /// Renews a lease repeatedly, in a task of its own, until the returned value is dropped. Must
    /// be called inside a tokio `LocalSet`.
    pub fn lease_keep_alive(&self, lease: &GrantedLease) -> KeepAlive {
        KeepAlive::start(self.clone(), *lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lease_is_renewed_twice_before_it_counts_as_lost_and_lost_before_it_ends() {
        let now = Instant::now();
        for seconds in [2, 3, 10, 3_600] {
            let ttl = Duration::from_secs(seconds);
            let (renew, lost) = deadlines(now, ttl);
            assert!(renew - now <= ttl / 3);
            assert!(lost - now >= ttl * 3 / 4 && lost < now + ttl, "{seconds}");
        }
    }
}
