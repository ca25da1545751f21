//! Distributed tracing of a command.
//!
//! `TRACEPARENT` names the parent span. The nodes receive it and continue the trace. With the
//! feature `otel` and a collector, the command adds its own span, or starts a new trace.

use kvraft_net::trace;

/// Time allowed for exporting spans to the collector.
#[cfg(feature = "otel")]
const EXPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Runs `command` within the trace named by the environment.
#[cfg(not(feature = "otel"))]
pub async fn traced<C: Future>(command: C) -> C::Output {
    trace::within(trace::from_environment(), command).await
}

/// Runs `command` within the trace named by the environment, or starts a new trace, and exports its
/// span.
#[cfg(feature = "otel")]
pub async fn traced<C: Future>(command: C) -> C::Output {
    use std::time::SystemTime;

    use kvraft_host::observe::export::{self, Span, SpanRole};

    use crate::output;
    use kvraft_types::TraceContext;

    if let Err(error) = export::init("kvctl", None) {
        output::warn(format!("cannot export traces: {error}"));
    }
    let parent = trace::from_environment();
    if !export::is_enabled() {
        return trace::within(parent, command).await;
    }
    let own = match parent {
        Some(parent) => parent.child(rand::random()),
        None => {
            let (trace, span) = (rand::random::<u128>().max(1), rand::random::<u64>().max(1));
            TraceContext { trace, span, sampled: true }
        }
    };
    let from = SystemTime::now();
    let outcome = trace::within(Some(own), command).await;
    let (to, attributes) = (SystemTime::now(), Vec::new());
    export::export_span(Span {
        name: "kvctl",
        side: SpanRole::Client,
        parent,
        own,
        from,
        to,
        attributes,
    });
    // The export may wait for the collector, but the command itself is finished.
    let _ = tokio::task::spawn_blocking(|| export::shutdown(EXPORT_TIMEOUT)).await;
    outcome
}
