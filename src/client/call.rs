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

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::error::{ClientError, EndpointState, Trouble};
use super::pool::{Endpoint, Pool, Want};
use super::wire::{self, CallError};
use super::{Options, Random};
use crate::replica::{Refused, Request, Response};
use crate::types::NodeId;

/// First pause before a retry. It doubles with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// Longest pause before a retry: about the time in which a new leader may be elected.
const PAUSE_MAX: Duration = Duration::from_millis(40);
/// Share of an attempt's time that the node gets. The node's own report on the outcome is more
/// precise than a timeout, so it must still arrive in time.
const NODES_SHARE: f64 = 0.9;

/// Response, and the node that sent it.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) response: Response,
    pub(super) node: Option<NodeId>,
}

/// Result of one attempt.
#[derive(Debug)]
pub(super) enum Try {
    Answered(Response),
    /// The connection broke, or the answer was invalid. The request may have arrived.
    Lost(String),
    /// No answer in time.
    Silent,
}

/// Next step after an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Done(Response),
    /// Retry after this pause, on another endpoint if possible.
    Again(Duration),
    /// Give up, because a retry would not help.
    Fail(ClientError),
}

/// Attempts of one call so far.
#[derive(Debug)]
pub(super) struct Attempts {
    is_write: bool,
    began: Instant,
    tries: u32,
    /// True if some attempt may have taken effect.
    pub(super) ambiguous: bool,
    /// True if the last attempt found no leader, or no node that answers.
    leaderless: bool,
    last: String,
}

impl Attempts {
    pub(super) fn new(is_write: bool) -> Attempts {
        Attempts {
            is_write,
            began: Instant::now(),
            tries: 0,
            ambiguous: false,
            leaderless: true,
            last: "no endpoint answers".to_owned(),
        }
    }

    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// Decides on the next step after an attempt. The pauses are not randomised yet.
    pub(super) fn judge(&mut self, ended: Try) -> Verdict {
        self.tries += 1;
        let pause = (PAUSE_MIN * (1 << (self.tries - 1).min(8))).min(PAUSE_MAX);
        self.leaderless = false;
        match ended {
            Try::Answered(Response::Refused { why, message }) => {
                // Once the outcome of an attempt is unknown, the caller must learn that: a later
                // refusal applies only to the later attempt.
                if !self.ambiguous {
                    self.last.clone_from(&message);
                }
                self.judge_refusal(why, message, pause)
            }
            Try::Answered(Response::Unknown(why)) => {
                self.ambiguous |= self.is_write;
                self.last = why;
                Verdict::Again(pause)
            }
            Try::Answered(response) => Verdict::Done(response),
            Try::Lost(why) => {
                self.ambiguous |= self.is_write;
                self.last = why;
                Verdict::Again(pause)
            }
            Try::Silent => {
                self.ambiguous |= self.is_write;
                self.last = "the node did not answer in time".to_owned();
                Verdict::Again(Duration::ZERO)
            }
        }
    }

    fn judge_refusal(&mut self, why: Refused, message: String, pause: Duration) -> Verdict {
        match why {
            Refused::NoLeader { leader } => {
                self.leaderless = leader.is_none();
                Verdict::Again(pause)
            }
            Refused::Busy { retry_after_millis } => {
                Verdict::Again(Duration::from_millis(retry_after_millis.into()).max(PAUSE_MIN))
            }
            Refused::TimedOut => {
                self.leaderless = true;
                Verdict::Again(pause)
            }
            Refused::Stopping | Refused::Repairing => Verdict::Again(pause),
            Refused::Invalid if !self.ambiguous => Verdict::Fail(ClientError::Invalid(message)),
            Refused::NoSpace | Refused::Disagreement if !self.ambiguous => {
                Verdict::Fail(ClientError::Refused(message))
            }
            // An earlier attempt may have succeeded where this one failed, so ask for its result.
            Refused::Invalid | Refused::NoSpace | Refused::Disagreement => {
                Verdict::Again(PAUSE_MAX)
            }
        }
    }

