//! Statistics of a trial: throughput, latency, interruptions and recovery times.
//!
//! A cluster is considered available when it acknowledges a write, because that takes a leader and
//! a majority. Each fault has two times. Its *silence* is the longest time without an acknowledged
//! write that overlaps the fault, and shows the effect of the fault. Its *recovery* is the time
//! from its end to the next acknowledged write. For a harmless fault, both are about the time
//! between two writes.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;

use super::disruptions::DisruptionTotals;
use super::exposure::merged;
use super::injected_fault::{InjectedFault, POWER_CUT};
use super::verdict::TrialRecording;
use super::watch_observations::WatchObservations;
use kvraft_checker::history::{Call, CallSummary, Count, Ending, History, Operation};

/// Maximum number of points on a curve.
const MAX_BUCKETS: u64 = 300;
/// Minimum time per point of a curve, in nanoseconds.
const MIN_BUCKET_NANOS: u64 = 100_000_000;

/// All statistics. Times are in seconds since the start.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Statistics {
    /// Time for which the clients worked.
    pub seconds: f64,
    pub operations: Vec<Count>,
    /// Number of reads after that, through every node. They are included in `operations`.
    pub final_reads: u64,
    pub ops_per_second: f64,
    pub latency_seconds: Latency,
    /// Longest time without an acknowledged write.
    pub longest_gap: Gap,
    /// Observations of the watches, if there were any.
    pub watches: Option<WatchObservations>,
    pub faults: Vec<FaultKindStatistics>,
    pub leaders: Leaders,
    /// Disruptions of the nodes.
    pub casualties: DisruptionTotals,
    #[serde(skip)]
    pub curves: Curves,
}

/// Time from the call to the response, for operations that ended in `ok`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Latency {
    pub p50: f64,
    pub p99: f64,
    pub max: f64,
}

/// Period without an acknowledged write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Gap {
    pub seconds: f64,
    pub began_seconds: f64,
}

/// Faults of one kind.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FaultKindStatistics {
    pub kind: String,
    pub injected: usize,
    pub refused: usize,
    pub silence_seconds: Spread,
    pub recovery_seconds: Spread,
}

/// Median and maximum. `None` if there was nothing to measure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Spread {
    pub median: Option<f64>,
    pub max: Option<f64>,
}

/// Leaders during the trial.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Leaders {
    /// Number of observed leaderships, each of one node in one term.
    pub leaderships: usize,
    pub first_term: u64,
    pub last_term: u64,
    pub leaderless_seconds: f64,
    pub nodes: Vec<LeaderTime>,
}

/// Time for which a node led.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct LeaderTime {
    pub node: u64,
    pub seconds: f64,
}

/// Course of the trial, with one value per interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Curves {
    /// Length of an interval.
    pub bucket_seconds: f64,
    /// Operations per second that ended in the interval.
    pub reads: Vec<f64>,
    pub writes: Vec<f64>,
    pub failed: Vec<f64>,
    pub unknown: Vec<f64>,
    /// Milliseconds. `None` if no operation succeeded.
    pub p50: Vec<Option<f64>>,
    pub p99: Vec<Option<f64>>,
}

/// Times of the acknowledged writes.
struct Acknowledgements {
    times: Vec<u64>,
    /// The same times with the start and the end of the trial, which also delimit a silence.
    edges: Vec<u64>,
}

fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

/// Returns the calls with their starts and ends. Watches are left out, because no client waits for
/// their end.
fn timed(history: &History) -> impl Iterator<Item = (CallSummary, u64, u64)> {
    let calls = history.calls().filter(|call| call.f != "watch");
    calls.filter_map(|call| call.span.map(|(called, ended)| (call, called, ended)))
}

fn succeeded(history: &History) -> impl Iterator<Item = (CallSummary, u64, u64)> {
    timed(history).filter(|(call, ..)| call.ending == Ending::Ok)
}

impl Acknowledgements {
    fn of(history: &History, worked: u64) -> Acknowledgements {
        // The last writes of the final checks follow a pause of the clients, which is no gap.
        let writes =
            succeeded(history).filter(|(call, called, _)| call.is_write && *called <= worked);
        let mut times: Vec<u64> = writes.map(|(.., ended)| ended).collect();
        times.sort_unstable();
        let end = times.last().map_or(worked, |last| worked.max(*last));
        let edges = std::iter::once(0).chain(times.iter().copied()).chain([end]).collect();
        Acknowledgements { times, edges }
    }

    fn longest(&self) -> Gap {
        let gaps = self.edges.windows(2).map(|pair| (pair[1] - pair[0], pair[0]));
        let (length, began) = gaps.max_by_key(|(length, _)| *length).unwrap_or_default();
        Gap { seconds: seconds(length), began_seconds: seconds(began) }
    }

    /// Returns the longest silence that overlaps this period.
    fn silence(&self, begun: u64, ended: u64) -> Option<f64> {
        let first = self.edges.partition_point(|time| *time <= begun).saturating_sub(1);
        let last = self.edges.partition_point(|time| *time < ended);
        let touched = self.edges.get(first..=last.min(self.edges.len() - 1))?;
        touched.windows(2).map(|pair| pair[1] - pair[0]).max().map(seconds)
    }

    /// Returns the time from `ended` to the next acknowledged write.
    fn recovery(&self, ended: u64) -> Option<f64> {
        let next = self.times.partition_point(|time| *time < ended);
        self.times.get(next).map(|time| seconds(time - ended))
    }
}

impl Spread {
    fn of(values: impl IntoIterator<Item = Option<f64>>) -> Spread {
        let mut values: Vec<f64> = values.into_iter().flatten().collect();
        values.sort_by(f64::total_cmp);
        Spread { median: values.get(values.len() / 2).copied(), max: values.last().copied() }
    }
}

