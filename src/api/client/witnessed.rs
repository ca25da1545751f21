//! Calls to a cluster in which `f` of `3f + 1` nodes may lie.
//!
//! # The rule
//!
//! The client sends each request to all endpoints, and accepts an answer that `f + 1` of them give,
//! because one of those is honest. `f` follows from the number of endpoints, so no node can
//! influence it. The outcome of a write is the same on all honest nodes.
//!
//! Each node orders a read through the log by itself, so honest nodes may answer at different
//! revisions. The client then takes the median of `2f + 1` revisions, and reads again at exactly
//! that one. The median lies between the revisions of two honest nodes, so the store had it at some
//! moment of the call.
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
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{AttemptResult, Attempts, MAX_BACKOFF, try_once};
use super::pool::Endpoint;
use super::session::Session;
use super::wire::Message;
use super::{Client, ClientError, matches_operation};
use kvraft_consensus::types::{LogIndex, Revision};
use kvraft_engine::kv::{
    Answer, Command, Operation, OperationResult, Outcome, Query, RangeRequest, Refusal, after,
};
use kvraft_engine::replica::{Consistency, RefusalReason, Request, Response};

/// Idle time after which a client opens a new session, because the cluster may have forgotten the
/// old one. The outcome of a write in a forgotten session is unknown.
const SESSION_IDLE_TIME: Duration = Duration::from_secs(2);

/// Result of the first round of a read.
enum FirstRound {
    Agreed(Answer),
    ReadAgainAt(Revision),
}

impl Client {
    /// Assumes that nodes may lie, whatever they say. Otherwise the client learns it from the first
    /// honest node that answers, and a faster liar could deceive it until then.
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
        let witnesses = self.inner.pool.witnesses();
        let agreed = |outcomes: &[Bytes]| Outcome::decode(witnessed(outcomes, witnesses)?).ok();
        let outcome = self.ask_all(&request, &mut attempts, agreed).await?;
        let in_doubt = |why: String| Err(attempts.in_doubt(&self.inner.pool, why));
        match &outcome.effect {
            OperationResult::Refused(why @ (Refusal::SessionExpired | Refusal::StaleSequence)) => {
                let session = Session::open_signed(self.witnessed_index(&attempts).await?);
                self.inner.session.replace(Some(session));
                in_doubt(why.to_string())
            }
            OperationResult::Refused(why) => Err(ClientError::Refused(why.to_string())),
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
        let (witnesses, consistency) = (self.inner.pool.witnesses(), Consistency::Linearizable);
        let read = |query: &Query| Request::Read { query: query.encode(), consistency };
        let answer = loop {
            let first = |answers: &[Bytes]| first_round(answers, witnesses);
            let revision = match self.ask_all(&read(query), &mut attempts, first).await? {
                FirstRound::Agreed(answer) => break answer,
                FirstRound::ReadAgainAt(revision) => revision,
            };
            let (pinned, is_moved) = pinned(query, revision);
            let agreed = |answers: &[Bytes]| {
                // A node reports its newest revision, whichever it has read at.
                let decode = |it: &Bytes| Some(Answer { revision, ..Answer::decode(it).ok()? });
                let answers: Vec<_> = answers.iter().filter_map(decode).collect();
                witnessed(&answers, witnesses).cloned()
            };
            let answer = self.ask_all(&read(&pinned), &mut attempts, agreed).await?;
            // The revision may have been compacted between the rounds.
            if !(is_moved && answer.refused.is_some()) {
                break answer;
            }
        };
        match answer.refused {
            Some(why) => Err(ClientError::Refused(why.to_string())),
            None => Ok(answer),
        }
    }

