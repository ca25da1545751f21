//! Identifiers, positions and time, from the crate `kvraft-types`.

pub use kvraft_types::{
    ClusterId, Instant, LeaseId, LogIndex, NodeId, Random, RequestId, Revision, Term, TraceContext,
    WriteId,
};
