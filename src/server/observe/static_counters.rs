//! Counters and histograms with many series whose labels are all known in advance.
//!
//! etcd's metrics of gRPC calls have a counter per method and code and a histogram per method,
//! about 1500 series. Most of them stay zero. At each scrape, the `prometheus` crate copies, sorts
//! and formats every label of every series. The tables here format each line once, except for its
//! number.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters with a fixed set of labels. Created by [`Registry::table`](super::Registry::table).
#[derive(Debug)]
pub struct StaticCounters {
    pub(super) name: String,
    head: String,
    /// Beginning of each line, and its count.
    rows: Vec<(String, AtomicU64)>,
}

/// Formats labels and values in the order that the `prometheus` crate uses.
fn pairs<const L: usize>(labels: [&str; L], values: &[String; L]) -> String {
    let mut order: [usize; L] = std::array::from_fn(|at| at);
    order.sort_by_key(|at| labels[*at]);
    order.map(|at| format!("{}=\"{}\"", labels[at], escaped(&values[at]))).join(",")
}

impl StaticCounters {
    /// Creates a table. Each row has a value for each of `labels`.
    pub(super) fn new<const L: usize>(
        name: &str,
        help: &str,
        labels: [&str; L],
        rows: impl IntoIterator<Item = [String; L]>,
    ) -> StaticCounters {
        let line = |values: [String; L]| {
            (format!("{name}{{{}}} ", pairs(labels, &values)), AtomicU64::new(0))
        };
        StaticCounters {
            name: name.to_owned(),
            head: format!("# HELP {name} {help}\n# TYPE {name} counter\n"),
            rows: rows.into_iter().map(line).collect(),
        }
    }

    /// Sets the count of a row to a total that is kept elsewhere. Ignores rows that do not exist.
    pub fn set(&self, row: usize, total: u64) {
        if let Some((_, count)) = self.rows.get(row) {
            count.store(total, Ordering::Relaxed);
        }
    }

    pub(super) fn write(&self, text: &mut String) {
        text.push_str(&self.head);
        for (line, count) in &self.rows {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{line}{}", count.load(Ordering::Relaxed));
        }
    }
}

/// Histograms of durations with a fixed set of labels. Created by
/// [`Registry::histogram_table`](super::Registry::histogram_table).
#[derive(Debug)]
pub struct StaticHistograms {
    pub(super) name: String,
    head: String,
    rows: Vec<HistogramRow>,
}

#[derive(Debug)]
struct HistogramRow {
    /// Beginning of each bucket's line, and the number of durations in this bucket, not cumulated.
    buckets: Vec<(String, AtomicU64)>,
    sum: String,
    sum_micros: AtomicU64,
    count: String,
}

impl StaticHistograms {
    /// Creates a table. Each row has a value for each of `labels`, a bucket for each of `bounds`
    /// (in seconds, ascending) and one above them.
    pub(super) fn new<const L: usize>(
        name: &str,
        help: &str,
        bounds: &[f64],
        labels: [&str; L],
        rows: impl IntoIterator<Item = [String; L]>,
    ) -> StaticHistograms {
        let row = |values: [String; L]| {
            let pairs = pairs(labels, &values);
            let bounds = bounds.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
            let line = |bound| format!("{name}_bucket{{{pairs},le=\"{bound}\"}} ");
            HistogramRow {
                buckets: bounds.map(|bound| (line(bound), AtomicU64::new(0))).collect(),
                sum: format!("{name}_sum{{{pairs}}} "),
                sum_micros: AtomicU64::new(0),
                count: format!("{name}_count{{{pairs}}} "),
            }
        };
        StaticHistograms {
            name: name.to_owned(),
            head: format!("# HELP {name} {help}\n# TYPE {name} histogram\n"),
            rows: rows.into_iter().map(row).collect(),
        }
    }

    /// Sets the counts of a row to those kept elsewhere: `counts` are the durations per bucket, not
    /// cumulated, and `sum_micros` is the sum of all durations in microseconds.
    pub fn set(&self, row: usize, counts: impl IntoIterator<Item = u64>, sum_micros: u64) {
        let Some(row) = self.rows.get(row) else { return };
        for ((_, bucket), count) in row.buckets.iter().zip(counts) {
            bucket.store(count, Ordering::Relaxed);
        }
        row.sum_micros.store(sum_micros, Ordering::Relaxed);
    }

    pub(super) fn write(&self, text: &mut String) {
        text.push_str(&self.head);
        for HistogramRow { buckets, sum, sum_micros, count } in &self.rows {
            let mut total = 0;
            // Writing to a string cannot fail.
            for (line, bucket) in buckets {
                total += bucket.load(Ordering::Relaxed);
                let _ = writeln!(text, "{line}{total}");
            }
            let seconds = sum_micros.load(Ordering::Relaxed) as f64 / 1e6;
            let _ = writeln!(text, "{sum}{seconds}\n{count}{total}");
        }
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
