//! Requests on a stream of watches.

use prost::Message;

use super::keys::KeySpace;
use kvraft_kv::prefix_end;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;
use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;

/// Number of watches on one stream at a time.
const MAX_WATCHES: usize = 3;

/// First ID that the client chooses. The server counts from 0.
const FIRST_CHOSEN_ID: i64 = 1_000_000;

/// Watches that one stream has requested.
#[derive(Debug, Default)]
pub struct StreamPlan {
    /// IDs of those that it has not canceled.
    open: Vec<i64>,
    assigned_ids: i64,
    chosen_ids: i64,
}

impl StreamPlan {
    /// `starts` has revisions from which to watch all keys.
    pub(super) fn next(
        &mut self,
        random: &mut Random,
        keys: &KeySpace,
        starts: &mut Vec<i64>,
    ) -> Vec<u8> {
        let request = if !self.open.is_empty() && random.chance(0.45) {
            RequestUnion::ProgressRequest(pb::WatchProgressRequest {})
        } else if self.open.len() == MAX_WATCHES {
            let watch_id = self.open.swap_remove(random.below(MAX_WATCHES as u64) as usize);
            RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })
        } else {
            RequestUnion::CreateRequest(self.create(random, keys, starts.pop()))
        };
        pb::WatchRequest { request_union: Some(request) }.encode_to_vec()
    }

    fn create(
        &mut self,
        random: &mut Random,
        keys: &KeySpace,
        start: Option<i64>,
    ) -> pb::WatchCreateRequest {
        let [key, range_end] = match start.is_some() || random.chance(0.3) {
            true => [keys.prefix.clone().into(), prefix_end(keys.prefix.as_bytes())],
            false => keys.any_range(random),
        };
        let mut filters = vec![FilterType::Noput.into(), FilterType::Nodelete.into()];
        filters.retain(|_| start.is_none() && random.chance(0.15));
        let start = start.or_else(|| random.chance(0.7).then(|| keys.any_revision(random)));
        pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: start.unwrap_or_default(),
            filters,
            progress_notify: random.chance(0.3),
            prev_kv: random.chance(0.6),
            fragment: random.chance(0.5),
            watch_id: self.next_id(random),
        }
    }

    /// Returns 0 to let the server assign the ID.
    fn next_id(&mut self, random: &mut Random) -> i64 {
        if random.chance(0.7) {
            self.open.push(self.assigned_ids);
            self.assigned_ids += 1;
            return 0;
        }
        let id = FIRST_CHOSEN_ID + self.chosen_ids;
        self.open.push(id);
        self.chosen_ids += 1;
        id
    }
}
