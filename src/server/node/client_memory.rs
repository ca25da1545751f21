//! Division of the node's memory limit between its data and the
//! [budget](kvraft_net::memory_budget) of its clients.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::status::NodeView;
use crate::peer::WireFormat;
use kvraft_host::observe::{Registry, memory_limit, report};
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_storage::Disk;
use kvraft_types::limits::Limits;

/// The default budget is this fraction of the memory that the data leaves. The rest is for new
/// data, the connections and the allocator's waste.
const SHARE_OF_REST: u64 = 4;

/// Percentage of the memory limit that the data may take.
const DATA_PERCENT: u64 = 70;

/// Smallest budget. Its share for large messages holds a few of the largest requests.
pub const MIN_CLIENT_MEMORY: usize = 16 << 20;

/// Interval between two readings of the memory limit, which can change while the node runs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the default budget of a node that has this much memory beside its data.
fn default_for(rest: u64, limits: &Limits) -> usize {
    let share = usize::try_from(rest / SHARE_OF_REST).unwrap_or(usize::MAX);
    // One request may count as at most a quarter of the budget.
    share.min(limits.memory_bytes).max(MIN_CLIENT_MEMORY).max(4 * limits.max_request_bytes)
}

pub fn new_budget(configured: Option<usize>, limits: Limits) -> Arc<MemoryBudget> {
    let budget = MemoryBudget::within(limits);
    budget.set_limit(configured.unwrap_or_else(|| default_for(memory_limit(1), &limits)));
    budget
}

/// Keeps the data and a `default_budget` within the memory limit. In a cluster that `is_local`, all
/// members share this machine. Never returns.
pub async fn follow_memory_limit<C: WireFormat, D: Disk>(
    view: Rc<NodeView<C, D>>,
    default_budget: Option<Arc<MemoryBudget>>,
    is_local: bool,
) {
    let mut was_nearly_full = false;
    loop {
        let members = || view.replica.borrow().status().consensus.configuration.members().len();
        let limit = memory_limit(if is_local { members().max(1) as u64 } else { 1 });
        let capacity = limit / 100 * DATA_PERCENT;
        view.replica.borrow_mut().set_capacity(capacity);
        let stored = view.replica.borrow().state().map_or(0, |state| state.size());
        if let Some(budget) = &default_budget {
            budget.set_limit(default_for(limit.saturating_sub(stored), &budget.limits));
        }
        let is_nearly_full = stored > capacity / 10 * 9;
        if is_nearly_full && !was_nearly_full {
            tracing::warn!(
                "this node stores {stored} bytes, and refuses writes from {capacity} on, because \
                 its memory limit is {limit}: delete keys and compact, or raise the limit"
            );
        }
        was_nearly_full = is_nearly_full;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub fn report(registry: &Registry, budget: &MemoryBudget) {
    report! { registry;
        Gauge "kvraft_client_memory_bytes" = budget.used(),
            "Memory reserved for the requests, responses and watches of clients.";
        Gauge "kvraft_client_memory_limit_bytes" = budget.limit(),
            "Budget of memory for the requests, responses and watches of clients.";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_a_quarter_of_the_rest_within_bounds() {
        let mebibytes =
            [1 << 20, 1 << 30, u64::MAX].map(|limit| default_for(limit, &Limits::DEFAULT) >> 20);
        assert_eq!(mebibytes, [16, 256, 1024]);
    }
}
