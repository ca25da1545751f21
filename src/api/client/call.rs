//! One call, from its first attempt to its end.
//!
//! # The rule
//!
//! An attempt is repeated only where that is safe. This applies to reads, to refused requests (a
//! refusal means *certainly no effect*), and to writes, because a write with the stamp of its
//! session is applied once, however often it arrives. But a write that may have been applied must
//! never be repeated under a *new* stamp. The stamp is therefore created once, before the first
//! attempt, and only a write that was certainly never applied gets another.
//!
//! # Outcome
//!
//! The first attempt with an unknown outcome sets [`Attempts::ambiguous`]: the connection broke,
//! the time ran out, or the node reported that it does not know. If the call is given up, this flag
//! decides between "certainly no effect" and "outcome unknown". A refusal *after* an ambiguous
//! attempt says nothing about that earlier attempt, and does not clear the flag.

mod lease;
mod login;

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::Options;
use super::error::{Cause, ClientError, EndpointState, FailureDetails};
use super::pool::{Endpoint, EndpointChoice, Pool};
use super::transfer::{slow_link_time, upload_time};
use super::wire::{CallError, Denied, Message, cause_of};
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_types::NodeId;

/// First pause before a retry. It doubles with each attempt.
const MIN_BACKOFF: Duration = Duration::from_millis(5);
/// Longest pause before a retry: about the time in which a new leader may be elected.
pub(super) const MAX_BACKOFF: Duration = Duration::from_millis(40);
/// Share of an attempt's time that the node gets. The node's own report on the outcome is more
/// precise than a timeout, so it must still arrive in time.
const SERVER_TIMEOUT_FRACTION: f64 = 0.9;
/// Longest time that a call reserves for the last report of a node.
const MAX_REPORT_TIME: Duration = Duration::from_millis(100);

/// Response, and the node that sent it.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) response: Response,
    pub(super) node: Option<NodeId>,
}

/// Result of one attempt.
#[derive(Debug)]
pub(super) enum AttemptResult {
    Answered(Response),
    /// The connection broke, or the answer was invalid. The request may have arrived.
    Lost(Cause),
    /// No answer in time.
    TimedOut,
}

/// Time limits of one attempt. The first two differ only for a large write.
#[derive(Clone, Copy, Debug)]
struct AttemptLimits {
    /// Limit for a node that shows no sign of life.
    silence: Duration,
    /// Limit for the node's work, once it has the request.
    answer: Duration,
    /// Limit that the node is told. It is shorter, so that the node's report arrives in time.
    node: Duration,
}

/// Next step after an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RetryDecision {
    Done(Response),
    /// Retry after this pause, on another endpoint if possible.
    Retry(Duration),
    /// Give up, because a retry would not help.
    Fail(ClientError),
}

/// Attempts of one call so far.
#[derive(Debug)]
pub(super) struct Attempts {
    is_write: bool,
    started_at: Instant,
    tries: u32,
    /// True if some attempt may have taken effect.
    pub(super) ambiguous: bool,
    /// True if the last attempt found no leader, or no node that answers.
    leaderless: bool,
    pub(super) last_error: Cause,
}

impl Attempts {
    pub(super) fn new(is_write: bool) -> Attempts {
        Attempts {
            is_write,
            started_at: Instant::now(),
            tries: 0,
            ambiguous: false,
            leaderless: true,
            last_error: "no endpoint answers".into(),
        }
    }

    pub(super) fn started_at(&self) -> Instant {
        self.started_at
    }

    /// Decides on the next step after an attempt. The pauses are not randomised yet.
    pub(super) fn decide(&mut self, result: AttemptResult) -> RetryDecision {
        self.tries += 1;
        let pause = (MIN_BACKOFF * (1 << (self.tries - 1).min(8))).min(MAX_BACKOFF);
        self.leaderless = false;
        match result {
            AttemptResult::Answered(Response::Refused { why, message }) => {
                let cause = cause_of(why, message);
                // Once the outcome of an attempt is unknown, the caller must learn that: a later
                // refusal applies only to the later attempt.
                if !self.ambiguous {
                    self.last_error.clone_from(&cause);
                }
                self.decide_after_refusal(why, cause, pause)
            }
            AttemptResult::Answered(Response::Unknown(why)) => {
                self.ambiguous |= self.is_write;
                self.last_error = why.into();
                RetryDecision::Retry(pause)
            }
            AttemptResult::Answered(response) => RetryDecision::Done(response),
            AttemptResult::Lost(why) => {
                self.ambiguous |= self.is_write;
                self.last_error = why;
                RetryDecision::Retry(pause)
            }
            AttemptResult::TimedOut => {
                self.ambiguous |= self.is_write;
                self.last_error = "the node did not answer in time".into();
                RetryDecision::Retry(Duration::ZERO)
            }
        }
    }

