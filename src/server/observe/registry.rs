//! All metrics of one process, rendered as Prometheus text.
//!
//! This module wraps the `prometheus` crate for three reasons:
//!
//! - Names are checked against the project's rules, so that dashboards can rely on them.
//! - The statistics of the process are always included.
//! - An invalid metric is an error at startup, not a panic later.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus::core::Collector;
use prometheus::proto::MetricType;
use prometheus::{
    Counter, Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec,
    IntGauge, IntGaugeVec, Opts, TextEncoder,
};

use super::histogram_alias::RenamedHistogram;
use super::process::ProcessStats;
use super::{StaticCounters, StaticHistograms, VERSION, build_info};

/// Bucket bounds for durations, in seconds: from 50 µs (the fsync of a fast disk) to 13 s, each
/// twice the previous one.
pub const LATENCY_BUCKETS: [f64; 19] = [
    0.000_05, 0.000_1, 0.000_2, 0.000_4, 0.000_8, 0.001_6, 0.003_2, 0.006_4, 0.012_8, 0.025_6,
    0.051_2, 0.102_4, 0.204_8, 0.409_6, 0.819_2, 1.638_4, 3.276_8, 6.553_6, 13.107_2,
];

/// Allowed prefixes of metric names: the project's own, the process's, and those of etcd.
/// Equivalents of etcd's metrics are served under etcd's names, so that its dashboards work.
const PREFIXES: [&str; 9] = [
    "kvraft_",
    "process_",
    "etcd_server_",
    "etcd_disk_",
    "etcd_network_",
    "etcd_mvcc_",
    "etcd_cluster_",
    "grpc_server_",
    ETCD_DEBUGGING_PREFIX,
];

/// Prefix under which etcd has gauges that end in `_total`.
const ETCD_DEBUGGING_PREFIX: &str = "etcd_debugging_";

/// Error for an invalid metric, which is a bug in the program.
#[derive(Debug, thiserror::Error)]
pub enum MetricError {
    #[error("metric `{name}`: {why}")]
    BadName { name: String, why: &'static str },
    #[error("metric `{name}` cannot be registered: {source}")]
    Refused { name: String, source: prometheus::Error },
    #[error("metric `{name}` is already registered")]
    Twice { name: String },
}

/// Registry of all metrics of this process.
///
/// The metrics it returns are cheap to clone and can be updated from any thread.
pub struct Registry {
    inner: prometheus::Registry,
    tables: Mutex<Tables>,
    process: ProcessMetrics,
}

/// Tables, which the `prometheus` crate does not know about.
#[derive(Default)]
struct Tables {
    counters: Vec<Arc<StaticCounters>>,
    histograms: Vec<Arc<StaticHistograms>>,
}

impl Tables {
    fn has(&self, name: &str) -> bool {
        self.counters.iter().any(|table| table.name == name)
            || self.histograms.iter().any(|table| table.name == name)
    }
}

impl Registry {
    /// Creates a registry with the statistics of the process and `kvraft_build_info`. `program` is
    /// the name of the binary.
    pub fn new(program: &str) -> Result<Registry, MetricError> {
        let inner = prometheus::Registry::new();
        let process = ProcessMetrics::new(&inner)?;
        let registry = Registry { inner, tables: Mutex::default(), process };
        registry
            .gauges(
                "kvraft_build_info",
                "Always 1; the labels identify the program and its build.",
                &["program", "version", "commit"],
            )?
            .with_label_values(&[program, VERSION, build_info::commit()])
            .set(1);
        Ok(registry)
    }

    /// Registers a counter. Its name must end in `_total`.
    pub fn counter(&self, name: &str, help: &str) -> Result<IntCounter, MetricError> {
        add(&self.inner, name, MetricKind::Counter, IntCounter::with_opts(Opts::new(name, help)))
    }

