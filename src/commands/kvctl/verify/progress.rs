//! The line of progress of `kvctl verify`.

use std::time::Duration;

use crate::experiment::Wording;
use kvraft_cli::common::units::short_duration;
use kvraft_trial::HistoryHandle;
use kvraft_trial::history_writer::TrialProgress;

/// Returns the words for the progress of a trial that runs for `duration`.
pub fn wording(history: &HistoryHandle, duration: Duration) -> Wording<'static> {
    let history = history.clone();
    let running = move |faults: Option<String>| {
        let clients = client_progress(&history.progress(), history.elapsed(), duration);
        faults.map_or(clients.clone(), |faults| format!("{clients}; {faults}"))
    };
    Wording { command: "kvctl verify", running: Some(Box::new(running)), ..Wording::default() }
}

fn client_progress(seen: &TrialProgress, elapsed: Duration, duration: Duration) -> String {
    let silent = seen.acknowledged.map(Duration::from_nanos).unwrap_or_default();
    let silent = match elapsed.saturating_sub(silent) {
        short if short < Duration::from_millis(300) => String::new(),
        long => format!(", no write acknowledged for {}", short_duration(long)),
    };
    format!(
        "{} of {}: {} ok, {} failed, {} unknown{silent}",
        short_duration(elapsed),
        short_duration(duration),
        seen.ok,
        seen.failed,
        seen.unknown,
    )
}