    /// Returns the error for a write whose result cannot be determined.
    pub(super) fn in_doubt(&self, pool: &Pool, why: String) -> ClientError {
        let waited = self.began.elapsed();
        let (is_write, endpoints) = (self.is_write, pool.statuses());
        ClientError::Unknown(Box::new(Trouble { is_write, waited, last: why, endpoints }))
    }

    /// Returns the error for a call whose time is over.
    pub(super) fn give_up(&self, pool: &Pool) -> ClientError {
        let endpoints = pool.statuses();
        let answering = endpoints.iter().filter(|e| e.state == EndpointState::Answering).count();
        let minority = answering * 2 <= endpoints.len();
        let waited = self.began.elapsed();
        let (is_write, last) = (self.is_write, self.last.clone());
        let trouble = Box::new(Trouble { is_write, waited, last, endpoints });
        match (self.ambiguous, self.leaderless || minority) {
            (true, _) => ClientError::Unknown(trouble),
            (false, true) => ClientError::NoQuorum(trouble),
            (false, false) => ClientError::NotProposed(trouble),
        }
    }
}

/// Sends `request` until it is answered or finally refused, or its time is over.
pub(super) async fn execute(
    pool: &Pool,
    options: &Options,
    random: &Random,
    request: &Request,
    want: Want,
    attempts: &mut Attempts,
) -> Result<Reply, ClientError> {
    let end = attempts.began + options.timeout;
    let mut last: Option<Rc<Endpoint>> = None;
    let mut changes = pool.watch();
    let mut limit = options.attempt_timeout;
    loop {
        changes.mark_unchanged();
        let Some(endpoint) = pool.pick(want, last.as_ref()) else {
            // No endpoint is available, so wait for a change.
            match timeout_at(end, changes.changed()).await {
                Ok(Ok(())) => continue,
                _ => return Err(attempts.give_up(pool)),
            }
        };
        let left = end.saturating_duration_since(Instant::now());
        if left < Duration::from_millis(1) {
            return Err(attempts.give_up(pool));
        }
        let ended = try_at(pool, &endpoint, request, want, limit.min(left)).await;
        limit = next_limit(limit, &ended);
        last = None;
        match &ended {
            Try::Answered(Response::Refused { why: Refused::NoLeader { leader }, .. }) => {
                pool.not_leading(&endpoint, *leader);
                last = Some(endpoint.clone());
            }
            Try::Answered(Response::Refused { why: Refused::Busy { .. }, .. }) => {}
            Try::Answered(_) | Try::Lost(_) => last = Some(endpoint.clone()),
            Try::Silent => {
                endpoint.suspect();
                last = Some(endpoint.clone());
            }
        }
        match attempts.judge(ended) {
            Verdict::Done(response) => return Ok(Reply { response, node: endpoint.node() }),
            Verdict::Fail(error) => return Err(error),
            Verdict::Again(pause) => {
                let pause = random.around(pause);
                if Instant::now() + pause >= end {
                    return Err(attempts.give_up(pool));
                }
                sleep_until(Instant::now() + pause).await;
            }
        }
    }
}

/// Returns the time limit of the next attempt. It doubles after a timeout, so that thousands of
/// clients without a leader do not retry every second. A lost connection or another refusal says
/// nothing about the time that an answer takes.
fn next_limit(limit: Duration, ended: &Try) -> Duration {
    match ended {
        Try::Silent | Try::Answered(Response::Refused { why: Refused::TimedOut, .. }) => limit * 2,
        Try::Answered(_) | Try::Lost(_) => limit,
    }
}