    /// Registers a family of counters with the given labels.
    pub fn counters(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> Result<IntCounterVec, MetricError> {
        let counters = IntCounterVec::new(Opts::new(name, help), labels);
        add(&self.inner, name, MetricKind::Counter, counters)
    }

    /// Registers a gauge.
    pub fn gauge(&self, name: &str, help: &str) -> Result<IntGauge, MetricError> {
        add(&self.inner, name, MetricKind::Gauge, IntGauge::with_opts(Opts::new(name, help)))
    }

    /// Registers a family of gauges with the given labels.
    pub fn gauges(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> Result<IntGaugeVec, MetricError> {
        add(&self.inner, name, MetricKind::Gauge, IntGaugeVec::new(Opts::new(name, help), labels))
    }

    /// Registers a family of gauges with fractional values.
    pub fn float_gauges(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> Result<GaugeVec, MetricError> {
        add(&self.inner, name, MetricKind::Gauge, GaugeVec::new(Opts::new(name, help), labels))
    }

    /// Registers a histogram with the given bucket bounds. For durations, use [`LATENCY_BUCKETS`]
    /// and a name that ends in `_seconds`.
    pub fn histogram(
        &self,
        name: &str,
        help: &str,
        buckets: &[f64],
    ) -> Result<Histogram, MetricError> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        add(&self.inner, name, MetricKind::Histogram, Histogram::with_opts(options))
    }

    /// Registers a family of histograms with the given labels.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        labels: &[&str],
        buckets: &[f64],
    ) -> Result<HistogramVec, MetricError> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        add(&self.inner, name, MetricKind::Histogram, HistogramVec::new(options, labels))
    }

    /// Registers a family of counters whose label values (`rows`) are all known in advance.
    pub fn table<const L: usize>(
        &self,
        name: &str,
        help: &str,
        labels: [&str; L],
        rows: impl IntoIterator<Item = [String; L]>,
    ) -> Result<Arc<StaticCounters>, MetricError> {
        let mut tables = self.check_name(name, MetricKind::Counter)?;
        let table = Arc::new(StaticCounters::new(name, help, labels, rows));
        tables.counters.push(table.clone());
        Ok(table)
    }

    /// Registers a family of histograms of durations whose label values (`rows`) are all known in
    /// advance. `bounds` are the bucket bounds.
    pub fn histogram_table<const L: usize>(
        &self,
        name: &str,
        help: &str,
        bounds: &[f64],
        labels: [&str; L],
        rows: impl IntoIterator<Item = [String; L]>,
    ) -> Result<Arc<StaticHistograms>, MetricError> {
        let mut tables = self.check_name(name, MetricKind::Histogram)?;
        let table = Arc::new(StaticHistograms::new(name, help, bounds, labels, rows));
        tables.histograms.push(table.clone());
        Ok(table)
    }

    /// Locks and returns the tables if `name` is valid and not yet registered.
    fn check_name(
        &self,
        name: &str,
        kind: MetricKind,
    ) -> Result<MutexGuard<'_, Tables>, MetricError> {
        if let Some(why) = naming_violation(name, kind) {
            return Err(MetricError::BadName { name: name.to_owned(), why });
        }
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = |name: &str| self.inner.gather().iter().any(|family| family.name() == name);
        match tables.has(name) || is_known(name) {
            true => Err(MetricError::Twice { name: name.to_owned() }),
            false => Ok(tables),
        }
    }

    /// Exports the histograms of `source` under a second name. `source` must have exactly one
    /// label. The copy has the label `label` instead, whose values `value` derives from the
    /// original ones.
    pub fn rename_histograms(
        &self,
        name: &str,
        help: &str,
        source: &HistogramVec,
        label: &str,
        value: fn(&str) -> String,
    ) -> Result<(), MetricError> {
        if let Some(why) = naming_violation(name, MetricKind::Histogram) {
            return Err(MetricError::BadName { name: name.to_owned(), why });
        }
        RenamedHistogram::new((name, help), source.clone(), (label, value))
            .and_then(|renamed| self.inner.register(Box::new(renamed)))
            .map_err(|source| MetricError::Refused { name: name.to_owned(), source })
    }

    /// Renders all metrics as Prometheus text, with the current statistics of the process.
    ///
    /// etcd's gauges that end in `_total` are exported as untyped: by Prometheus' rules, which
    /// `promtool check metrics` enforces, only counters may have such names.
    pub fn render(&self) -> Result<String, prometheus::Error> {
        self.process.refresh();
        let families = self.inner.gather();
        let mut text = TextEncoder::new().encode_to_string(&families)?;
        for family in &families {
            let name = family.name();
            if family.get_field_type() == MetricType::GAUGE && name.ends_with("_total") {
                let is = format!("# TYPE {name} gauge\n");
                text = text.replacen(&is, &format!("# TYPE {name} untyped\n"), 1);
            }
        }
        let tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.counters.iter().for_each(|table| table.write(&mut text));
        tables.histograms.iter().for_each(|table| table.write(&mut text));
        Ok(text)
    }
}

/// Content type of the text that [`Registry::render`] returns.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Clone, Copy, PartialEq)]
enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

/// Checks the name and registers the metric.
fn add<C: Collector + Clone + 'static>(
    registry: &prometheus::Registry,
    name: &str,
    kind: MetricKind,
    made: Result<C, prometheus::Error>,
) -> Result<C, MetricError> {
    if let Some(why) = naming_violation(name, kind) {
        return Err(MetricError::BadName { name: name.to_owned(), why });
    }
    made.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric))
        .map_err(|source| MetricError::Refused { name: name.to_owned(), source })
}

