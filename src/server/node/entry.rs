//! Entry points of a node's process: its sandbox, its log and its runtime.

use std::rc::Rc;

use tokio::task::LocalSet;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use crate::file_watch::Rescue;
use crate::run::{Launch, RunEnd};
use crate::run_options::RunOptions;
use crate::{DirectoryLock, LogFile, NodeError, core_choice};
use kvraft_config::{LogFormat, NodeConfig, steady_clock};
use kvraft_host::node_files::sandbox;
use kvraft_host::observe::VERSION;
use kvraft_host::observe::log::{self, LogContext};
use kvraft_storage::file_disk::rescue::resume;
use kvraft_types::NodeId;

/// Time for sending the remaining traces to a collector at the end. It delays the exit of the node.
#[cfg(feature = "otel")]
const EXPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

/// Runs the node that `config` describes until it is asked to stop or fails.
/// [Restricts](sandbox) the calling thread for good.
pub fn run(config: NodeConfig, options: RunOptions) -> Result<(), NodeError> {
    let _lock = DirectoryLock::take(&config.directory)?;
    steady_clock::follow(&config.directory.join("../.."));
    let rescue = Rescue::prepare(&config).map(Rc::new);
    rescue.iter().try_for_each(|rescue| rescue.move_back(&config.directory))?;
    resume(&config.directory.join("log"))?;
    let (context, log_file) = start_log(&config)?;
    tracing::info!(cluster = %config.cluster_name,
        pid = std::process::id(),
        durability = config.durability.as_str(),
        "kvnode {VERSION} is starting"
    );
    // The log must be open by now, and no other thread may have started.
    sandbox::enter(&config, &[]);
    if let Some(error) = config.lease_clock_error_millis {
        tracing::info!("lease reads are enabled; clocks may differ by at most {error} ms");
    }
    #[cfg(feature = "otel")]
    start_export(Some(config.node));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let launch = Launch { context, options, host: None, rescue, log_file: Some(log_file) };
    let result = LocalSet::new().block_on(&runtime, core_choice::run_node(config, launch));
    let result = result.and_then(|end| match end {
        RunEnd::Stopped => Ok(()),
        RunEnd::NeedsRestart(why) => Err(why.into()),
    });
    match &result {
        Ok(()) => tracing::info!("stopped"),
        Err(error) => tracing::error!("stopped: {error}"),
    }
    #[cfg(feature = "otel")]
    stop_export();
    result
}

#[cfg(feature = "otel")]
pub(super) fn start_export(node: Option<NodeId>) {
    if let Err(error) = kvraft_host::observe::export::init("kvnode", node) {
        tracing::error!("cannot export traces: {error}");
    }
}

#[cfg(feature = "otel")]
pub(super) fn stop_export() {
    kvraft_host::observe::export::shutdown(EXPORT_TIMEOUT);
}

/// Directs the program's log and its panics to `node.log`. The returned context holds the
/// node's position for the log lines, and the caller must keep it up to date.
fn start_log(config: &NodeConfig) -> Result<(LogContext, LogFile), NodeError> {
    let path = config.directory.join("node.log");
    let file = LogFile::open(&path, config.log_format)
        .map_err(|source| NodeError::LogFile { path, source })?;
    Ok((install_log(config.log_format, config.node, file.clone()), file))
}

/// Directs the program's log and its panics to `writer`.
pub(super) fn install_log<W>(format: LogFormat, node: NodeId, writer: W) -> LogContext
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let filter = std::env::var("KVRAFT_LOG").ok().and_then(|text| log::filter(&text).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new("info"));
    let context = LogContext::of(node);
    let subscriber = log::subscriber(format, filter, context.clone(), writer, false);
    let _ = tracing::subscriber::set_global_default(subscriber);
    super::panic_report::install();
    context
}
