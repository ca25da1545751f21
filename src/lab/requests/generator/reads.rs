//! Reads of keys and ranges.

use super::keys::{KEYS, KeySpace};
use super::pick;
use crate::call::{Call, CallKind};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;
use pb::range_request::{SortOrder, SortTarget};

pub fn call(request: pb::RangeRequest, as_stream: bool) -> Call {
    if as_stream {
        return Call::new("/etcdserverpb.KV/RangeStream", CallKind::Stream, request);
    }
    let kind = if request.serializable { CallKind::Local } else { CallKind::Unary };
    Call::new("/etcdserverpb.KV/Range", kind, request)
}

/// Returns a read with only those options that RangeStream supports.
pub fn in_key_order(random: &mut Random, keys: &KeySpace) -> pb::RangeRequest {
    let [key, range_end] = keys.any_range(random);
    pb::RangeRequest {
        key,
        range_end,
        limit: pick(random, &[0, 0, 1, 2, 3]),
        revision: if random.chance(0.4) { keys.any_revision(random) } else { 0 },
        serializable: random.chance(0.1),
        keys_only: random.chance(0.1),
        count_only: random.chance(0.1),
        ..Default::default()
    }
}

pub fn draw(random: &mut Random, keys: &KeySpace) -> pb::RangeRequest {
    use SortTarget::{Create, Key, Mod, Value, Version};
    let mut request = in_key_order(random, keys);
    if random.chance(0.4) {
        request.set_sort_target(pick(random, &[Key, Version, Create, Mod, Value]));
        // Without an order, etcd applies the limit before it sorts.
        if request.limit != 0 || random.chance(0.7) {
            request.set_sort_order(pick(random, &[SortOrder::Ascend, SortOrder::Descend]));
        }
    }
    while random.chance(0.3) {
        let Some(item) = keys.known(random.below(KEYS as u64) as usize) else { continue };
        match random.below(4) {
            0 => request.min_mod_revision = item.modified,
            1 => request.max_mod_revision = item.modified,
            2 => request.min_create_revision = item.created,
            _ => request.max_create_revision = item.created,
        }
    }
    request
}