    fn decide_after_refusal(
        &mut self,
        why: RefusalReason,
        cause: Cause,
        pause: Duration,
    ) -> RetryDecision {
        match why {
            RefusalReason::NoLeader { leader } => {
                self.leaderless = leader.is_none();
                RetryDecision::Retry(pause)
            }
            RefusalReason::Busy { retry_after_millis } => RetryDecision::Retry(
                Duration::from_millis(retry_after_millis.into()).max(MIN_BACKOFF),
            ),
            RefusalReason::TimedOut => {
                self.leaderless = true;
                RetryDecision::Retry(pause)
            }
            RefusalReason::Stopping | RefusalReason::Repairing => RetryDecision::Retry(pause),
            RefusalReason::Invalid if !self.ambiguous => {
                RetryDecision::Fail(ClientError::Invalid(cause.message))
            }
            RefusalReason::NoSpace | RefusalReason::Disagreement if !self.ambiguous => {
                RetryDecision::Fail(ClientError::Refused(cause))
            }
            // An earlier attempt may have succeeded where this one failed, so ask for its result.
            RefusalReason::Invalid | RefusalReason::NoSpace | RefusalReason::Disagreement => {
                RetryDecision::Retry(MAX_BACKOFF)
            }
        }
    }

    /// Returns the error for a write whose result cannot be determined.
    pub(super) fn in_doubt(&self, pool: &Pool, why: Cause) -> ClientError {
        let waited = self.started_at.elapsed();
        let (is_write, endpoints) = (self.is_write, pool.statuses());
        ClientError::Unknown(Box::new(FailureDetails { is_write, waited, last: why, endpoints }))
    }

    /// Returns the error for a call whose time is over.
    pub(super) fn give_up(&self, pool: &Pool) -> ClientError {
        let endpoints = pool.statuses();
        let answering = endpoints.iter().filter(|e| e.state == EndpointState::Answering).count();
        let minority = !pool.fault_model().is_quorum(answering, endpoints.len());
        let waited = self.started_at.elapsed();
        let (is_write, last) = (self.is_write, self.last_error.clone());
        let details = Box::new(FailureDetails { is_write, waited, last, endpoints });
        match (self.ambiguous, self.leaderless || minority) {
            (true, _) => ClientError::Unknown(details),
            (false, true) => ClientError::NoQuorum(details),
            (false, false) => ClientError::NotProposed(details),
        }
    }
}

