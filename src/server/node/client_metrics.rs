//! Metrics of clients' requests: their number and duration.

use std::time::Duration;

use prometheus::{Histogram, IntCounter};

use kvraft_control::ServedRequests;
use kvraft_kv::Answer;
use kvraft_observe::{LATENCY_BUCKETS, MetricError, Registry};
use kvraft_protocol::{Consistency, RefusalReason, Request, Response};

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

/// Position of `ok` in `OUTCOMES`.
const OK: usize = 0;

fn outcome(response: &Response) -> usize {
    match response {
        Response::Written(_) | Response::Answer(_) | Response::Member(_) => OK,
        Response::Unknown(_) => 1,
        Response::Refused { why, .. } => match why {
            RefusalReason::NoLeader { .. } => 2,
            RefusalReason::Busy { .. } => 3,
            RefusalReason::Invalid => 4,
            RefusalReason::NoSpace => 5,
            RefusalReason::TimedOut => 6,
            RefusalReason::Stopping => 7,
            RefusalReason::Disagreement => 8,
            RefusalReason::Repairing => 9,
        },
    }
}

/// Metrics of clients' requests.
#[derive(Debug)]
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
