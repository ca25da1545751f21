pub use kvraft_observe::{
    ExtraRoutes as Guest, ExtraRoutes, HttpAccess, HttpError, HttpLimits, HttpServer,
    LATENCY_BUCKETS, MetricError, MetricsToken, ProbeSource as Observed, ProbeSource,
    ProcessStats as Figures, ProcessStats, ProcessStatsError as FiguresError, ProcessStatsError,
    Registry, RequestScheme, RouteBody as GuestBody, RouteBody, StaticCounters as Table,
    StaticCounters, StaticHistograms, TlsMetrics, VERSION, metrics,
};

/// Commit of this build, or "unknown" if the build did not set KVRAFT_COMMIT.
pub const COMMIT: &str = match option_env!("KVRAFT_COMMIT") {
    Some(commit) => commit,
    None => "unknown",
};

pub mod log {
    pub use kvraft_observe::log::{
        BURST, LineFormatter as Lines, LineFormatter, LogContext as Standing, LogContext, REFILL,
        format_fields as in_words, format_fields, subscriber, to_text as readable, to_text,
    };
}

pub mod trace {
    pub use kvraft_net::trace::{
        current, from_environment as of_environment, from_environment, within,
    };
    pub use kvraft_observe::{from_headers as of_headers, from_headers};

    #[cfg(feature = "otel")]
    pub mod export {
        pub use kvraft_observe::export::{
            Span, SpanRole as Side, SpanRole, export_span as tell, export_span, init as begin,
            init, is_enabled as is_on, is_enabled, shutdown as end, shutdown,
        };
    }
}
