//! `KV.RangeStream`: the result of Range in several messages.
//!
//! # The problem
//! A client that lists many keys wants to decode the first ones before the last have arrived, and
//! must not have to hold the whole list in one message.
//!
//! # The rule
//! The range is read once, so all messages show the same revision. The stream shares its keys and
//! values with the state until they are sent, and they count against the limit on unread answers
//! ([`admission`](crate::admission)). A client that takes nothing for [`STALL_TIMEOUT`] loses the
//! stream, but not its connection.
//!
//! As in etcd, only the last message has a header, `more` and `count`, and keys are always in
//! ascending order.

use std::time::Duration;

use tonic::Status;

use super::Kv;
use crate::admission::CallPermit;
use crate::call::Replies;
use crate::header::header;
use crate::{convert, status};
use kvraft_kv::limits::ITEM_OVERHEAD_BYTES;
use kvraft_kv::{KeyValue, Query};
use kvraft_protocol::Consistency;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::range_request::{SortOrder, SortTarget};

/// Maximum bytes of keys and values in a message, unless a single item is larger.
const MESSAGE_BYTES: usize = 512 << 10;

/// Time limit for the client to take the next message.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn serve(
    kv: &Kv,
    request: pb::RangeRequest,
    timeout: Duration,
    permit: &CallPermit,
    replies: &Replies<pb::RangeStreamResponse>,
) -> Result<(), Status> {
    check(&request)?;
    let consistency = match request.serializable {
        true => Consistency::Stale,
        false => Consistency::Linearizable,
    };
    let request = pb::RangeRequest { sort_target: SortTarget::Key.into(), ..request };
    let query = Query::Range(convert::range(request)?);
    let mut answer = kv.query(query, consistency, timeout).await?;
    let items = std::mem::take(&mut answer.items);
    let bytes = items.iter().map(size).sum();
    kv.access.count_bytes(|| bytes);
    permit.reserve_stream(bytes, timeout).await?;
    let mut items = items.into_iter().peekable();
    loop {
        let mut kvs = Vec::new();
        let mut bytes = 0;
        while let Some(item) =
            items.next_if(|it| kvs.is_empty() || bytes + size(it) <= MESSAGE_BYTES)
        {
            bytes += size(&item);
            kvs.push(convert::key_value(item));
        }
        if items.peek().is_none() {
            let last = convert::range_response(header(&*kv.backend, answer.revision), answer);
            return send(replies, pb::RangeResponse { kvs, ..last }).await;
        }
        send(replies, pb::RangeResponse { kvs, ..pb::RangeResponse::default() }).await?;
    }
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

fn size(item: &KeyValue) -> usize {
    item.key.len() + item.value.len() + ITEM_OVERHEAD_BYTES
}

async fn send(
    replies: &Replies<pb::RangeStreamResponse>,
    response: pb::RangeResponse,
) -> Result<(), Status> {
    let message = pb::RangeStreamResponse { range_response: Some(response) };
    match tokio::time::timeout(STALL_TIMEOUT, replies.send(Ok(message))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(Status::cancelled("the client has gone away")),
        Err(_) => Err(status::timed_out()),
    }
}
