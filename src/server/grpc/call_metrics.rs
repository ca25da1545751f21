//! Metrics of calls: number, result and duration, as every gRPC server counts them, and the bytes.
//!
//! # The rule
//! Every method of the schema has its counters from the start, at zero. A call is counted when it
//! begins, and again with its status code when it ends. If the client went away, the code is
//! `Canceled`.
//!
//! All threads count in the same [`Totals`]. The public cells are copies of them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tonic::Code;

use super::gateway::descriptors;
use kvraft_net::sync::lock;

/// Names of the status codes in etcd's metrics, by number.
pub const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Metrics of one node, over all connections.
#[derive(Debug)]
pub struct CallMetrics {
    totals: Arc<Totals>,
    methods: Vec<MethodMetrics>,
    pub received_bytes: Cell<u64>,
    pub sent_bytes: Cell<u64>,
}

#[derive(Debug, Default)]
struct Totals {
    /// Metrics of the methods, by path.
    methods: BTreeMap<String, Arc<Mutex<MethodMetrics>>>,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

/// Metrics of one method.
#[derive(Clone, Debug)]
pub struct MethodMetrics {
    pub service: String,
    pub name: String,
    /// `unary`, `server_stream` or `bidi_stream`.
    pub kind: &'static str,
    pub started: Cell<u64>,
    /// Number of completed calls, by status code.
    pub handled: [Cell<u64>; CODES.len()],
    pub durations: DurationHistogram,
}

/// Histogram of the duration of calls.
#[derive(Clone, Debug, Default)]
pub struct DurationHistogram {
    /// Number of calls in each bucket. Its bound in [`CallMetrics::HANDLING_BUCKETS`] is the
    /// longest duration that it includes. The last bucket counts the calls that exceed all bounds.
    pub buckets: [Cell<u64>; CallMetrics::HANDLING_BUCKETS.len() + 1],
    pub sum_micros: Cell<u64>,
}

impl MethodMetrics {
    fn cells(&self) -> impl Iterator<Item = &Cell<u64>> {
        let DurationHistogram { buckets, sum_micros } = &self.durations;
        self.handled.iter().chain(buckets).chain([&self.started, sum_micros])
    }
}

impl DurationHistogram {
    fn add(&self, took: Duration) {
        let seconds = took.as_secs_f64();
        let at = CallMetrics::HANDLING_BUCKETS.partition_point(|bound| *bound < seconds);
        self.buckets[at].set(self.buckets[at].get() + 1);
        self.sum_micros.set(self.sum_micros.get() + took.as_micros() as u64);
    }
}

/// Call in flight.
#[derive(Debug)]
pub struct CallTracker {
    /// `None` after the end of the call, or if the call is not counted.
    method: Option<Arc<Mutex<MethodMetrics>>>,
    since: Instant,
}

impl Default for CallMetrics {
    fn default() -> CallMetrics {
        CallMetrics::new()
    }
}

impl CallMetrics {
    /// Upper bounds of the durations in seconds. Same as in gRPC's own metrics.
    pub const HANDLING_BUCKETS: [f64; 11] =
        [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

    /// Creates the metrics with all counters at zero.
    pub fn new() -> CallMetrics {
        let methods = descriptors().methods().filter_map(|described| {
            let path = &described.path;
            let (service, name) = path.trim_start_matches('/').split_once('/')?;
            let method = MethodMetrics {
                service: service.to_owned(),
                name: name.to_owned(),
                kind: match (described.client_streaming, described.server_streaming) {
                    (true, _) => "bidi_stream",
                    (false, true) => "server_stream",
                    (false, false) => "unary",
                },
                started: Cell::default(),
                handled: Default::default(),
                durations: DurationHistogram::default(),
            };
            Some((path.clone(), Arc::new(Mutex::new(method))))
        });
        CallMetrics::of(Arc::new(Totals { methods: methods.collect(), ..Totals::default() }))
    }

    fn of(totals: Arc<Totals>) -> CallMetrics {
        CallMetrics {
            methods: totals.methods.values().map(|method| lock(method).clone()).collect(),
            totals,
            received_bytes: Cell::default(),
            sent_bytes: Cell::default(),
        }
    }

    pub(crate) fn for_another_thread(&self) -> CallMetrics {
        CallMetrics::of(Arc::clone(&self.totals))
    }

    /// Brings all public numbers up to date, and returns those of the methods.
    pub fn methods(&self) -> impl Iterator<Item = &MethodMetrics> {
        self.count_received(0);
        self.count_sent(0);
        for (copy, total) in self.methods.iter().zip(self.totals.methods.values()) {
            let total = lock(total);
            copy.cells().zip(total.cells()).for_each(|(to, from)| to.set(from.get()));
        }
        self.methods.iter()
    }

    pub(crate) fn count_received(&self, bytes: u64) {
        self.received_bytes.set(self.totals.received_bytes.fetch_add(bytes, Relaxed) + bytes);
    }

    pub(crate) fn count_sent(&self, bytes: u64) {
        self.sent_bytes.set(self.totals.sent_bytes.fetch_add(bytes, Relaxed) + bytes);
    }

    /// Counts the start of a call. Ignores unknown methods.
    pub fn begins(&self, path: &str) -> CallTracker {
        let method = self.totals.methods.get(path).cloned();
        if let Some(method) = &method {
            lock(method).started.update(|count| count + 1);
        }
        CallTracker { method, since: Instant::now() }
    }
}

impl CallTracker {
    /// Creates a call that is not counted.
    #[cfg(test)]
    pub fn untracked() -> CallTracker {
        CallTracker { method: None, since: Instant::now() }
    }

