//! Export of spans to an OpenTelemetry collector (OTLP).
//!
//! The node's thread must never wait for the collector. So spans go into a bounded queue
//! (OTEL_BSP_MAX_QUEUE_SIZE), which drops those that do not fit, and other threads send them.
//! OpenTelemetry's variables configure the exporter (OTEL_EXPORTER_OTLP_…, gRPC only), the batches
//! (OTEL_BSP_…) and the names (OTEL_SERVICE_NAME, OTEL_RESOURCE_ATTRIBUTES). OTEL_SDK_DISABLED
//! turns the export off. The client decides which requests are sampled.

use std::sync::{OnceLock, mpsc};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{
    BatchSpanProcessor, SpanData, SpanEvents, SpanLinks, SpanProcessor,
};
use tokio::sync::oneshot;

use kvraft_types::{NodeId, TraceContext};

/// Role of a span in a call between programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanRole {
    /// The program calls another one and waits for the response.
    Client,
    /// Another program called this one.
    Server,
    /// Work inside one program.
    Inside,
}

/// Recorded span.
#[derive(Clone, Debug)]
pub struct Span {
    pub name: &'static str,
    pub side: SpanRole,
    /// Parent span. `None` if the trace begins here.
    pub parent: Option<TraceContext>,
    pub own: TraceContext,
    pub from: SystemTime,
    pub to: SystemTime,
    pub attributes: Vec<(&'static str, u64)>,
}

struct Exporter {
    processor: BatchSpanProcessor,
    scope: InstrumentationScope,
    /// Dropping this ends the thread that talks to the collector.
    _alive: oneshot::Sender<()>,
}

/// Exporter of the whole process.
static EXPORTER: OnceLock<Exporter> = OnceLock::new();

/// Starts the export of spans if the environment names a collector. `service` is the default
/// service name.
///
/// # Errors
/// Returns a readable message if the exporter's settings are invalid.
pub fn init(service: &str, node: Option<NodeId>) -> Result<(), String> {
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    let named = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
    let is_off = env::var("OTEL_SDK_DISABLED").is_ok_and(|it| it.eq_ignore_ascii_case("true"));
    if is_off || !named.into_iter().any(is_set) {
        return Ok(());
    }
    let mut resource = Resource::builder();
    let attributes = env::var("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
    if !is_set("OTEL_SERVICE_NAME") && !attributes.contains("service.name=") {
        resource = resource.with_service_name(service.to_owned());
    }
    if let Some(node) = node {
        // Tells the processes of one service apart.
        resource = resource.with_attribute(KeyValue::new("service.instance.id", node.to_string()));
    }
    let (processor, alive) = spawn_exporter(resource.build())?;
    let scope = InstrumentationScope::builder("kvraft").with_version(crate::observe::VERSION);
    // Later calls in the same process change nothing.
    let _ = EXPORTER.set(Exporter { processor, scope: scope.build(), _alive: alive });
    Ok(())
}

/// True if spans are exported.
pub fn is_enabled() -> bool {
    EXPORTER.get().is_some()
}

/// Queues `span` for export if it is sampled. It is dropped if the queue is full.
pub fn export_span(span: Span) {
    let Some(exporter) = EXPORTER.get().filter(|_| span.own.sampled) else { return };
    let attribute = |(name, value): (&'static str, u64)| {
        KeyValue::new(name, i64::try_from(value).unwrap_or(i64::MAX))
    };
    exporter.processor.on_end(SpanData {
        span_context: context(span.own),
        parent_span_id: span.parent.map_or(SpanId::INVALID, |it| SpanId::from(it.span)),
        parent_span_is_remote: span.side == SpanRole::Server,
        span_kind: match span.side {
            SpanRole::Client => SpanKind::Client,
            SpanRole::Server => SpanKind::Server,
            SpanRole::Inside => SpanKind::Internal,
        },
        name: span.name.into(),
        start_time: span.from,
        end_time: span.to.max(span.from),
        attributes: span.attributes.into_iter().map(attribute).collect(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: Status::Unset,
        instrumentation_scope: exporter.scope.clone(),
    });
}

/// Waits for up to `timeout` until the queued spans are sent. Later spans are dropped.
pub fn shutdown(timeout: Duration) {
    if let Some(exporter) = EXPORTER.get()
        && let Err(error) = exporter.processor.shutdown_with_timeout(timeout)
    {
        tracing::warn!(%error, "could not export all traces");
    }
}

fn context(of: TraceContext) -> SpanContext {
    let (trace, span) = (TraceId::from(of.trace), SpanId::from(of.span));
    SpanContext::new(trace, span, TraceFlags::SAMPLED, false, TraceState::NONE)
}

/// Starts the thread that talks to the collector.
fn spawn_exporter(resource: Resource) -> Result<(BatchSpanProcessor, oneshot::Sender<()>), String> {
    let (alive, until) = oneshot::channel::<()>();
    let (begun, ready) = mpsc::sync_channel(1);
    let work = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => return drop(begun.send(Err(error.to_string()))),
        };
        runtime.block_on(async move {
            // Connects when there is something to send, and reconnects when necessary.
            let exporter = SpanExporter::builder().with_tonic().build();
            let processor = exporter.map_err(|error| error.to_string()).map(|exporter| {
                let mut processor = BatchSpanProcessor::builder(exporter).build();
                processor.set_resource(&resource);
                processor
            });
            if begun.send(processor).is_ok() {
                let _ = until.await;
            }
        });
    };
    let thread = thread::Builder::new().name("otel".to_owned()).spawn(work);
    thread.map_err(|error| error.to_string())?;
    let processor = ready.recv().map_err(|error| error.to_string())??;
    Ok((processor, alive))
}