/// Makes one attempt at one endpoint. If it needs the leader, it ends when another node leads.
async fn try_at(
    pool: &Pool,
    endpoint: &Rc<Endpoint>,
    request: &Request,
    want: Want,
    limit: Duration,
) -> Try {
    let answered = try_once(endpoint, request, limit);
    if want == Want::Any {
        return answered.await;
    }
    tokio::select! {
        biased;
        ended = answered => ended,
        () = pool.superseded(endpoint) => {
            Try::Lost("the leader changed after the request was sent".to_owned())
        }
    }
}

/// Makes one attempt at one endpoint, until the answer or the time limit.
async fn try_once(endpoint: &Endpoint, request: &Request, limit: Duration) -> Try {
    let Some(connection) = endpoint.connection() else {
        return Try::Lost("the connection was lost".to_owned());
    };
    let end = Instant::now() + limit;
    match timeout_at(end, wire::execute(&connection, request, limit.mul_f64(NODES_SHARE))).await {
        Ok(Ok(response)) => Try::Answered(response),
        Ok(Err(CallError(why))) => Try::Lost(why),
        Err(_) => Try::Silent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Address;

    fn refused(why: Refused) -> Try {
        Try::Answered(Response::Refused { why, message: "because".into() })
    }

    fn pool() -> Pool {
        Pool::new(&["unix:/nowhere/1", "unix:/nowhere/2"].map(|a| a.parse::<Address>().unwrap()))
    }

    #[tokio::test]
    async fn refusals_have_no_effect_and_are_tried_again() {
        let mut attempts = Attempts::new(true);
        let no_leader = Refused::NoLeader { leader: None };
        assert_eq!(attempts.judge(refused(no_leader)), Verdict::Again(PAUSE_MIN));
        assert_eq!(attempts.judge(refused(no_leader)), Verdict::Again(PAUSE_MIN * 2));
        let busy = attempts.judge(refused(Refused::Busy { retry_after_millis: 70 }));
        assert_eq!(busy, Verdict::Again(Duration::from_millis(70)), "the node's own hint");
        assert!(matches!(attempts.judge(refused(Refused::TimedOut)), Verdict::Again(_)));
        assert!(matches!(attempts.judge(refused(Refused::Stopping)), Verdict::Again(_)));
        assert!(attempts.give_up(&pool()).is_without_effect());
    }

    #[test]
    fn only_a_timeout_doubles_the_next_time_limit() {
        let limit = Duration::from_secs(1);
        assert_eq!(next_limit(limit, &Try::Silent), 2 * limit);
        assert_eq!(next_limit(limit, &refused(Refused::TimedOut)), 2 * limit);
        assert_eq!(next_limit(limit, &Try::Lost("the node died".into())), limit);
        assert_eq!(next_limit(limit, &refused(Refused::Stopping)), limit);
    }

    #[tokio::test]
    async fn a_refusal_leaves_an_earlier_attempt_in_doubt() {
        let mut attempts = Attempts::new(true);
        attempts.judge(Try::Lost("broken".into()));
        assert!(matches!(attempts.judge(refused(Refused::NoSpace)), Verdict::Again(_)));
        assert!(matches!(attempts.judge(refused(Refused::TimedOut)), Verdict::Again(_)));
        assert!(matches!(attempts.give_up(&pool()), ClientError::Unknown(_)));
    }

    #[tokio::test]
    async fn a_read_is_never_in_doubt() {
        let mut attempts = Attempts::new(false);
        attempts.judge(Try::Silent);
        attempts.judge(Try::Answered(Response::Unknown("lost".into())));
        assert!(attempts.give_up(&pool()).is_without_effect());
    }

    #[tokio::test]
    async fn invalid_and_no_space_refusals_are_not_retried() {
        let verdict = Attempts::new(true).judge(refused(Refused::Invalid));
        assert_eq!(verdict, Verdict::Fail(ClientError::Invalid("because".into())));
        let verdict = Attempts::new(true).judge(refused(Refused::NoSpace));
        assert_eq!(verdict, Verdict::Fail(ClientError::Refused("because".into())));
    }
}