/// Sends `message` until it is answered, denied or finally refused, or its time is over.
pub(super) async fn execute(
    pool: &Pool,
    options: &Options,
    message: Message<'_>,
    choice: EndpointChoice,
    attempts: &mut Attempts,
) -> Result<Result<Reply, Denied>, ClientError> {
    let deadline = attempts.started_at + options.timeout;
    let mut last: Option<Rc<Endpoint>> = None;
    let mut changes = pool.watch();
    let mut limit = first_timeout(options, message);
    let slow_link_time = slow_link_time(message.payload_bytes()).filter(|_| attempts.is_write);
    loop {
        changes.mark_unchanged();
        let Some(endpoint) = pool.pick(choice, last.as_ref()) else {
            // No endpoint is available, so wait for a change.
            match timeout_at(deadline, changes.changed()).await {
                Ok(Ok(())) => continue,
                _ => return Err(attempts.give_up(pool)),
            }
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let left_for_node = left.saturating_sub(report_time(options));
        if left_for_node < Duration::from_millis(1) {
            return Err(attempts.give_up(pool));
        }
        let answer = limit.saturating_add(slow_link_time.unwrap_or_default()).min(left);
        let limits = AttemptLimits {
            silence: limit.min(left),
            answer,
            node: answer.mul_f64(SERVER_TIMEOUT_FRACTION).min(left_for_node),
        };
        let began = Instant::now();
        let attempt = try_at(pool, &endpoint, message, choice, limits);
        let result = match timeout_at(deadline, attempt).await {
            Ok(Ok(result)) => result,
            Ok(Err(denied)) => return Ok(Err(denied)),
            Err(_) => AttemptResult::TimedOut,
        };
        let has_used_its_time = began.elapsed() >= limits.node;
        limit = next_timeout(limit, &result);
        last = None;
        match &result {
            // The leader is alive and has kept its quorum, so the cluster is only slow. Any other
            // node would have to ask it too, and another short attempt would start from scratch.
            AttemptResult::Answered(
                Response::Unknown(_) | Response::Refused { why: RefusalReason::TimedOut, .. },
            ) if has_used_its_time && choice == EndpointChoice::Leader && pool.leads(&endpoint) => {
                limit = options.timeout;
            }
            AttemptResult::Answered(Response::Refused {
                why: RefusalReason::NoLeader { leader },
                ..
            }) => {
                pool.handle_not_leader(&endpoint, *leader);
                last = Some(endpoint.clone());
            }
            AttemptResult::Answered(Response::Refused {
                why: RefusalReason::Busy { .. }, ..
            }) => {}
            AttemptResult::Answered(_) | AttemptResult::Lost(_) => last = Some(endpoint.clone()),
            AttemptResult::TimedOut => {
                endpoint.suspect();
                last = Some(endpoint.clone());
            }
        }
        match attempts.decide(result) {
            RetryDecision::Done(response) => {
                return Ok(Ok(Reply { response, node: endpoint.node() }));
            }
            RetryDecision::Fail(error) => return Err(error),
            RetryDecision::Retry(pause) => {
                let pause = with_jitter(pause);
                if Instant::now() + pause >= deadline {
                    return Err(attempts.give_up(pool));
                }
                sleep_until(Instant::now() + pause).await;
            }
        }
    }
}

/// Randomises a pause, so that many clients do not all retry at once.
pub(super) fn with_jitter(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.75..1.25))
}

/// Returns how long before a call's deadline every node must report. Without this margin, the
/// answer to a very short last attempt could come too late, and leave a refused write in doubt.
fn report_time(options: &Options) -> Duration {
    options.timeout.mul_f64(1.0 - SERVER_TIMEOUT_FRACTION).min(MAX_REPORT_TIME)
}

/// Returns the time limit of the first attempt.
pub(super) fn first_timeout(options: &Options, message: Message<'_>) -> Duration {
    options.attempt_timeout.saturating_add(upload_time(message.payload_bytes()))
}

/// Returns the time limit of the next attempt. It doubles after a timeout, so that thousands of
/// clients without a leader do not retry every second. A lost connection or another refusal says
/// nothing about the time that an answer takes.
fn next_timeout(limit: Duration, result: &AttemptResult) -> Duration {
    match result {
        AttemptResult::TimedOut
        | AttemptResult::Answered(Response::Refused { why: RefusalReason::TimedOut, .. }) => {
            limit * 2
        }
        AttemptResult::Answered(_) | AttemptResult::Lost(_) => limit,
    }
}

/// Makes one attempt at one endpoint. If it needs the leader, it ends when another node leads.
async fn try_at(
    pool: &Pool,
    endpoint: &Rc<Endpoint>,
    message: Message<'_>,
    choice: EndpointChoice,
    limits: AttemptLimits,
) -> Result<AttemptResult, Denied> {
    let timed_out = async {
        match limits.answer > limits.silence {
            true => Box::pin(wait_for_large_write(pool, endpoint, limits)).await,
            false => endpoint.transfers.silence(limits.silence).await,
        }
    };
    let answered = try_until(endpoint, message, limits.node, timed_out);
    if choice == EndpointChoice::Any {
        return answered.await;
    }
    tokio::select! {
        biased;
        result = answered => result,
        () = pool.superseded(endpoint) => {
            Ok(AttemptResult::Lost("the leader changed after the request was sent".into()))
        }
    }
}

/// Waits for as long as a large write may be under way. The node's time begins after the upload,
/// which may take as long again.
async fn wait_for_large_write(pool: &Pool, endpoint: &Rc<Endpoint>, limits: AttemptLimits) {
    let began = Instant::now();
    loop {
        let is_alive = endpoint.is_alive_after(limits.silence).await;
        if (!is_alive && pool.has_another(endpoint)) || began.elapsed() / 2 >= limits.answer {
            return;
        }
    }
}

