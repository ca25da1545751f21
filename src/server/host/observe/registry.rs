//! All metrics of one process, rendered as Prometheus text.
//!
//! There are two kinds. Durations and events are *recorded* as they happen, in a metric of the
//! `prometheus` crate. Most values are kept elsewhere anyway, such as in a replica's status. They
//! are [reported](crate::observe::report) before each scrape, and stay only until its end. So they
//! need no copy, and the series of a removed member or a healed fault disappear by themselves.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{self, Display, Write};
use std::rc::Rc;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use procfs::ProcError;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{
    Error as MetricError, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec,
    IntGaugeVec, Opts, TextEncoder,
};

use super::process::ProcessStats;
use super::{VERSION, build_info};

/// Bucket bounds for durations, in seconds: from 50 µs (the fsync of a fast disk) to 13 s, each
/// twice the previous one.
pub const LATENCY_BUCKETS: [f64; 19] = [
    0.000_05, 0.000_1, 0.000_2, 0.000_4, 0.000_8, 0.001_6, 0.003_2, 0.006_4, 0.012_8, 0.025_6,
    0.051_2, 0.102_4, 0.204_8, 0.409_6, 0.819_2, 1.638_4, 3.276_8, 6.553_6, 13.107_2,
];

/// Content type of the text that [`Registry::render`] returns.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Reports current values to a [`Registry`], one series per statement:
///
/// ```text
/// report! { registry;
///     Gauge "kvraft_peer_connected" {peer: id} = link.is_connected, "Help text.";
/// }
/// ```
///
/// Labels are in alphabetical order, as the `prometheus` crate writes them.
#[macro_export]
macro_rules! report {
    ($registry:expr; $(
        $kind:ident $name:literal $({$($label:ident: $text:expr),*})? = $value:expr, $help:expr;
    )*) => {$(
        let labels = [$($((stringify!($label), &$text as &dyn std::fmt::Display)),*)?];
        let labels = $crate::observe::Labels(&labels);
        $registry.report($crate::observe::MetricKind::$kind, $name, $help, &labels, $value);
    )*};
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
}

/// Value of a series.
pub trait SampleValue {
    fn number(self) -> impl Display;
}

macro_rules! impl_sample_value {
    ($($type:ty => $number:ty),*) => {$(
        impl SampleValue for $type {
            fn number(self) -> impl Display {
                <$number>::from(self)
            }
        }
    )*};
}

impl_sample_value!(bool => u8, u16 => u16, u64 => u64, usize => usize, i64 => i64, f64 => f64);

/// Registry of all metrics of this process. Clones share them.
///
/// The metrics it returns are cheap to clone and can be updated from any thread.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    recorded: prometheus::Registry,
    /// Text of the next scrape, by the name of the metric.
    page: Rc<RefCell<BTreeMap<String, String>>>,
    last_stats: Rc<Cell<Option<ProcessStats>>>,
}

impl Registry {
    /// Creates a registry with the statistics of the process and `kvraft_build_info`. `program` is
    /// the name of the binary.
    pub fn new(program: &str) -> Result<Registry, MetricError> {
        let registry = Registry::default();
        let help = "Always 1; the labels identify the program and its build.";
        let labels = ["program", "version", "commit"];
        let info = IntGaugeVec::new(Opts::new("kvraft_build_info", help), &labels)?;
        let info = registry.register(info)?;
        info.with_label_values(&[program, VERSION, build_info::commit()]).set(1);
        Ok(registry)
    }

    pub fn register<C: Collector + Clone + 'static>(&self, metric: C) -> Result<C, MetricError> {
        self.recorded.register(Box::new(metric.clone()))?;
        Ok(metric)
    }

    /// Registers a counter. Its name must end in `_total`.
    pub fn counter(&self, name: &str, help: &str) -> Result<IntCounter, MetricError> {
        self.register(IntCounter::new(name, help)?)
    }

    /// Registers a family of counters with the given labels.
    pub fn counters(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> Result<IntCounterVec, MetricError> {
        self.register(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    /// Registers a histogram with the given bucket bounds. For durations, use [`LATENCY_BUCKETS`]
    /// and a name that ends in `_seconds`.
    pub fn histogram(
        &self,
        name: &str,
        help: &str,
        buckets: &[f64],
    ) -> Result<Histogram, MetricError> {
        self.register(Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets.into()))?)
    }

    /// Registers a family of histograms with the given labels.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: &[f64],
    ) -> Result<HistogramVec, MetricError> {
        let options = HistogramOpts::new(name, help).buckets(buckets.into());
        self.register(HistogramVec::new(options, labels)?)
    }

    /// Adds a series to the next scrape. `labels` include their braces.
    ///
    /// etcd's metrics of gRPC calls have hundreds of series. The `prometheus` crate would copy and
    /// sort every label of each on the event loop, so the line is written here.
    pub fn report(
        &self,
        kind: MetricKind,
        name: &str,
        help: &str,
        labels: &dyn Display,
        value: impl SampleValue,
    ) {
        let mut page = self.page.borrow_mut();
        let text = match page.get_mut(name) {
            Some(text) => text,
            None => page.entry(name.to_owned()).or_insert(head(kind, name, help)),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name}{labels} {}", value.number());
    }

    /// Adds the series of a recorded metric to the next scrape.
    pub fn report_family(&self, family: &MetricFamily) {
        // Only a metric without series is refused.
        if let Ok(text) = TextEncoder.encode_to_string(std::slice::from_ref(family)) {
            self.page.borrow_mut().insert(family.name().to_owned(), text);
        }
    }

    /// Renders the recorded metrics, the statistics of the process, and the values that were
    /// reported since the last call.
    pub fn render(&self) -> String {
        self.report_process();
        self.recorded.gather().iter().for_each(|family| self.report_family(family));
        self.page.take().into_values().collect()
    }

    /// Reports `process_*`, named as in Prometheus' client libraries. If the kernel's statistics
    /// cannot be read, the old values stay: a partly stale scrape is better than none.
    fn report_process(&self) {
        let stats = ProcessStats::of_self().map(Some).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot refresh the process metrics");
            let mut stats = self.last_stats.get();
            // An old count would silence the alert when no descriptor is left.
            if let ProcError::Io(error, _) = error
                && error.raw_os_error() == Some(Errno::EMFILE as i32)
                && let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE)
            {
                let stats = stats.get_or_insert_default();
                stats.open_fds = limit;
                stats.max_fds = Some(limit);
            }
            stats
        });
        self.last_stats.set(stats);
        let Some(stats) = stats else { return };
        let max_fds = stats.max_fds.map_or(f64::INFINITY, |limit| limit as f64);
        report! { self;
            Counter "process_cpu_seconds_total" = stats.cpu_seconds,
                "User and system time used, in seconds.";
            Gauge "process_resident_memory_bytes" = stats.resident_bytes, "Memory in RAM.";
            Gauge "process_virtual_memory_bytes" = stats.virtual_bytes, "Address space.";
            Gauge "process_threads" = stats.threads, "Threads of the process.";
            Gauge "process_open_fds" = stats.open_fds, "Open file descriptors.";
            Gauge "process_max_fds" = max_fds, "Maximum number of open file descriptors.";
            Gauge "process_start_time_seconds" = stats.start_time_seconds,
                "Unix time of the start.";
        }
    }
}

