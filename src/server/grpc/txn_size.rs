//! Check of a large transaction before it is decoded.
//!
//! An empty operation takes two bytes in a message, and a hundred times as many once decoded.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

use super::status;
use kvraft_kv::limits::MAX_TRANSACTION_OPS;

/// Size up to which decoding is cheap whatever the message contains.
const SMALL_BYTES: usize = 64 << 10;

/// Fields of `TxnRequest`, and that of a nested transaction in `RequestOp`.
const COMPARE: u32 = 1;
const SUCCESS: u32 = 2;
const FAILURE: u32 = 3;
const NESTED: u32 = 4;

/// Refuses an encoded `TxnRequest` with too many or with empty operations, as its conversion would.
pub fn check(message: &[u8], max_operations: usize) -> Result<(), Status> {
    if message.len() <= SMALL_BYTES { Ok(()) } else { check_within(message, max_operations, 0) }
}

fn check_within(message: &[u8], room: usize, depth: usize) -> Result<(), Status> {
    if depth > MAX_TRANSACTION_OPS {
        return Err(status::too_many_operations());
    }
    let mut counts = [0; 3];
    for (tag, _) in fields(message).filter(|(tag, _)| (COMPARE..=FAILURE).contains(tag)) {
        counts[tag as usize - 1] += 1;
        if counts[tag as usize - 1] > room {
            return Err(status::too_many_operations());
        }
    }
    let left = room - counts.into_iter().max().unwrap_or(0);
    for (tag, item) in fields(message) {
        match tag {
            COMPARE if item.is_empty() => return Err(status::empty_key()),
            SUCCESS | FAILURE if item.is_empty() => return Err(status::key_not_found()),
            SUCCESS | FAILURE => {
                let mut nested = fields(item).filter(|(tag, _)| *tag == NESTED);
                nested.try_for_each(|(_, inner)| check_within(inner, left, depth + 1))?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the nested messages with their tags. It ends at an error, which the decoder reports.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            let (tag, kind) = decode_key(&mut rest).ok()?;
            if kind == WireType::LengthDelimited {
                let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                return Some((tag, rest.split_off(..length)?));
            }
            skip_field(kind, tag, &mut rest, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use kvraft_schema::pb::etcdserverpb as pb;
    use kvraft_schema::pb::etcdserverpb::request_op::Request;

    fn txn(request: Option<Request>, count: usize) -> pb::TxnRequest {
        pb::TxnRequest { success: vec![pb::RequestOp { request }; count], ..Default::default() }
    }

    #[test]
    fn only_transactions_that_would_be_refused_are_refused() {
        let put = pb::PutRequest { value: vec![0; 1000].into(), ..Default::default() };
        let puts = |count| txn(Some(Request::RequestPut(put.clone())), count);
        let nest = |inner, count| txn(Some(Request::RequestTxn(inner)), count);
        let passes = |request: pb::TxnRequest| check(&request.encode_to_vec(), 128).is_ok();
        assert_eq!([puts(128), nest(puts(127), 1)].map(passes), [true; 2]);
        let bad = [txn(None, 40_000), nest(puts(128), 1), nest(nest(txn(None, 40), 40), 40)];
        assert_eq!(bad.map(passes), [false; 3]);
    }
}
