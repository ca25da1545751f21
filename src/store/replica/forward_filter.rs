//! Record of the requests that one follower has forwarded, so that none is accepted twice.

use std::collections::VecDeque;

use kvraft_types::RequestId;

/// Number of request IDs that are remembered one by one.
const MAX_IDS: usize = 32_768;

/// Number of a follower's runs that are remembered. Random IDs each count as a run.
const MAX_RUNS: usize = 4_096;

/// Distance from which two IDs belong to different runs. Each run counts up from a random number.
const RUN_DISTANCE: u64 = 1 << 32;

/// Request IDs that one node has forwarded. The network may deliver a forward twice or very late,
/// and a write without a session would then be applied twice.
#[derive(Clone, Debug, Default)]
pub struct ForwardFilter {
    runs: VecDeque<Run>,
}

/// IDs of a follower between two of its starts.
#[derive(Clone, Debug)]
struct Run {
    highest: RequestId,
    /// All IDs up to this one count as seen.
    forgotten: Option<RequestId>,
    /// The IDs after it that were seen, in ascending order.
    ids: VecDeque<RequestId>,
}

impl ForwardFilter {
    /// Records `request_id`. Returns true if it was certainly not seen before.
    pub fn is_new(&mut self, request_id: RequestId) -> bool {
        let is_its_run = |run: &&mut Run| run.highest.0.abs_diff(request_id.0) < RUN_DISTANCE;
        if let Some(run) = self.runs.iter_mut().find(is_its_run) {
            return run.insert(request_id);
        }
        self.runs.truncate(MAX_RUNS - 1);
        for run in &mut self.runs {
            run.forgotten = Some(run.highest);
            run.ids = VecDeque::new();
        }
        self.runs.push_front(Run {
            highest: request_id,
            forgotten: None,
            ids: [request_id].into(),
        });
        true
    }
}

impl Run {
    fn insert(&mut self, id: RequestId) -> bool {
        if id > self.highest {
            self.highest = id;
            self.ids.push_back(id);
        } else {
            match self.ids.binary_search(&id) {
                Err(at) if Some(id) > self.forgotten => self.ids.insert(at, id),
                _ => return false,
            }
        }
        if self.ids.len() == MAX_IDS {
            self.forgotten = self.ids.pop_front();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_id_is_new_twice_although_the_memory_is_bounded() {
        let mut filter = ForwardFilter::default();
        let ids = || (0..2 * MAX_IDS as u64).map(|id| RequestId(id ^ 3));
        assert!(ids().all(|id| filter.is_new(id)), "they arrive out of order");
        assert!(filter.runs[0].ids.len() < MAX_IDS);
        assert!(!ids().any(|id| filter.is_new(id)));
    }

    #[test]
    fn the_last_4096_random_ids_stay_seen() {
        let mut filter = ForwardFilter::default();
        let ids = || (0..4_096).map(|run| RequestId(run * RUN_DISTANCE));
        assert!(ids().all(|id| filter.is_new(id)));
        assert!(!ids().any(|id| filter.is_new(id)));
    }

    #[test]
    fn a_restarted_follower_may_use_lower_ids_and_its_old_ones_stay_seen() {
        let mut filter = ForwardFilter::default();
        let old = 5 * RUN_DISTANCE;
        let results = [old, 9, 8, old, old + 1, 9].map(|id| filter.is_new(RequestId(id)));
        assert_eq!(results, [true, true, true, false, true, false]);
    }
}
