//! Throughput of the last two minutes, for clients that begin to watch.
//!
//! Nodes report totals since their start, and a rate is the difference of two reports. So a client
//! that has just connected knows no rate and no past values. The supervisor polls the reports
//! anyway, and keeps one sample per half second, [`MAX_SAMPLES`] in all.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use crate::nodes::Nodes;
use kvraft_control::{ServedRequests, State, Throughput};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

const INTERVAL: Duration = Duration::from_millis(500);

/// Number of samples that are kept: two minutes.
const MAX_SAMPLES: usize = 240;

/// Period over which rates are averaged, in milliseconds. It is short enough to be current and long
/// enough to be smooth.
const WINDOW_MILLIS: u64 = 1_500;

/// Age above which a report is ignored.
const STALE_MILLIS: u64 = 2_000;

/// Totals of a node at the time of its report.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    pub at_millis: u64,
    pub pid: u32,
    pub served: ServedRequests,
}

/// Recent samples. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct ThroughputHistory {
    readings: BTreeMap<NodeId, VecDeque<Reading>>,
    samples: VecDeque<Throughput>,
}

impl ThroughputHistory {
    /// Adds the latest reports of the running nodes, and a sample computed from them.
    pub fn record(&mut self, now_millis: u64, newest: BTreeMap<NodeId, Reading>) {
        self.readings.retain(|id, _| newest.contains_key(id));
        for (id, reading) in newest {
            let seen = self.readings.entry(id).or_default();
            match seen.back() {
                Some(last) if last.at_millis == reading.at_millis => continue,
                Some(last) if has_restarted(last, &reading) => seen.clear(),
                _ => {}
            }
            let at_millis = reading.at_millis;
            seen.push_back(reading);
            while seen.len() > 2 && at_millis.saturating_sub(seen[1].at_millis) >= WINDOW_MILLIS {
                seen.pop_front();
            }
        }
        let sample = self.sample(now_millis);
        self.samples.push_back(sample);
        let surplus = self.samples.len().saturating_sub(MAX_SAMPLES);
        self.samples.drain(..surplus);
    }

    pub fn after(&self, after_millis: u64) -> Vec<Throughput> {
        self.samples.iter().filter(|sample| sample.at_millis > after_millis).cloned().collect()
    }

    fn sample(&self, at_millis: u64) -> Throughput {
        let (mut reads, mut writes, mut failed) = (0.0, 0.0, 0.0);
        let (mut commits, mut commit_micros, mut is_known) = (0, 0, false);
        for seen in self.readings.values() {
            let (Some(first), Some(last)) = (seen.front(), seen.back()) else { continue };
            let millis = last.at_millis.saturating_sub(first.at_millis);
            if millis == 0 || at_millis.saturating_sub(last.at_millis) > STALE_MILLIS {
                continue;
            }
            let (before, after) = (&first.served, &last.served);
            let rate = |before: u64, after: u64| (after - before) as f64 * 1e3 / millis as f64;
            is_known = true;
            reads += rate(before.reads, after.reads);
            writes += rate(before.writes, after.writes);
            failed += rate(before.failed, after.failed);
            commits += after.commits - before.commits;
            commit_micros += after.commit_micros.saturating_sub(before.commit_micros);
        }
        let if_known = |rate: f64| is_known.then_some(rate);
        Throughput {
            at_millis,
            reads: if_known(reads),
            writes: if_known(writes),
            failed: if_known(failed),
            commit_millis: (commits > 0).then(|| commit_micros as f64 / commits as f64 / 1e3),
        }
    }
}

/// True if the totals of `after` count from a new start of the node.
fn has_restarted(before: &Reading, after: &Reading) -> bool {
    let totals = |it: &ServedRequests| [it.reads, it.writes, it.failed, it.commits];
    let (earlier, later) = (totals(&before.served), totals(&after.served));
    let fell = earlier.iter().zip(later).any(|(earlier, later)| later < *earlier);
    before.pid != after.pid || after.at_millis < before.at_millis || fell
}

/// Takes a sample per interval. Runs forever.
pub async fn sample_throughput(nodes: Rc<Nodes>, history: Rc<RefCell<ThroughputHistory>>) {
    let mut ticker = tokio::time::interval(INTERVAL);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let reading = |id| {
        let (report, at_millis) = nodes.get(id)?.report.clone()?;
        Some((id, Reading { at_millis, pid: report.pid, served: report.served }))
    };
    loop {
        ticker.tick().await;
        let newest = nodes.in_state(State::Running).into_iter().filter_map(reading).collect();
        history.borrow_mut().record(unix_millis(), newest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(at_millis: u64, pid: u32, writes: u64) -> Reading {
        let commit_micros = writes * 2_000;
        let served =
            ServedRequests { writes, commits: writes, commit_micros, ..ServedRequests::default() };
        Reading { at_millis, pid, served }
    }

    #[test]
    fn rates_are_summed_and_a_restart_never_makes_them_negative() {
        let mut history = ThroughputHistory::default();
        let mut take = |at, pid, writes: [u64; 2]| {
            let newest = [1, 2].map(|id| (NodeId(id), reading(at, pid, writes[id as usize - 1])));
            history.record(at, newest.into());
            history.after(at - 1).remove(0)
        };
        assert_eq!(take(1_000, 7, [0, 0]).writes, None, "a rate needs two reports");
        let sample = take(1_500, 7, [100, 50]);
        assert_eq!((sample.writes, sample.reads), (Some(300.0), Some(0.0)));
        assert_eq!(sample.commit_millis, Some(2.0));
        assert_eq!(take(3_000, 7, [100, 50]).writes, Some(0.0), "the mean of a second and a half");
        assert_eq!(take(3_500, 8, [9, 9]).writes, None);
        assert_eq!(take(4_000, 8, [10, 9]).writes, Some(2.0));
        assert_eq!(take(4_500, 8, [0, 0]).writes, None, "its totals fell");
    }

    #[test]
    fn two_minutes_are_kept_and_missing_reports_are_not_zero() {
        let mut history = ThroughputHistory::default();
        for at in 1..=1_000 {
            history.record(at * 500, [(NodeId(1), reading(at * 500, 1, at))].into());
        }
        assert_eq!(history.after(0).len(), MAX_SAMPLES);
        assert_eq!(history.after(499_000).len(), 2);
        history.record(503_000, [(NodeId(1), reading(500_000, 1, 1_000))].into());
        assert_eq!(history.after(500_000)[0].writes, None);
        history.record(503_500, BTreeMap::new());
        assert!(history.readings.is_empty());
    }
}
