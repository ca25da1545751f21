//! Slow and failing syncs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::faults::Tables;
use crate::seccomp::{PendingSync, SyncFilter};
use kvraft_config::steady_clock::steady_millis;
use kvraft_types::NodeId;

/// Interval at which delayed syncs are checked, so that they also end with their fault.
const TICK: Duration = Duration::from_millis(1);

/// Answers etcd's syncs forever.
pub fn serve(filter: &SyncFilter, node: NodeId, tables: &Tables) {
    let mut delayed = BTreeMap::<u32, (PendingSync, Instant)>::new();
    loop {
        let call = filter.next((!delayed.is_empty()).then_some(TICK));
        let (disk, now) = (tables.borrow()[&node].disk_faults(steady_millis()), Instant::now());
        let (delay, jitter) = (disk.delay_millis, disk.jitter_millis);
        if let Some(call) = call {
            let millis = rand::random_range(delay.saturating_sub(jitter)..=delay + jitter);
            // A signal makes the thread repeat its call, which must not restart the delay.
            let earlier = delayed.get(&call.thread).map(|(_, due)| *due);
            let due = earlier.unwrap_or(now + Duration::from_millis(millis));
            delayed.insert(call.thread, (call, due));
        }
        let latest = now + Duration::from_millis(delay + jitter);
        for (_, (call, _)) in delayed.extract_if(.., |_, (_, due)| *due <= now || *due > latest) {
            filter.answer(&call, disk.sync_error);
        }
    }
}
