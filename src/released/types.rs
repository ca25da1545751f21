pub use kvraft_types::{
    ClusterId, Instant, LeaseId, LogIndex, NodeId, Random, RequestId as Ticket, RequestId,
    Revision, Term, TraceContext, WriteId as Seq, WriteId,
};
