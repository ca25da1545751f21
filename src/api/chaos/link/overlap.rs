//! Several faults on one link.
//!
//! One [`Policy`] cannot describe them: a bell curve plus a long tail is neither. So each fault
//! decides on its own whether it loses a message, and how long it delays it or holds it back. The
//! lowest rate applies, and a message is duplicated at most once.
//!
//! When one fault begins or ends, the others go on. A waiting message then leaves when it would
//! have left under the new faults, so that a flapping loss does not cut a long delay short.

use std::time::Duration;

use super::queue::DelayedMessage;
use super::rate::Rate;
use super::{Class, InvalidPolicy, Link, Policy};
use kvraft_types::Instant;

/// Replaces the faults of `link`. Waiting messages are dropped if one of them cuts the link.
pub fn set_faults<M: Clone>(
    link: &mut Link<M>,
    faults: &[Policy],
    now: Instant,
) -> Result<(), InvalidPolicy> {
    faults.iter().try_for_each(Policy::validate)?;
    if faults == link.faults {
        return Ok(());
    }
    let keeps_times = timings(faults).eq(timings(&link.faults));
    let sum = faults.iter().cloned().reduce(|sum, fault| sum.and(&fault)).unwrap_or_default();
    let before = std::mem::replace(&mut link.policy, sum);
    link.faults = faults.to_vec();
    if link.policy.cut {
        link.counters.cut += link.queue.clear();
        link.rate = Rate::default();
    } else if !keeps_times {
        reschedule(link, &before, now);
    }
    link.update_clear();
    Ok(())
}

/// Returns the parts of the faults that decide when a message leaves.
fn timings(faults: &[Policy]) -> impl Iterator<Item = Policy> {
    let timing = |fault: &Policy| Policy { loss: 0.0, loss_burst: 0.0, duplicate: 0.0, ..*fault };
    faults.iter().map(timing).filter(|timing| !timing.is_empty())
}

fn reschedule<M: Clone>(link: &mut Link<M>, before: &Policy, now: Instant) {
    // Messages that a stall has collected must not pass a limited rate all at once.
    let sends_all_again = before.stall && link.policy.rate.is_some();
    let has_new_rate = before.rate != link.policy.rate;
    if sends_all_again || has_new_rate {
        link.rate = Rate::default();
    }
    let holds = link.faults.iter().filter(|fault| fault.reorder > 0.0);
    let longest_hold: Duration = holds.map(|fault| fault.reorder_hold).sum();
    let mut waiting = link.queue.take_all();
    waiting.sort_by_key(|delayed| delayed.class == Class::Bulk);
    for mut delayed in waiting {
        let DelayedMessage { class, size, times, .. } = &mut delayed;
        if sends_all_again || has_new_rate && times.sent > now {
            times.sent = link.rate.sent_at(&link.policy, *class, *size, now);
        }
        times.hold = times.hold.min(longest_hold);
        times.leaves = (link.arrival(*class, times.sent) + times.hold).max(now);
        link.queue.put_back(delayed);
    }
}