/// Returns the value below which this fraction of the sorted `values` lies.
fn quantile(values: &[u64], share: f64) -> Option<u64> {
    let index = (values.len() as f64 * share) as usize;
    values.get(index.min(values.len().saturating_sub(1))).copied()
}

impl Statistics {
    pub fn of(record: &TrialRecording) -> Statistics {
        let history = record.history();
        let worked = record.worked.as_nanos() as u64;
        let acknowledged = Acknowledgements::of(history, worked);
        let is_final = |operation: &&Operation| {
            operation.called.time.is_some_and(|at| at > worked) && operation.call == Call::Read
        };
        let operations = &history.operations;
        let in_time = succeeded(history).filter(|(_, called, _)| *called <= worked);
        let mut latencies = Vec::from_iter(in_time.map(|(_, called, ended)| ended - called));
        latencies.sort_unstable();
        let at = |share| quantile(&latencies, share).map_or(0.0, seconds);
        let periods = record.watches.as_ref().map_or(&[][..], |seen| &seen.periods);
        Statistics {
            seconds: record.worked.as_secs_f64(),
            operations: history.counts(),
            final_reads: operations.iter().filter(is_final).count() as u64,
            ops_per_second: latencies.len() as f64 / record.worked.as_secs_f64().max(1e-9),
            latency_seconds: Latency { p50: at(0.5), p99: at(0.99), max: at(1.0) },
            longest_gap: acknowledged.longest(),
            watches: record.watches.clone(),
            faults: faults(record, &acknowledged),
            leaders: leaders(record, worked),
            casualties: record.disruptions.totals(periods),
            curves: curves(history, worked),
        }
    }

    /// Returns the number of injected faults of all kinds.
    pub fn injected(&self) -> usize {
        self.faults.iter().map(|of| of.injected).sum()
    }
}

fn faults(record: &TrialRecording, acknowledged: &Acknowledgements) -> Vec<FaultKindStatistics> {
    let mut kinds: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for injected_fault in record.injected_faults.iter().filter(|it| !it.prepares_power_cut()) {
        kinds.entry(&injected_fault.kind).or_default().push(injected_fault);
    }
    let kinds = kinds.into_iter().map(|(kind, of_kind)| {
        let injected = periods(kind, &of_kind);
        let silence = injected.iter().map(|it| acknowledged.silence(it.start, it.end));
        let recovery = injected.iter().map(|it| acknowledged.recovery(it.end));
        FaultKindStatistics {
            kind: kind.to_owned(),
            injected: injected.len(),
            refused: of_kind.iter().filter(|it| it.refused.is_some()).count(),
            silence_seconds: Spread::of(silence),
            recovery_seconds: Spread::of(recovery),
        }
    });
    kinds.collect()
}

/// Returns the period of each fault of one kind that took effect.
fn periods(kind: &str, faults: &[&InjectedFault]) -> Vec<Range<u64>> {
    let periods = faults.iter().filter(|it| it.refused.is_none()).map(|it| it.begun..it.ended);
    // An aimed power cut kills its nodes in several groups, so that some of them return first.
    if kind == POWER_CUT { merged(periods) } else { periods.collect() }
}

fn leaders(record: &TrialRecording, worked: u64) -> Leaders {
    let seen = &record.leaderships;
    let mut nodes: BTreeMap<u64, u64> = BTreeMap::new();
    let mut leaderless = 0;
    for (index, leadership) in seen.iter().enumerate() {
        let until = seen.get(index + 1).map_or(worked, |next| next.since).min(worked);
        let time = until.saturating_sub(leadership.since);
        match leadership.leader {
            Some(node) => *nodes.entry(node.0).or_default() += time,
            None => leaderless += time,
        }
    }
    let mut terms: Vec<_> =
        seen.iter().filter_map(|it| it.leader.map(|leader| (it.term, leader))).collect();
    terms.sort_unstable();
    terms.dedup();
    Leaders {
        leaderships: terms.len(),
        first_term: terms.first().map_or(0, |(term, _)| *term),
        last_term: terms.last().map_or(0, |(term, _)| *term),
        leaderless_seconds: seconds(leaderless),
        nodes: nodes
            .into_iter()
            .map(|(node, led)| LeaderTime { node, seconds: seconds(led) })
            .collect(),
    }
}

fn curves(history: &History, worked: u64) -> Curves {
    let bucket = worked.div_ceil(MAX_BUCKETS).max(MIN_BUCKET_NANOS);
    let count = worked.div_ceil(bucket).max(1) as usize;
    let mut curves = Curves { bucket_seconds: seconds(bucket), ..Curves::default() };
    let empty = || vec![0.0; count];
    (curves.reads, curves.writes) = (empty(), empty());
    (curves.failed, curves.unknown) = (empty(), empty());
    let mut latencies = vec![Vec::new(); count];
    let one = 1.0 / seconds(bucket);
    for (call, called, ended) in timed(history) {
        let index = (ended / bucket) as usize;
        if called > worked || index >= count {
            continue;
        }
        match call.ending {
            Ending::Ok if call.is_write => curves.writes[index] += one,
            Ending::Ok => curves.reads[index] += one,
            // A mismatch is a correct response.
            Ending::Mismatch => continue,
            Ending::Failed => curves.failed[index] += one,
            Ending::Unknown => curves.unknown[index] += one,
        }
        if call.ending == Ending::Ok {
            latencies[index].push(ended - called);
        }
    }
    for latencies in &mut latencies {
        latencies.sort_unstable();
        let at = |share| quantile(latencies, share).map(|nanos| nanos as f64 / 1e6);
        curves.p50.push(at(0.5));
        curves.p99.push(at(0.99));
    }
    curves
}