/// Returns the rule that a name breaks, if any. The rules are those of Prometheus and the project.
fn naming_violation(name: &str, kind: MetricKind) -> Option<&'static str> {
    const NOT_BASE_UNITS: [&str; 8] =
        ["_ms", "_millis", "_micros", "_milliseconds", "_kb", "_mb", "_minutes", "_percent"];
    let bare = name.strip_suffix("_total").unwrap_or(name);
    if !PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        Some("a name must begin with kvraft_ (or be one of etcd's)")
    } else if (kind == MetricKind::Counter) != name.ends_with("_total")
        && !name.starts_with(ETCD_DEBUGGING_PREFIX)
    {
        Some("counters, and only counters, end in _total")
    } else if NOT_BASE_UNITS.iter().any(|unit| bare.ends_with(unit)) {
        Some("use base units: _seconds, _bytes, _ratio")
    } else {
        None
    }
}

/// Metrics `process_*`, named as in Prometheus' client libraries.
struct ProcessMetrics {
    cpu: Counter,
    resident: IntGauge,
    virtual_memory: IntGauge,
    threads: IntGauge,
    open_fds: IntGauge,
    max_fds: Gauge,
    start_time: Gauge,
}

impl ProcessMetrics {
    fn new(registry: &prometheus::Registry) -> Result<ProcessMetrics, MetricError> {
        let gauge = |name, help| {
            add(registry, name, MetricKind::Gauge, IntGauge::with_opts(Opts::new(name, help)))
        };
        let float = |name, help| {
            add(registry, name, MetricKind::Gauge, Gauge::with_opts(Opts::new(name, help)))
        };
        let cpu = Opts::new("process_cpu_seconds_total", "User and system time used, in seconds.");
        Ok(ProcessMetrics {
            cpu: add(
                registry,
                "process_cpu_seconds_total",
                MetricKind::Counter,
                Counter::with_opts(cpu),
            )?,
            resident: gauge("process_resident_memory_bytes", "Memory in RAM.")?,
            virtual_memory: gauge("process_virtual_memory_bytes", "Address space.")?,
            threads: gauge("process_threads", "Threads of the process.")?,
            open_fds: gauge("process_open_fds", "Open file descriptors.")?,
            max_fds: float("process_max_fds", "Maximum number of open file descriptors.")?,
            start_time: float("process_start_time_seconds", "Unix time of the start.")?,
        })
    }

    /// Updates the metrics from the kernel's statistics. If those cannot be read, the old values
    /// stay: a partly stale scrape is better than none.
    fn refresh(&self) {
        let stats = match ProcessStats::of_self() {
            Ok(stats) => stats,
            Err(error) => {
                tracing::warn!(%error, "cannot refresh the process metrics");
                // An old count would silence the alert when no descriptor is left.
                if let Some(limit) = error.reached_fd_limit() {
                    self.open_fds.set(as_gauge(limit));
                    self.max_fds.set(limit as f64);
                }
                return;
            }
        };
        self.cpu.inc_by((stats.cpu_seconds - self.cpu.get()).max(0.0));
        self.resident.set(as_gauge(stats.resident_bytes));
        self.virtual_memory.set(as_gauge(stats.virtual_bytes));
        self.threads.set(as_gauge(stats.threads));
        self.open_fds.set(as_gauge(stats.open_fds));
        self.max_fds.set(stats.max_fds.map_or(f64::INFINITY, |limit| limit as f64));
        self.start_time.set(stats.start_time_seconds);
    }
}