/// Returns the lines before the series of a metric.
fn head(kind: MetricKind, name: &str, help: &str) -> String {
    let kind = match kind {
        MetricKind::Counter => "counter",
        // etcd has such gauges. By Prometheus' rules, which `promtool check metrics` enforces, only
        // counters may have such names.
        MetricKind::Gauge if name.ends_with("_total") => "untyped",
        MetricKind::Gauge => "gauge",
    };
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}

/// Names and values of the labels of a series.
pub struct Labels<'a>(pub &'a [(&'a str, &'a dyn Display)]);

impl Display for Labels<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (label, value)) in self.0.iter().enumerate() {
            let value = value.to_string().replace('\\', "\\\\").replace('"', "\\\"");
            let before = if at == 0 { '{' } else { ',' };
            write!(f, "{before}{label}=\"{}\"", value.replace('\n', "\\n"))?;
        }
        f.write_str(if self.0.is_empty() { "" } else { "}" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the value on the line that begins with `name` and a space.
    fn value(text: &str, name: &str) -> f64 {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().unwrap()
    }

    #[test]
    fn process_and_build_metrics_are_always_present() {
        let registry = Registry::new("kvtest").unwrap();
        let text = registry.render();
        assert!(value(&text, "process_resident_memory_bytes") > 100_000.0);
        assert!(value(&text, "process_open_fds") >= 3.0);
        assert!(value(&text, "process_start_time_seconds") > 1.6e9);
        assert!(value(&text, "process_max_fds") >= value(&text, "process_open_fds"));
        assert!(text.contains("# TYPE process_cpu_seconds_total counter"));
        let version = format!("version=\"{VERSION}\"");
        let build = text.lines().find(|line| line.starts_with("kvraft_build_info{")).unwrap();
        assert!(build.contains("program=\"kvtest\"") && build.contains(&version), "{build}");
    }

    #[test]
    fn a_metric_renders_with_its_labels_and_buckets() {
        let registry = Registry::new("kvtest").unwrap();
        let proposals = registry.counters("kvraft_proposals_total", "p", &["outcome"]).unwrap();
        proposals.with_label_values(&["applied"]).inc_by(3);
        report! { registry; Gauge "kvraft_peer_lag_entries" {peer: 2} = 7_u64, "l"; }
        let fsync = registry.histogram("kvraft_fsync_seconds", "f", &LATENCY_BUCKETS).unwrap();
        fsync.observe(0.000_3);
        let text = registry.render();
        assert_eq!(value(&text, "kvraft_proposals_total{outcome=\"applied\"}"), 3.0);
        assert_eq!(value(&text, "kvraft_peer_lag_entries{peer=\"2\"}"), 7.0);
        assert_eq!(value(&text, "kvraft_fsync_seconds_bucket{le=\"0.0002\"}"), 0.0);
        assert_eq!(value(&text, "kvraft_fsync_seconds_bucket{le=\"0.0004\"}"), 1.0);
    }

    #[test]
    fn a_reported_series_renders_like_a_recorded_one_and_only_once() {
        let registry = Registry::new("kvtest").unwrap();
        let same = registry.counters("kvraft_same_total", "c", &["method", "code"]).unwrap();
        for (code, count) in [("\"\\\n", 0), ("x", 7)] {
            same.with_label_values(&["a", code]).inc_by(count);
            report! { registry;
                Counter "kvraft_calls_total" {code: code, method: "a"} = count, "c";
            }
        }
        let text = registry.render();
        let lines = |name| {
            let lines = text.lines().filter(move |line| line.contains(name));
            Vec::from_iter(lines.map(|line| line.replace(name, "")))
        };
        assert_eq!(lines("kvraft_calls_total"), lines("kvraft_same_total"));
        assert!(!registry.render().contains("kvraft_calls_total"));
    }

    #[test]
    fn cpu_time_never_decreases() {
        let registry = Registry::new("kvtest").unwrap();
        let first = value(&registry.render(), "process_cpu_seconds_total");
        let second = value(&registry.render(), "process_cpu_seconds_total");
        assert!(second >= first);
    }
}
