//! The timeline of a trial in a few rows of characters, for a terminal.

use std::time::Duration;

use kvraft_cli::common::sparkline;
use kvraft_cli::common::units::short_duration;
use kvraft_trial::{InjectedFault, Statistics, TrialRecording};

/// Width of the rows' names.
const NAME_WIDTH: usize = 8;

const LEGEND: &str = "█ fault   2 node 2 leads   · none   ▁▄▇ write rate";

/// Returns rows of `width` characters, for the time in which the clients worked.
pub fn lines(record: &TrialRecording, statistics: &Statistics, width: usize) -> Vec<String> {
    let cells = width.saturating_sub(NAME_WIDTH).max(1);
    let nanos_per_cell = (record.worked.as_nanos() as u64 / cells as u64).max(1);
    let row = |name: &str, cell: &dyn Fn(u64, u64) -> char| {
        let starts = (0..cells as u64).map(|at| at * nanos_per_cell);
        let cells = String::from_iter(starts.map(|start| cell(start, start + nanos_per_cell)));
        format!("{name:NAME_WIDTH$}{cells}").trim_end().to_owned()
    };

    let end = short_duration(record.worked);
    // The legend shares its row with the times, because a small terminal has none to spare.
    let room = cells.saturating_sub("0s".len() + end.len());
    let legend = if room > LEGEND.chars().count() { LEGEND } else { "" };
    let mut lines = vec![format!("{:NAME_WIDTH$}0s{legend:^room$}{end}", "")];
    let (of_users, own): (Vec<_>, Vec<_>) =
        record.injected_faults.iter().filter(|it| it.refused.is_none()).partition(|it| it.is_users);
    let mark = |faults: &[&InjectedFault], start, end| {
        if faults.iter().any(|it| it.begun < end && it.ended >= start) { '█' } else { '·' }
    };
    if !own.is_empty() || of_users.is_empty() {
        lines.push(row("faults", &|start, end| mark(&own, start, end)));
    }
    if !of_users.is_empty() {
        lines.push(row("yours", &|start, end| mark(&of_users, start, end)));
    }
    // A Byzantine cluster has no leaders to observe.
    if !record.leaderships.is_empty() {
        lines.push(row("leader", &|_, end| {
            let current = record.leaderships.iter().rfind(|it| it.since < end);
            let leader = current.and_then(|it| u32::try_from(it.leader?.0).ok());
            leader.map_or('·', |id| char::from_digit(id, 36).unwrap_or('+'))
        }));
    }
    let curves = &statistics.curves;
    let rate_at = |cell: usize| {
        let middle = Duration::from_nanos(cell as u64 * nanos_per_cell + nanos_per_cell / 2);
        let rate = curves.writes.get((middle.as_secs_f64() / curves.bucket_seconds) as usize);
        (cell as u64, rate.copied().unwrap_or_default())
    };
    let writes = sparkline::line((0..cells).map(rate_at), (0, cells as u64), cells, false);
    lines.push(format!("{:NAME_WIDTH$}{writes}", "writes"));
    lines
}