    /// Sends `request` to all endpoints until `decide` accepts their encoded results.
    async fn ask_all<T>(
        &self,
        request: &Request,
        attempts: &mut Attempts,
        decide: impl Fn(&[Bytes]) -> Option<T>,
    ) -> Result<T, ClientError> {
        let (pool, end) = (&self.inner.pool, attempts.started_at() + self.inner.options.timeout);
        let shared = RefCell::new(attempts);
        let ask = |endpoint| self.ask_one(endpoint, request, &shared);
        let mut calls: FuturesUnordered<_> = pool.endpoints.iter().map(|it| ask(&**it)).collect();
        let (mut results, mut objections) = (Vec::new(), Vec::new());
        while let Ok(Some(response)) = timeout_at(end, calls.next()).await {
            match response {
                Response::Written(bytes) | Response::Answer(bytes) => {
                    results.push(bytes);
                    if let Some(decided) = decide(&results) {
                        return Ok(decided);
                    }
                    shared.borrow_mut().last_error = too_few(pool.witnesses());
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
        use RefusalReason::{Disagreement, Invalid, NoSpace};
        let mut limit = self.inner.options.attempt_timeout;
        loop {
            if !endpoint.is_healthy() {
                // Cannot fail: the sender lives as long as the pool.
                let _ = self.inner.pool.watch().wait_for(|_| endpoint.is_healthy()).await;
            }
            attempts.borrow_mut().ambiguous |= request.is_write();
            let result = try_once(endpoint, Message::Request(request, &[]), limit).await;
            let why = match result {
                Ok(AttemptResult::Answered(Response::Refused { why, message })) => {
                    attempts.borrow_mut().last_error.clone_from(&message);
                    if matches!(why, Invalid | NoSpace | Disagreement) {
                        return Response::Refused { why, message };
                    }
                    message
                }
                Ok(AttemptResult::Answered(Response::Unknown(why)) | AttemptResult::Lost(why)) => {
                    why
                }
                Ok(AttemptResult::Answered(response)) => return response,
                Ok(AttemptResult::TimedOut) => {
                    endpoint.suspect();
                    limit *= 2;
                    "a node did not answer in time".to_owned()
                }
                Err(denied) => return Response::Unknown(denied.message),
            };
            attempts.borrow_mut().last_error = why;
            sleep(self.inner.random.around(MAX_BACKOFF)).await;
        }
    }
}

/// Returns the last of `answers` if at least `witnesses` of them equal it.
fn witnessed<T: PartialEq>(answers: &[T], witnesses: usize) -> Option<&T> {
    answers.last().filter(|last| answers.iter().filter(|it| it == last).count() >= witnesses)
}

fn too_few(witnesses: usize) -> String {
    format!("fewer than {witnesses} nodes gave the same answer")
}

fn first_round(answers: &[Bytes], witnesses: usize) -> Option<FirstRound> {
    if let Some(agreed) = witnessed(answers, witnesses) {
        return Answer::decode(agreed).ok().map(FirstRound::Agreed);
    }
    let decoded = answers.iter().filter_map(|bytes| Answer::decode(bytes).ok());
    let mut revisions: Vec<_> = decoded.map(|answer| answer.revision).collect();
    revisions.sort_unstable();
    (revisions.len() + 1 == 2 * witnesses)
        .then(|| FirstRound::ReadAgainAt(revisions[witnesses - 1]))
}

/// Returns a query whose answer stays as that of `query` is at `revision`. The flag is false if
/// that is `query` itself.
fn pinned(query: &Query, revision: Revision) -> (Query, bool) {
    let range = match query {
        Query::Get { key } => {
            RangeRequest { start: key.clone(), end: after(key), ..RangeRequest::default() }
        }
        Query::Range(range) if range.revision == Revision(0) => range.clone(),
        _ => return (query.clone(), false),
    };
    (Query::Range(RangeRequest { revision, ..range }), true)
}

/// Converts the error of a write that changes nothing to that of a read.
fn without_effect(error: ClientError) -> ClientError {
    let ClientError::Unknown(mut details) = error else { return error };
    details.is_write = false;
    ClientError::NoQuorum(details)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(revisions: &[u64]) -> Option<Result<u64, u64>> {
        let answer = |it: &u64| Answer { revision: Revision(*it), ..Answer::default() }.encode();
        Some(match first_round(&revisions.iter().map(answer).collect::<Vec<_>>(), 2)? {
            FirstRound::Agreed(answer) => Ok(answer.revision.0),
            FirstRound::ReadAgainAt(revision) => Err(revision.0),
        })
    }

    #[test]
    fn one_answer_decides_nothing_and_two_equal_ones_do() {
        assert_eq!((at(&[7]), at(&[7, 8])), (None, None));
        assert_eq!((at(&[7, 7]), at(&[7, 900, 7])), (Some(Ok(7)), Some(Ok(7))));
    }

    #[test]
    fn a_liar_cannot_move_the_revision_outside_those_of_the_honest_nodes() {
        assert_eq!(at(&[1, 7, 9]), Some(Err(7)));
        assert_eq!(at(&[900, 7, 9]), Some(Err(9)));
    }
}
