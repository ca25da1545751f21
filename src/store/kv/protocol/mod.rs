//! The requests that a replica serves, and its responses. Clients and servers share these types.

mod admin;
pub mod etcd;
mod key_value;
mod member;
mod request;
pub mod witnesses;

pub use admin::{AdminRequest, AdminResult, explain_missing_quorum, new_voter};
pub use key_value::KeyValueClient;
pub use member::{MemberRefusal, MemberRequest, MemberResult};
pub use request::{Consistency, LeaseRequest, RefusalReason, Request, Response, unsupported};