fn as_gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(registry: &Registry) -> String {
        registry.render().unwrap()
    }

    /// Returns the value on the line that begins with `name` and a space.
    fn value(text: &str, name: &str) -> f64 {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("no {name} in\n{text}")).parse().unwrap()
    }

    #[test]
    fn process_and_build_metrics_are_always_present() {
        let registry = Registry::new("kvtest").unwrap();
        let text = text(&registry);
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
        let lag = registry.gauges("kvraft_peer_lag_entries", "l", &["peer"]).unwrap();
        lag.with_label_values(&["2"]).set(7);
        let fsync = registry.histogram("kvraft_fsync_seconds", "f", &LATENCY_BUCKETS).unwrap();
        fsync.observe(0.000_3);
        let text = text(&registry);
        assert_eq!(value(&text, "kvraft_proposals_total{outcome=\"applied\"}"), 3.0);
        assert_eq!(value(&text, "kvraft_peer_lag_entries{peer=\"2\"}"), 7.0);
        assert_eq!(value(&text, "kvraft_fsync_seconds_bucket{le=\"0.0002\"}"), 0.0);
        assert_eq!(value(&text, "kvraft_fsync_seconds_bucket{le=\"0.0004\"}"), 1.0);
    }

    #[test]
    fn names_that_break_the_rules_are_refused_with_the_rule() {
        let registry = Registry::new("kvtest").unwrap();
        let why = |result: Result<_, MetricError>| result.err().unwrap().to_string();
        assert!(why(registry.gauge("node_role", "").map(drop)).contains("kvraft_"));
        assert!(why(registry.counter("kvraft_elections", "").map(drop)).contains("_total"));
        assert!(why(registry.gauge("kvraft_keys_total", "").map(drop)).contains("_total"));
        assert!(why(registry.gauge("kvraft_lag_ms", "").map(drop)).contains("_seconds"));
        let name = "kvraft_wait_millis_total";
        assert!(why(registry.counter(name, "").map(drop)).contains("_seconds"));
        assert!(why(registry.gauge("kvraft_läg", "").map(drop)).contains("cannot be registered"));
        registry.gauge("kvraft_term", "t").unwrap();
        let twice = why(registry.gauge("kvraft_term", "t").map(drop));
        assert!(twice.contains("kvraft_term") && twice.contains("Duplicate"), "{twice}");
    }

    #[test]
    fn static_counters_render_like_counters_and_have_unique_names() {
        let registry = Registry::new("kvtest").unwrap();
        let rows = || [("b", "\"\\"), ("a", "x")].map(|it| [it.0.to_owned(), it.1.to_owned()]);
        let table = |name| registry.table(name, "c", ["method", "code"], rows());
        let calls = table("kvraft_calls_total").unwrap();
        calls.set(1, 7);
        calls.set(2, 7);
        let same = registry.counters("kvraft_same_total", "c", &["method", "code"]).unwrap();
        for ([method, code], count) in rows().iter().zip([0, 7]) {
            same.with_label_values(&[method, code]).inc_by(count);
        }
        let text = text(&registry);
        let lines = |name| text.lines().filter(move |line| line.contains(name));
        let renamed = |line: &str| line.replace("kvraft_calls", "kvraft_same");
        let calls: Vec<_> = lines("kvraft_calls_total").map(renamed).collect();
        assert_eq!(calls, lines("kvraft_same_total").collect::<Vec<_>>());
        assert!(table("kvraft_calls_total").is_err() && table("kvraft_same_total").is_err());
        assert!(table("kvraft_calls").unwrap_err().to_string().contains("_total"));
    }

    #[test]
    fn static_and_renamed_histograms_render_like_ordinary_ones() {
        let registry = Registry::new("kvtest").unwrap();
        let bounds = [0.005, 0.25, 1.0];
        let rows = || [["b".to_owned()], ["a".to_owned()]];
        let make = |name| registry.histogram_table(name, "h", &bounds, ["to"], rows());
        let table = make("kvraft_table_seconds").unwrap();
        table.set(1, [1, 0, 2, 1], 4_500_000);
        let same = registry.histograms("kvraft_same_seconds", "h", &["to"], &bounds).unwrap();
        for [row] in rows() {
            same.with_label_values(&[row]);
        }
        [0.005, 0.5, 0.995, 3.0].iter().for_each(|it| same.with_label_values(&["a"]).observe(*it));
        let name = "kvraft_renamed_seconds";
        registry.rename_histograms(name, "h", &same, "To", |to| to.to_uppercase()).unwrap();
        let text = text(&registry);
        let lines = |name: &str| {
            let lines = text.lines().filter(|line| line.contains(name));
            let mut lines: Vec<_> = lines.map(|line| line.replace(name, "")).collect();
            lines.sort();
            lines
        };
        assert_eq!(lines("kvraft_table"), lines("kvraft_same"));
        let renamed = lines("kvraft_same")
            .into_iter()
            .map(|line| line.replace("to=\"a\"", "To=\"A\"").replace("to=\"b\"", "To=\"B\""));
        assert_eq!(lines("kvraft_renamed"), renamed.collect::<Vec<_>>());
        assert!(make("kvraft_table_seconds").is_err() && make("kvraft_same_seconds").is_err());
    }

    #[test]
    fn cpu_time_never_decreases() {
        let registry = Registry::new("kvtest").unwrap();
        let first = value(&text(&registry), "process_cpu_seconds_total");
        let second = value(&text(&registry), "process_cpu_seconds_total");
        assert!(second >= first);
    }
}
