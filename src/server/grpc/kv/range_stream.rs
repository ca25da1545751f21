//! `KV.RangeStream`: the result of Range in several messages.
//!
//! # The problem
//! A client that lists many keys wants to decode the first ones before the last have arrived, and
//! must not have to hold the whole list in one message.
//!
//! # The rule
//! The range is read once, so all messages show the same revision. The stream shares its keys and
//! values with the state until they are sent, and they count against the
//! [budget](crate::admission). A client that takes nothing for [`STALL_TIMEOUT`] loses the stream.
//!
//! As in etcd, only the last message has a header, `more` and `count`. The first message has few
//! keys, and each next one twice as many, so a client that reads only one fails in a small test.

use std::time::Duration;

use tonic::Status;

use super::Kv;
use crate::call::Replies;
use crate::header::header;
use crate::query_offload::StoredRange;
use crate::response::Framed;
use crate::{convert, status};
use kvraft_kv::limits::ITEM_OVERHEAD_BYTES;
use kvraft_kv::protocol::Consistency;
use kvraft_kv::store::KeyVersion;
use kvraft_kv::{Query, RangeRequest};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvraft_types::Revision;

/// Maximum bytes of keys and values in a message, unless a single item is larger.
const MESSAGE_BYTES: usize = 512 << 10;

/// Maximum number of keys in the first message.
const FIRST_MESSAGE_ITEMS: usize = 10;

/// Field of `RangeStreamResponse` that holds the `RangeResponse`.
const ENVELOPE: Option<u32> = Some(1);

/// Time limit for the client to take the next message.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn serve(
    kv: &Kv,
    request: pb::RangeRequest,
    timeout: Duration,
    replies: &Replies<Framed>,
) -> Result<(), Status> {
    let range = convert::range(request.clone())?;
    check(&request)?;
    let consistency = match request.serializable {
        true => Consistency::Stale,
        false => Consistency::Linearizable,
    };
    let keys_only = range.keys_only;
    let read = async || read_range(kv, &range, consistency, timeout).await;
    let (found, bytes) = kv.permit.read_with_room(|(_, bytes)| *bytes, read).await?;
    kv.access.count_bytes(|| bytes);
    let mut items = found.items.into_iter().peekable();
    let mut max_items = FIRST_MESSAGE_ITEMS;
    loop {
        let mut part = Vec::new();
        let mut bytes = 0;
        while part.len() < max_items
            && let Some(item) =
                items.next_if(|it| part.is_empty() || bytes + size(it, keys_only) <= MESSAGE_BYTES)
        {
            bytes += size(&item, keys_only);
            part.push(item);
        }
        if items.peek().is_none() {
            let last = convert::range_response(header(&*kv.backend, Revision(0)), found.summary);
            return send(replies, convert::stored_range(last, part, keys_only, ENVELOPE)?).await;
        }
        max_items = max_items.saturating_mul(2);
        let response = pb::RangeResponse::default();
        send(replies, convert::stored_range(response, part, keys_only, ENVELOPE)?).await?;
    }
}

/// Returns the range and the size of its items.
async fn read_range(
    kv: &Kv,
    range: &RangeRequest,
    consistency: Consistency,
    timeout: Duration,
) -> Result<(StoredRange, usize), Status> {
    let keys_only = range.keys_only;
    let with_size = move |found: StoredRange| {
        let bytes = found.items.iter().map(|item| size(item, keys_only)).sum();
        Ok((found, bytes))
    };
    let query = Query::Range(range.clone());
    let Some(mut summary) = kv.query_small(&query, consistency, timeout).await? else {
        return kv.begin_job(&query, timeout).await?.range(range.clone(), with_size).await;
    };
    // These versions are only sent, so they need no hash.
    let items = summary.items.drain(..).map(|item| KeyVersion::with_hash(item, 0)).collect();
    with_size(StoredRange { summary, items })
}

/// Rejects options that etcd does not support for streams.
fn check(request: &pb::RangeRequest) -> Result<(), Status> {
    let by_key = request.sort_target == i32::from(SortTarget::Key)
        && request.sort_order == i32::from(SortOrder::Ascend);
    if request.sort_order != i32::from(SortOrder::None) && !by_key {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let bounds = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    match bounds == [0; 4] {
        true => Ok(()),
        false => Err(Status::unimplemented("RangeStream does not support revision filters")),
    }
}

fn size(item: &KeyVersion, keys_only: bool) -> usize {
    let payload = if keys_only { item.key().len() } else { item.bytes() as usize };
    payload + ITEM_OVERHEAD_BYTES
}

async fn send(replies: &Replies<Framed>, message: Framed) -> Result<(), Status> {
    match tokio::time::timeout(STALL_TIMEOUT, replies.send(Ok(message))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(Status::cancelled("the client has gone away")),
        Err(_) => Err(status::timed_out()),
    }
}
