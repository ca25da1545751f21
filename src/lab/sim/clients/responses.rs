//! A client's reaction to a response: it records the result, or retries.

use std::time::Duration;

use super::{Clients, PendingOperation, SimClient, messages, record};
use crate::coverage::{Coverage, CoverageEvent};
use crate::properties::PropertyViolation;
use crate::properties::linearizability::answer_is_fresh;
use crate::response::{ClientOutcome, interpret};
use crate::trace::Trace;
use crate::{format, users};
use kvraft_checker::register::{Action, RegisterResponse};
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_types::Instant;

impl Clients {
    /// Processes a response. Returns the delay before the client's next action.
    pub(crate) fn handle_response(
        &mut self,
        index: usize,
        now: Instant,
        response: &Response,
        nodes: u64,
        coverage: &mut Coverage,
        story: &mut Trace,
    ) -> Result<Duration, PropertyViolation> {
        let client = &mut self.clients[index];
        let Some(mut pending) = client.pending.take() else { return Ok(Duration::ZERO) };
        (pending.ticket, pending.tally) = (None, None);
        let prober = client.is_prober;
        let session = match self.has_users {
            true => users::has_session(&pending.request),
            false => client.session.is_some() && pending.request.is_write(),
        };
        story.record(now, || format!("client {index} receives: {}", format::response(response)));
        let wait = client.random.duration(client.plan.pause.clone());
        let outcome = match self.has_users {
            true => users::interpret(response),
            false => interpret(&pending.request, response)?,
        };
        let is_retried = session && matches!(outcome, ClientOutcome::NoEffect);
        if let Some(id) = client.recorded.filter(|_| !is_retried)
            && let Some((header, response)) = messages::response(response)
        {
            self.transcript.response(now, id, header, response);
        }
        match outcome {
            ClientOutcome::Decided => {
                coverage.count(CoverageEvent::Write);
                self.acknowledged += 1;
                return Ok(wait);
            }
            ClientOutcome::Done(result, revision, changes) => {
                count(coverage, &pending, &result);
                // A retried write may have taken effect at any attempt, so `seen` is the newest
                // revision known before the first one.
                answer_is_fresh(
                    format_args!("client {index}'s {:?} of k{}", pending.action, pending.key),
                    pending.seen,
                    revision,
                    changes,
                )?;
                client.learn(&pending, &result);
                self.newest = self.newest.max(revision);
                self.acknowledged += u64::from(pending.request.is_write());
                self.answered.push((pending.called, now, pending.request.is_write()));
                let end = now.0.as_nanos() as u64;
                record(&mut self.histories, &pending, Some((result, revision)), end);
                return Ok(wait);
            }
            ClientOutcome::Stale => {
                coverage.count(CoverageEvent::StaleRead);
                return Ok(wait);
            }
            ClientOutcome::Compacted => return Ok(wait),
            ClientOutcome::Unsupported => {
                record(&mut self.histories, &pending, None, u64::MAX);
                return Ok(wait);
            }
            ClientOutcome::NoEffect => {
                coverage.count(CoverageEvent::Refused);
                let full =
                    matches!(response, Response::Refused { why: RefusalReason::NoSpace, .. });
                coverage.add(CoverageEvent::NoSpace, u64::from(full));
                // A refusal says nothing about earlier attempts, so a write with a session is
                // retried. Only the alarm of a run with users may last for ever.
                if session && !(full && self.has_users && !prober) {
                    client.pending = Some(pending);
                } else if prober {
                    client.begun = 0;
                }
            }
            ClientOutcome::Unknown => {
                coverage.count(CoverageEvent::Unknown);
                if session {
                    coverage.count(CoverageEvent::Retry);
                    client.pending = Some(pending);
                } else {
                    record(&mut self.histories, &pending, None, u64::MAX);
                }
            }
        }
        if !prober {
            client.node = client.random.below(nodes) as usize;
        }
        Ok(wait.max(MIN_RETRY_DELAY))
    }
}

/// Minimum delay before a retry.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(10);

impl SimClient {
    fn learn(&mut self, pending: &PendingOperation, result: &RegisterResponse) {
        let value = match (&pending.action, result) {
            (_, RegisterResponse::Found(value)) => value.clone(),
            (Action::Put(value), _) => Some(value.clone()),
            (Action::CompareAndSwap { value, .. }, _) => value.clone(),
            (Action::Delete | Action::Append(_) | Action::Get, _) => None,
        };
        self.last_seen.insert(pending.key, value);
    }
}

fn count(coverage: &mut Coverage, pending: &PendingOperation, result: &RegisterResponse) {
    coverage.count(match (&pending.action, result) {
        (Action::Get, _) => CoverageEvent::Read,
        (Action::CompareAndSwap { .. }, RegisterResponse::Swapped) => CoverageEvent::Swap,
        (Action::CompareAndSwap { .. }, _) => CoverageEvent::NoSwap,
        _ => CoverageEvent::Write,
    });
}
