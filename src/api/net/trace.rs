//! Trace context of the current request (distributed tracing).
//!
//! A request goes from the client to a node, perhaps on to the leader, to the disks of a majority
//! and into the state machine. To show where its time went, the spans that several programs record
//! must belong to one trace.
//!
//! Each client sends its trace context along: `traceparent` (W3C) over gRPC and HTTP, a field in
//! `client.capnp`, or TRACEPARENT in the environment of `kvctl`. A node that forwards a request
//! forwards the context too. Within a program, the context is not passed through every function.
//! The server sets it where a request comes in ([`within`]), and the code that sends the request on
//! reads it ([`current`]).
//!
//! With the feature `otel` and a collector in OTEL_EXPORTER_OTLP_ENDPOINT, `kvctl` and the nodes
//! also export their spans: see `observe/export.rs` and `node/request_tracing.rs`.

use tokio::task::futures::TaskLocalFuture;

use kvraft_types::TraceContext;

tokio::task_local! {
    static CONTEXT: Option<TraceContext>;
}

/// Runs `work` with `context` as its trace context.
pub fn within<W: Future>(
    context: Option<TraceContext>,
    work: W,
) -> TaskLocalFuture<Option<TraceContext>, W> {
    CONTEXT.scope(context, work)
}

/// Same as [`within`], for a function.
pub fn during<T>(context: Option<TraceContext>, work: impl FnOnce() -> T) -> T {
    CONTEXT.sync_scope(context, work)
}

/// Returns the trace context of the current task.
pub fn current() -> Option<TraceContext> {
    CONTEXT.try_with(|context| *context).ok().flatten()
}

/// Returns the trace context from the environment, for tools that run as part of a larger trace.
pub fn from_environment() -> Option<TraceContext> {
    std::env::var("TRACEPARENT").ok()?.parse().ok()
}
