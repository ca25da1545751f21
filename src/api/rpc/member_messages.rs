//! Conversion of clients' membership changes from and to Rust types.

use kvraft_config::PeerUrls;
use kvraft_kv::protocol::{MemberRefusal, MemberRequest, MemberResult};
use kvraft_schema::CodecError;
use kvraft_schema::client_capnp as schema;
use kvraft_types::NodeId;

/// Maximum size of an address in bytes.
pub const MAX_ADDRESS_BYTES: usize = PeerUrls::MAX_BYTES;

pub fn write_request(request: &MemberRequest, mut to: schema::member_order::Builder<'_>) {
    match request {
        MemberRequest::Add { address, learner } => {
            let mut add = to.init_add();
            add.set_address(address.as_str());
            add.set_learner(*learner);
        }
        MemberRequest::Promote { node } => to.set_promote(node.0),
        MemberRequest::Remove { node } => to.set_remove(node.0),
        MemberRequest::Update { node, address } => {
            let mut update = to.init_update();
            update.set_node(node.0);
            update.set_new_address(address.as_str());
        }
    }
}

pub fn read_request(from: schema::member_order::Reader<'_>) -> Result<MemberRequest, CodecError> {
    use schema::member_order::Which;
    Ok(match from.which()? {
        Which::Add(add) => {
            let learner = add.get_learner();
            MemberRequest::Add { address: address(add.get_address()?)?, learner }
        }
        Which::Promote(id) => MemberRequest::Promote { node: node(id)? },
        Which::Remove(id) => MemberRequest::Remove { node: node(id)? },
        Which::Update(update) => MemberRequest::Update {
            node: node(update.get_node())?,
            address: address(update.get_new_address()?)?,
        },
    })
}

/// Reads an address. It is stored in the log, so it must be valid.
fn address(from: capnp::text::Reader<'_>) -> Result<String, CodecError> {
    let text = text(from)?;
    if text.len() > MAX_ADDRESS_BYTES {
        return Err(CodecError(format!("the address is too long ({} bytes)", text.len())));
    }
    text.parse::<PeerUrls>().map_err(|error| CodecError(error.to_string()))?;
    Ok(text)
}

pub fn write_result(result: &MemberResult, mut to: schema::member_result::Builder<'_>) {
    use schema::member_result::Refusal as Coded;
    match result {
        MemberResult::Done { node } => to.set_done(node.0),
        MemberResult::Refused(refusal) => to.set_refused(match refusal {
            MemberRefusal::NotEnoughStarted => Coded::NotEnoughStarted,
            MemberRefusal::Unhealthy => Coded::Unhealthy,
            MemberRefusal::AddressExists => Coded::AddressExists,
            MemberRefusal::NotFound => Coded::NotFound,
            MemberRefusal::NotLearner => Coded::NotLearner,
            MemberRefusal::NotCaughtUp => Coded::NotCaughtUp,
            MemberRefusal::TooManyLearners => Coded::TooManyLearners,
            MemberRefusal::TooManyMembers => Coded::TooManyMembers,
        }),
    }
}

pub fn read_result(from: schema::member_result::Reader<'_>) -> Result<MemberResult, CodecError> {
    use schema::member_result::{Refusal as Coded, Which};
    Ok(match from.which()? {
        Which::Done(id) => MemberResult::Done { node: node(id)? },
        Which::Refused(refusal) => MemberResult::Refused(match refusal? {
            Coded::NotEnoughStarted => MemberRefusal::NotEnoughStarted,
            Coded::Unhealthy => MemberRefusal::Unhealthy,
            Coded::AddressExists => MemberRefusal::AddressExists,
            Coded::NotFound => MemberRefusal::NotFound,
            Coded::NotLearner => MemberRefusal::NotLearner,
            Coded::NotCaughtUp => MemberRefusal::NotCaughtUp,
            Coded::TooManyLearners => MemberRefusal::TooManyLearners,
            Coded::TooManyMembers => MemberRefusal::TooManyMembers,
        }),
    })
}

/// Converts a node ID. Zero denotes no node.
pub fn node(number: u64) -> Result<NodeId, CodecError> {
    if number == 0 {
        Err(CodecError("0 is not a valid node ID".into()))
    } else {
        Ok(NodeId(number))
    }
}

pub(super) fn text(from: capnp::text::Reader<'_>) -> Result<String, CodecError> {
    from.to_string().map_err(|_| CodecError("a text field is not valid UTF-8".into()))
}
