//! Monitoring of a running process: metrics, health, readiness, logs and traces.
//!
//! Existing tools must be able to monitor a cluster: Prometheus scrapes text over HTTP, and
//! orchestrators check health and readiness. Both the node and the supervisor support this.
//!
//! - One [`Registry`] per process holds all metrics and renders them as text. It includes the
//!   statistics of the process under the names that Prometheus client libraries use (`process_*`).
//! - One [`HttpServer`] serves `/metrics`, `/health` (the process runs and its event loop is not
//!   blocked) and `/ready` (200 if the program can do its work, otherwise 503 with the reason). It
//!   runs as local tasks on the caller's thread, so `/health` tests the program's own event loop.
//! - A client that sends nothing, reads slowly or opens thousands of connections must not exhaust
//!   memory, file descriptors or the event loop. So the number and duration of connections are
//!   limited, and each connection serves one request.
//! - A program may serve its own API on the same port through [`ExtraRoutes`]. These have separate
//!   limits and cannot displace the requests above.
//! - The server listens on loopback only, so only users of the machine can read the metrics. A
//!   [`MetricsToken`] restricts them further.
//!
//! Values that are already kept elsewhere, such as a replica's status, are not updated on every
//! change. They are reported before each scrape: see [`ProbeSource::refresh`].

pub mod build_info;
#[cfg(feature = "otel")]
pub mod export;
mod http;
pub mod log;
mod memory;
mod metrics_token;
pub mod origin_policy;
mod process;
mod registry;
mod tls_metrics;

pub use crate::report;
pub use http::{
    ExtraRoutes, HttpAccess, HttpError, HttpLimits, HttpServer, ProbeSource, RequestScheme,
    RouteBody, from_headers, metrics,
};
pub use memory::{available_memory, memory_limit};
pub use metrics_token::MetricsToken;
pub use process::ProcessStats;
pub use prometheus::Error as MetricError;
pub use registry::{LATENCY_BUCKETS, Labels, MetricKind, Registry, SampleValue};
pub use tls_metrics::TlsMetrics;

/// Version of this build, from the package.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
