//! Calls to a cluster in which `f` of `3f + 1` nodes may lie.
//!
//! [`kvraft_kv::protocol::witnesses`] has the rule that accepts an answer. `f` follows from the
//! number of endpoints, so no node can influence it.
//!
//! # What can go wrong
//!
//! 1. A client sends a write. The honest nodes refuse it, because they are busy.
//! 2. The client reports that the write had no effect.
//! 3. The liar has kept the signed write, and proposes it later.
//!
//! So once a write is sent, only its outcome in the log, or a refusal that no state can change,
//! rules out an effect.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::select_all;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{AttemptResult, Attempts, MAX_BACKOFF, first_timeout, try_once, with_jitter};
use super::pool::Endpoint;
use super::session::Session;
use super::wire::{Message, cause_of};
use super::{Client, ClientError, matches_operation};
use kvraft_kv::protocol::witnesses::{ResultTally, RoundEnd, witnessed};
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Answer, Command, Operation, OperationResult, Outcome, Query, Refusal};
use kvraft_types::LogIndex;

/// Idle time after which a client opens a new session, because the cluster may have forgotten the
/// old one. The outcome of a write in a forgotten session is unknown.
const SESSION_IDLE_TIME: Duration = Duration::from_secs(2);

impl Client {
    /// Assumes that nodes may lie, whatever they say. Otherwise the client learns it from the first
    /// honest node that answers, and a faster liar could deceive it until then.
    #[doc(hidden)]
    pub fn expect_liars(&self) {
        self.inner.pool.expect_liars();
    }

    pub(super) async fn write_witnessed(
        &self,
        mut command: Command,
        mut attempts: Attempts,
    ) -> Result<Outcome, ClientError> {
        self.open_signed_session(&attempts).await?;
        let stamp = self.stamp(&attempts).await?;
        command.session = Some(stamp.stamp.clone());
        let signed = self.inner.session.borrow().as_ref().map(|it| it.encode(&command));
        let request = Request::Write { command: signed.expect("a stamp has a session") };
        let agreed = self.agreed_result(request, &mut attempts).await?;
        let in_doubt = |why: String| Err(attempts.in_doubt(&self.inner.pool, why.into()));
        let outcome = match Outcome::decode(&agreed) {
            Ok(outcome) => outcome,
            Err(error) => return in_doubt(error.to_string()),
        };
        match &outcome.effect {
            OperationResult::Refused(why @ (Refusal::SessionExpired | Refusal::StaleSequence)) => {
                let session = Session::open_signed(self.witnessed_index(&attempts).await?);
                self.inner.session.replace(Some(session));
                in_doubt(why.to_string())
            }
            OperationResult::Refused(why) => Err(ClientError::Refused((*why).into())),
            effect if matches_operation(effect, &command.operation) => Ok(outcome),
            _ => in_doubt("the response is for another operation".to_owned()),
        }
    }

    async fn open_signed_session(&self, attempts: &Attempts) -> Result<(), ClientError> {
        let is_usable = || {
            let is_recent = self.inner.last_signed.get().elapsed() < SESSION_IDLE_TIME;
            let session = self.inner.session.borrow();
            session.as_ref().is_some_and(|it| it.is_signed() && (is_recent || it.is_busy()))
        };
        if !is_usable() {
            let index = self.witnessed_index(attempts).await?;
            // Another call may have opened one meanwhile.
            if !is_usable() {
                self.inner.session.replace(Some(Session::open_signed(index)));
            }
        }
        self.inner.last_signed.set(Instant::now());
        Ok(())
    }

    async fn witnessed_index(&self, attempts: &Attempts) -> Result<LogIndex, ClientError> {
        let (pool, end) = (&self.inner.pool, attempts.started_at() + self.inner.options.timeout);
        timeout_at(end, pool.witnessed_applied_index()).await.map_err(|_| attempts.give_up(pool))
    }

    /// Answers a linearizable query.
    pub(super) async fn read_witnessed(&self, query: &Query) -> Result<Answer, ClientError> {
        if let Query::Transaction(transaction) = query {
            // Its comparisons cannot be made at an older revision, so it goes into the log.
            let written = self.write(Operation::Transaction(transaction.clone())).await;
            let Outcome { revision, effect } = written.map_err(without_effect)?;
            let OperationResult::Transaction(result) = effect else {
                unreachable!("the effect of a write belongs to its operation")
            };
            return Ok(Answer {
                revision,
                transaction: Some(Arc::unwrap_or_clone(result)),
                ..Answer::default()
            });
        }
        let mut attempts = Attempts::new(false);
        let _permit = self.acquire_permit(&attempts).await?;
        let read = Request::Read { query: query.encode(), consistency: Consistency::Linearizable };
        let agreed = self.agreed_result(read, &mut attempts).await?;
        let answer = Answer::decode(&agreed).map_err(|error| {
            attempts.last_error = error.to_string().into();
            attempts.give_up(&self.inner.pool)
        })?;
        match answer.refused {
            Some(why) => Err(ClientError::Refused(why.into())),
            None => Ok(answer),
        }
    }

