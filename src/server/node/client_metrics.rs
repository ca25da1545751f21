//! Metrics of clients' requests: their number and duration.
//!
//! During an outage, most requests never get the replica's answer: their clients give up, or ask to
//! be refused at once. They count too, or the error rate would be zero just then.

use std::rc::Rc;
use std::time::{Duration, Instant};

use prometheus::{Histogram, IntCounter};

use kvraft_control::ServedRequests;
use kvraft_host::observe::{LATENCY_BUCKETS, MetricError, Registry};
use kvraft_kv::protocol::{Consistency, RefusalReason, Request, Response};
use kvraft_kv::{Answer, OperationResult, Outcome, Refusal};

/// Kind of a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    Write,
    Read,
    StaleRead,
    Lease,
    /// Request that could not be decoded.
    Invalid,
}

impl RequestKind {
    pub(crate) fn of(request: &Request) -> RequestKind {
        match request {
            Request::Write { .. } | Request::Member(_) => RequestKind::Write,
            Request::Read { consistency: Consistency::Linearizable, .. } => RequestKind::Read,
            Request::Read { consistency: Consistency::Stale, .. } => RequestKind::StaleRead,
            Request::Lease { .. } => RequestKind::Lease,
        }
    }
}

const KINDS: [&str; 5] = ["write", "read", "stale_read", "lease", "invalid"];

const OUTCOMES: [&str; 10] = [
    "ok",
    "unknown",
    "no_leader",
    "busy",
    "invalid",
    "no_space",
    "timed_out",
    "stopping",
    "disagreement",
    "repairing",
];

/// Positions in `OUTCOMES`.
const OK: usize = 0;
const UNKNOWN: usize = 1;
const NO_LEADER: usize = 2;
const NO_SPACE: usize = 5;
const TIMED_OUT: usize = 6;
const DISAGREEMENT: usize = 8;

/// An encoded refusal is shorter than this, so longer results need no decoding.
const MAX_REFUSAL_BYTES: usize = 64;

/// Wait after which an abandoned request counts as failed. A client that leaves sooner has
/// probably just exited, which says nothing about the cluster.
const MIN_ABANDONED_WAIT: Duration = Duration::from_millis(100);

fn outcome(response: &Response) -> usize {
    match response {
        Response::Written(result) => outcome_of_write(result),
        Response::Answer(_) | Response::Member(_) => OK,
        Response::Unknown(_) => UNKNOWN,
        Response::Refused { why, .. } => match why {
            RefusalReason::NoLeader { .. } => NO_LEADER,
            RefusalReason::Busy { .. } => 3,
            RefusalReason::Invalid => 4,
            RefusalReason::NoSpace => NO_SPACE,
            RefusalReason::TimedOut => TIMED_OUT,
            RefusalReason::Stopping => 7,
            RefusalReason::Disagreement => DISAGREEMENT,
            RefusalReason::Repairing => 9,
        },
    }
}

/// During an alarm, a write is committed, and the state machine then refuses it. Its other refusals
/// answer the request, as "key not found" does.
fn outcome_of_write(result: &[u8]) -> usize {
    if result.len() > MAX_REFUSAL_BYTES {
        return OK;
    }
    match Outcome::decode(result).map(|outcome| outcome.effect) {
        Ok(OperationResult::Refused(Refusal::NoSpace)) => NO_SPACE,
        Ok(OperationResult::Refused(Refusal::Corrupt)) => DISAGREEMENT,
        _ => OK,
    }
}

/// Metrics of clients' requests.
#[derive(Clone, Debug)]
pub struct ClientMetrics {
    requests: Vec<Vec<IntCounter>>,
    durations: Vec<Histogram>,
}

impl ClientMetrics {
    pub fn new(registry: &Registry) -> Result<ClientMetrics, MetricError> {
        let requests = registry.counters(
            "kvraft_client_requests_total",
            "Client requests answered, by kind and outcome.",
            &["kind", "outcome"],
        )?;
        let durations = registry.histograms(
            "kvraft_client_request_duration_seconds",
            "Time from a client's request to its response.",
            &["kind"],
            &LATENCY_BUCKETS,
        )?;
        Ok(ClientMetrics {
            requests: KINDS
                .iter()
                .map(|kind| OUTCOMES.map(|it| requests.with_label_values(&[kind, it])).into())
                .collect(),
            durations: KINDS.map(|kind| durations.with_label_values(&[kind])).into(),
        })
    }

    /// Records the response to a request.
    pub fn answered(&self, kind: RequestKind, response: &Response, took: Duration) {
        self.record(kind, outcome(response), took);
    }

    /// Records the result of a query.
    pub fn looked(
        &self,
        kind: RequestKind,
        result: &Result<Option<Answer>, Response>,
        took: Duration,
    ) {
        self.record(kind, result.as_ref().map_or_else(outcome, |_| OK), took);
    }

    /// Records a request that was refused on arrival, because this node knows no leader.
    pub(crate) fn refused_without_leader(&self, is_read: bool) {
        let kind = if is_read { RequestKind::Read } else { RequestKind::Write };
        self.record(kind, NO_LEADER, Duration::ZERO);
    }

    pub(crate) fn linearizable_reads(&self) -> u64 {
        self.requests[RequestKind::Read as usize][OK].get()
    }

    /// Returns the numbers of successful reads, successful writes and failed requests.
    pub fn served(&self) -> ServedRequests {
        let ok = |kind: RequestKind| self.requests[kind as usize][OK].get();
        let kinds =
            [RequestKind::Write, RequestKind::Read, RequestKind::StaleRead, RequestKind::Lease];
        let failed = kinds.iter().flat_map(|kind| &self.requests[*kind as usize][OK + 1..]);
        ServedRequests {
            reads: ok(RequestKind::Read) + ok(RequestKind::StaleRead),
            writes: ok(RequestKind::Write),
            failed: failed.map(IntCounter::get).sum(),
            ..ServedRequests::default()
        }
    }

    fn record(&self, kind: RequestKind, outcome: usize, took: Duration) {
        self.requests[kind as usize][outcome].inc();
        self.durations[kind as usize].observe(took.as_secs_f64());
    }
}

/// Request whose client may give up. It counts as failed if it is dropped before its answer.
pub(crate) struct PendingRequest {
    metrics: Rc<ClientMetrics>,
    kind: RequestKind,
    began: Instant,
    is_counted: bool,
}

impl PendingRequest {
    pub fn new(metrics: &Rc<ClientMetrics>, kind: RequestKind) -> PendingRequest {
        let metrics = Rc::clone(metrics);
        PendingRequest { metrics, kind, began: Instant::now(), is_counted: false }
    }

    pub fn answered(mut self, response: &Response) {
        self.metrics.answered(self.kind, response, self.began.elapsed());
        self.is_counted = true;
    }

    pub fn looked(mut self, result: &Result<Option<Answer>, Response>) {
        self.metrics.looked(self.kind, result, self.began.elapsed());
        self.is_counted = true;
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if self.is_counted {
            return;
        }
        let waited = self.began.elapsed();
        if waited >= MIN_ABANDONED_WAIT {
            // A write may still take effect.
            let outcome = if self.kind == RequestKind::Write { UNKNOWN } else { TIMED_OUT };
            self.metrics.record(self.kind, outcome, waited);
        }
    }
}