/// Makes one attempt at one endpoint, until the answer or the time limit. The attempt lasts longer
/// while the node keeps sending, so the caller needs a deadline of its own.
pub(super) async fn try_once(
    endpoint: &Endpoint,
    message: Message<'_>,
    limit: Duration,
) -> Result<AttemptResult, Denied> {
    let node_limit = limit.mul_f64(SERVER_TIMEOUT_FRACTION);
    try_until(endpoint, message, node_limit, endpoint.transfers.silence(limit)).await
}

/// Makes one attempt, for which the node has `node_limit`, until the answer or `timed_out`.
async fn try_until(
    endpoint: &Endpoint,
    message: Message<'_>,
    node_limit: Duration,
    timed_out: impl Future<Output = ()>,
) -> Result<AttemptResult, Denied> {
    let Some(connection) = endpoint.connection() else {
        return Ok(AttemptResult::Lost(Cause::connection_lost()));
    };
    let _upload = endpoint.transfers.upload(message.payload_bytes());
    let answer = connection.execute(message, node_limit);
    tokio::select! {
        biased;
        answer = answer => match answer {
            Ok(response) => response.map(AttemptResult::Answered),
            Err(CallError(why)) => Ok(AttemptResult::Lost(why)),
        },
        () = timed_out => Ok(AttemptResult::TimedOut),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_config::PeerEndpoint;

    fn refused(why: RefusalReason) -> AttemptResult {
        AttemptResult::Answered(Response::Refused { why, message: "because".into() })
    }

    fn pool() -> Pool {
        Pool::new(
            &["unix:/nowhere/1", "unix:/nowhere/2"]
                .map(|a| PeerEndpoint::Address(a.parse().unwrap())),
            None,
        )
    }

    #[tokio::test]
    async fn refusals_have_no_effect_and_are_tried_again() {
        let mut attempts = Attempts::new(true);
        let no_leader = RefusalReason::NoLeader { leader: None };
        assert_eq!(attempts.decide(refused(no_leader)), RetryDecision::Retry(MIN_BACKOFF));
        assert_eq!(attempts.decide(refused(no_leader)), RetryDecision::Retry(MIN_BACKOFF * 2));
        let busy = attempts.decide(refused(RefusalReason::Busy { retry_after_millis: 70 }));
        assert_eq!(busy, RetryDecision::Retry(Duration::from_millis(70)), "the node's own hint");
        assert!(matches!(
            attempts.decide(refused(RefusalReason::TimedOut)),
            RetryDecision::Retry(_)
        ));
        assert!(matches!(
            attempts.decide(refused(RefusalReason::Stopping)),
            RetryDecision::Retry(_)
        ));
        assert!(attempts.give_up(&pool()).is_without_effect());
    }

    #[test]
    fn only_a_timeout_doubles_the_next_time_limit() {
        let limit = Duration::from_secs(1);
        assert_eq!(next_timeout(limit, &AttemptResult::TimedOut), 2 * limit);
        assert_eq!(next_timeout(limit, &refused(RefusalReason::TimedOut)), 2 * limit);
        assert_eq!(next_timeout(limit, &AttemptResult::Lost("the node died".into())), limit);
        assert_eq!(next_timeout(limit, &refused(RefusalReason::Stopping)), limit);
    }

    #[tokio::test]
    async fn a_refusal_leaves_an_earlier_attempt_in_doubt() {
        let mut attempts = Attempts::new(true);
        attempts.decide(AttemptResult::Lost("broken".into()));
        assert!(matches!(
            attempts.decide(refused(RefusalReason::NoSpace)),
            RetryDecision::Retry(_)
        ));
        assert!(matches!(
            attempts.decide(refused(RefusalReason::TimedOut)),
            RetryDecision::Retry(_)
        ));
        assert!(matches!(attempts.give_up(&pool()), ClientError::Unknown(_)));
    }

    #[tokio::test]
    async fn a_read_is_never_in_doubt() {
        let mut attempts = Attempts::new(false);
        attempts.decide(AttemptResult::TimedOut);
        attempts.decide(AttemptResult::Answered(Response::Unknown("lost".into())));
        assert!(attempts.give_up(&pool()).is_without_effect());
    }

    #[tokio::test]
    async fn invalid_and_no_space_refusals_are_not_retried() {
        let decision = Attempts::new(true).decide(refused(RefusalReason::Invalid));
        assert_eq!(decision, RetryDecision::Fail(ClientError::Invalid("because".into())));
        let decision = Attempts::new(true).decide(refused(RefusalReason::NoSpace));
        assert_eq!(decision, RetryDecision::Fail(ClientError::Refused("because".into())));
    }
}