    /// Returns the encoded result of `request` on which enough endpoints agree.
    async fn agreed_result(
        &self,
        request: Request,
        attempts: &mut Attempts,
    ) -> Result<Bytes, ClientError> {
        let mut tally = ResultTally::new(request, self.inner.pool.witnesses());
        loop {
            if let RoundEnd::Agreed(result) = self.ask_all(&mut tally, attempts).await? {
                return Ok(result);
            }
        }
    }

    /// Sends the request of one round to all endpoints.
    async fn ask_all(
        &self,
        tally: &mut ResultTally,
        attempts: &mut Attempts,
    ) -> Result<RoundEnd, ClientError> {
        let (pool, end) = (&self.inner.pool, attempts.started_at() + self.inner.options.timeout);
        let request = &tally.request().clone();
        let shared = RefCell::new(attempts);
        let ask = |endpoint| self.ask_one(endpoint, request, &shared).map(move |it| (endpoint, it));
        // A `FuturesUnordered` would wake itself after its first poll. A caller that drives many
        // writes from one task then yields after every second write, and no batches form.
        let mut calls =
            Vec::from_iter(pool.endpoints.iter().map(|endpoint| Box::pin(ask(&**endpoint))));
        let mut objections = Vec::new();
        let mut counted: Vec<(&Endpoint, Response)> = Vec::new();
        while !calls.is_empty()
            && let Ok(((endpoint, response), _, rest)) = timeout_at(end, select_all(calls)).await
        {
            calls = rest;
            // One node may be listed under two names. A claimed id drops only an equal answer, so
            // that a liar cannot silence another node.
            let is_repeat = |(other, answer): &(&Endpoint, Response)| {
                other.socket() == endpoint.socket()
                    || other.node() == endpoint.node() && *answer == response
            };
            if counted.iter().any(is_repeat) {
                continue;
            }
            counted.push((endpoint, response.clone()));
            match response {
                Response::Written(bytes) | Response::Answer(bytes) => {
                    if let Some(end) = tally.add(bytes) {
                        return Ok(end);
                    }
                    shared.borrow_mut().last_error =
                        format!("fewer than {} nodes gave the same answer", pool.witnesses())
                            .into();
                }
                Response::Refused { why: RefusalReason::Invalid, message } => {
                    objections.push(message);
                    if let Some(message) = witnessed(&objections, pool.witnesses()) {
                        return Err(ClientError::Invalid(message.clone()));
                    }
                }
                _ => {}
            }
        }
        Err(shared.borrow().give_up(pool))
    }

    /// Repeats `request` at one endpoint until a repeat would not help.
    async fn ask_one(
        &self,
        endpoint: &Endpoint,
        request: &Request,
        attempts: &RefCell<&mut Attempts>,
    ) -> Response {
        use RefusalReason::{Disagreement, Invalid, NoSpace, TimedOut};
        let message = Message::Request(request, &[]);
        let mut limit = first_timeout(&self.inner.options, message);
        loop {
            if !endpoint.is_healthy() {
                // Cannot fail: the sender lives as long as the pool.
                let _ = self.inner.pool.watch().wait_for(|_| endpoint.is_healthy()).await;
            }
            attempts.borrow_mut().ambiguous |= request.is_write();
            let result = try_once(endpoint, message, limit).await;
            let why = match result {
                Ok(AttemptResult::Answered(Response::Refused { why, message })) => {
                    let cause = cause_of(why, message.clone());
                    if matches!(why, Invalid | NoSpace | Disagreement) {
                        attempts.borrow_mut().last_error = cause;
                        return Response::Refused { why, message };
                    }
                    // A read starts anew with each attempt, so a slow cluster needs a longer one.
                    // The cap is for a liar that refuses at once.
                    if why == TimedOut && limit < self.inner.options.timeout {
                        limit = limit.saturating_mul(2);
                    }
                    cause
                }
                Ok(AttemptResult::Answered(Response::Unknown(why))) => why.into(),
                Ok(AttemptResult::Lost(why)) => why,
                Ok(AttemptResult::Answered(response)) => return response,
                Ok(AttemptResult::TimedOut) => {
                    endpoint.suspect();
                    limit *= 2;
                    "a node did not answer in time".into()
                }
                Err(denied) => {
                    attempts.borrow_mut().last_error.clone_from(&denied.cause);
                    return Response::Unknown(denied.cause.message);
                }
            };
            attempts.borrow_mut().last_error = why;
            sleep(with_jitter(MAX_BACKOFF)).await;
        }
    }
}

/// Converts the error of a write that changes nothing to that of a read.
fn without_effect(error: ClientError) -> ClientError {
    let ClientError::Unknown(mut details) = error else { return error };
    details.is_write = false;
    ClientError::NoQuorum(details)
}
