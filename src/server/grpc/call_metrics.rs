//! Metrics of calls: number, result and duration, as every gRPC server counts them, and the bytes.
//!
//! # The rule
//! Every method of the schema has its counters from the start, at zero. A call is counted when it
//! begins, and again with its status code when it ends. If the client went away, the code is
//! `Canceled`.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use prometheus::{Histogram, HistogramOpts, HistogramVec};
use tonic::Code;

use super::gateway::descriptors;
use kvraft_host::observe::MetricKind::Counter;
use kvraft_host::observe::{Registry, report};

/// Names of the status codes in etcd's metrics, by number.
const CODES: [&str; 17] = [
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

/// Upper bounds of the durations in seconds. Same as in gRPC's own metrics.
const BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Metrics of one node, over all connections. Clones share them, also between threads.
#[derive(Clone, Debug)]
pub struct CallMetrics(Arc<Totals>);

#[derive(Debug)]
struct Totals {
    /// Sorted by path.
    methods: Vec<MethodMetrics>,
    durations: HistogramVec,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

#[derive(Debug)]
struct MethodMetrics {
    path: &'static str,
    /// Formatted once, because each scrape has them in a series per code.
    labels: String,
    started: AtomicU64,
    /// Number of completed calls, by status code.
    handled: [AtomicU64; CODES.len()],
    /// `None` for a stream, whose duration says nothing about the server.
    durations: Option<Histogram>,
}

/// Call in flight.
#[derive(Debug)]
pub struct CallTracker {
    /// The metrics, and the method's position in them. `None` after the end of the call, or if the
    /// call is not counted.
    method: Option<(Rc<CallMetrics>, usize)>,
    since: Instant,
}

impl Default for CallMetrics {
    fn default() -> CallMetrics {
        CallMetrics::new()
    }
}

impl CallMetrics {
    /// Creates the metrics with all counters at zero.
    pub fn new() -> CallMetrics {
        let options =
            HistogramOpts::new("grpc_server_handling_seconds", "Duration of unary calls.");
        let labels = ["grpc_type", "grpc_service", "grpc_method"];
        let durations = HistogramVec::new(options.buckets(BUCKETS.into()), &labels)
            .expect("the name and the labels are valid");
        let methods = descriptors().methods().filter_map(|described| {
            let path = described.path.as_str();
            let (service, name) = path.trim_start_matches('/').split_once('/')?;
            let kind = match (described.client_streaming, described.server_streaming) {
                (true, _) => "bidi_stream",
                (false, true) => "server_stream",
                (false, false) => "unary",
            };
            Some(MethodMetrics {
                path,
                labels: format!(
                    r#"grpc_method="{name}",grpc_service="{service}",grpc_type="{kind}""#
                ),
                started: AtomicU64::default(),
                handled: Default::default(),
                durations: (kind == "unary")
                    .then(|| durations.with_label_values(&[kind, service, name])),
            })
        });
        let mut methods = Vec::from_iter(methods);
        methods.sort_by_key(|method| method.path);
        CallMetrics(Arc::new(Totals {
            methods,
            durations,
            received_bytes: 0.into(),
            sent_bytes: 0.into(),
        }))
    }

    /// Returns the durations of unary calls, for a registry.
    pub fn durations(&self) -> HistogramVec {
        self.0.durations.clone()
    }

    /// Reports the numbers of calls and of bytes.
    pub fn report(&self, registry: &Registry) {
        let received = self.0.received_bytes.load(Relaxed);
        let sent = self.0.sent_bytes.load(Relaxed);
        report! { registry;
            Counter "etcd_network_client_grpc_received_bytes_total" = received,
                "Bytes received from gRPC clients.";
            Counter "etcd_network_client_grpc_sent_bytes_total" = sent,
                "Bytes sent to gRPC clients.";
        }
        for MethodMetrics { labels, started, handled, .. } in &self.0.methods {
            let all = format_args!("{{{labels}}}");
            let name = "grpc_server_started_total";
            registry.report(Counter, name, "Calls started.", &all, started.load(Relaxed));
            for (code, count) in CODES.iter().zip(handled) {
                let all = format_args!("{{grpc_code=\"{code}\",{labels}}}");
                let name = "grpc_server_handled_total";
                let help = "Calls completed, by status code.";
                registry.report(Counter, name, help, &all, count.load(Relaxed));
            }
        }
    }

    pub(crate) fn count_received(&self, bytes: u64) {
        self.0.received_bytes.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn count_sent(&self, bytes: u64) {
        self.0.sent_bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts the start of a call. Ignores unknown methods.
    pub fn begins(self: &Rc<Self>, path: &str) -> CallTracker {
        let position = self.0.methods.binary_search_by_key(&path, |method| method.path).ok();
        if let Some(position) = position {
            self.0.methods[position].started.fetch_add(1, Relaxed);
        }
        CallTracker { method: position.map(|at| (self.clone(), at)), since: Instant::now() }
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
        let Some((metrics, position)) = self.method.take() else { return };
        let method = &metrics.0.methods[position];
        if let Some(durations) = &method.durations {
            durations.observe(self.since.elapsed().as_secs_f64());
        }
        if let Some(count) = method.handled.get(code as usize) {
            count.fetch_add(1, Relaxed);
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
        let metrics = Rc::new(CallMetrics::new());
        let of_another_thread = Rc::new(CallMetrics::clone(&metrics));
        metrics.begins("/etcdserverpb.KV/Range").finish(Code::Ok);
        of_another_thread.begins("/etcdserverpb.KV/Range").finish(Code::OutOfRange);
        drop(metrics.begins("/etcdserverpb.KV/Range"));
        drop(metrics.begins("/etcdserverpb.KV/Nope"));
        let registry = Registry::default();
        registry.register(metrics.durations()).unwrap();
        metrics.report(&registry);
        let text = registry.render();
        let is_counted = |line: &&str| {
            line.starts_with("grpc_server_")
                && !line.ends_with(" 0")
                && (line.contains("_total{") || line.contains("_count{"))
        };
        let range = r#"grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
        let counted = text.lines().filter(is_counted).map(|line| line.replace(range, "…"));
        assert_eq!(
            Vec::from_iter(counted),
            [
                r#"grpc_server_handled_total{grpc_code="OK",…} 1"#,
                r#"grpc_server_handled_total{grpc_code="Canceled",…} 1"#,
                r#"grpc_server_handled_total{grpc_code="OutOfRange",…} 1"#,
                "grpc_server_handling_seconds_count{…} 3",
                "grpc_server_started_total{…} 3",
            ]
        );
        assert!(text.contains(r#"Watch",grpc_type="bidi_stream"}"#));
        assert!(text.contains(r#"Maintenance",grpc_type="server_stream"}"#));
    }
}