    /// Counts the end of the call with its status code.
    pub fn finish(mut self, code: Code) {
        self.record(code);
    }

    fn record(&mut self, code: Code) {
        let Some(method) = self.method.take() else { return };
        let method = lock(&method);
        method.durations.add(self.since.elapsed());
        if let Some(count) = method.handled.get(code as usize) {
            count.set(count.get() + 1);
        }
    }
}

impl Drop for CallTracker {
    fn drop(&mut self) {
        self.record(Code::Cancelled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_counted_once_and_a_dropped_call_as_canceled() {
        let metrics = CallMetrics::new();
        let of = |path: &str| {
            metrics
                .methods()
                .find(|method| path.ends_with(&format!("/{}/{}", method.service, method.name)))
                .unwrap()
        };
        metrics.begins("/etcdserverpb.KV/Range").finish(Code::Ok);
        metrics.for_another_thread().begins("/etcdserverpb.KV/Range").finish(Code::OutOfRange);
        drop(metrics.begins("/etcdserverpb.KV/Range"));
        drop(metrics.begins("/etcdserverpb.KV/Nope"));
        let range = of("/etcdserverpb.KV/Range");
        assert_eq!((range.started.get(), range.kind), (3, "unary"));
        let ended: Vec<u64> = range.handled.iter().map(Cell::get).collect();
        assert_eq!((ended[0], ended[1], ended[11], ended.iter().sum::<u64>()), (1, 1, 1, 3));
        let counted: u64 = range.durations.buckets.iter().map(Cell::get).sum();
        assert_eq!(counted, 3, "each call has its duration");
        assert_eq!(CODES[Code::OutOfRange as usize], "OutOfRange");
        assert_eq!(of("/etcdserverpb.Watch/Watch").kind, "bidi_stream");
        assert_eq!(of("/etcdserverpb.Maintenance/Snapshot").kind, "server_stream");
    }
    #[test]
    fn a_duration_falls_under_the_first_bound_that_it_does_not_exceed() {
        let durations = DurationHistogram::default();
        for millis in [0, 5, 6, 10_000, 10_001] {
            durations.add(Duration::from_millis(millis));
        }
        let counts: Vec<u64> = durations.buckets.iter().map(Cell::get).collect();
        assert_eq!(counts, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1]);
        assert_eq!(durations.sum_micros.get(), 20_012_000);
    }
}
