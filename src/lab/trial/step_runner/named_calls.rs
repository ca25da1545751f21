//! Turns the relay's counters into samples of the named clients' calls.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft_chaos::scenario::calls::{CallOutcome, CallSample};
use kvraft_control::relay::ClientTraffic;

/// Returns the calls that have ended between two readings, of which the later is from `time`.
pub(super) fn samples(
    before: &ClientTraffic,
    after: &ClientTraffic,
    time: Duration,
) -> Vec<CallSample> {
    let mut samples = Vec::new();
    let mut add = |before: &BTreeMap<u64, u64>, after: &BTreeMap<u64, u64>, outcome| {
        for (micros, count) in after {
            // A new relay counts from zero.
            let count = count.saturating_sub(before.get(micros).copied().unwrap_or_default());
            let latency = Duration::from_micros(*micros);
            samples.extend((count > 0).then_some(CallSample { time, latency, count, outcome }));
        }
    };
    add(&before.served, &after.served, CallOutcome::Served);
    add(&before.failed, &after.failed, CallOutcome::Failed);
    let hidden =
        CallSample { time, latency: Duration::ZERO, count: 0, outcome: CallOutcome::Hidden };
    samples.extend((after.held > 0).then_some(hidden));
    samples
}
