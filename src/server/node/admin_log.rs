//! Admin requests and their results, as the node's log shows them.

use kvraft_core_api::MembershipChange;
use kvraft_kv::protocol::{AdminRequest, AdminResult};

pub fn describe(request: &AdminRequest, result: &AdminResult) -> String {
    let request = match request {
        AdminRequest::Transfer { to: Some(node) } => {
            format!("transfer the leadership to node {node}")
        }
        AdminRequest::Transfer { to: None } => "transfer the leadership".to_owned(),
        AdminRequest::ChangeMembership { changes } => {
            Vec::from_iter(changes.iter().map(describe_change)).join(", ")
        }
        AdminRequest::TakeSnapshot => "take a snapshot".to_owned(),
    };
    match result {
        AdminResult::Done(text) => format!("request to {request} is done: {text}"),
        AdminResult::Refused { message, .. } => {
            format!("request to {request} is refused: {message}")
        }
        AdminResult::Unknown(why) => format!("request to {request} has an unknown outcome: {why}"),
    }
}

fn describe_change(change: &MembershipChange) -> String {
    match change {
        MembershipChange::AddLearner { node, address } => {
            format!("add learner {node} at {address:?}")
        }
        MembershipChange::Promote { node } => format!("promote node {node}"),
        MembershipChange::Demote { node } => format!("demote node {node}"),
        MembershipChange::Remove { node } => format!("remove node {node}"),
        MembershipChange::Relocate { node, address } => format!("move node {node} to {address:?}"),
    }
}
