//! A node on a host of its own, without a supervisor: `kvnode run --peers h1,h2,h3`.
//!
//! [`kvraft_replica::hosts`] makes the decisions. This module adds files, sockets and time.

mod admission;
mod cluster_file;
mod control_relay;
mod error;
mod host;
mod lobby;
mod member;
mod options;
mod systemd;

use std::rc::Rc;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::LocalSet;

use super::entry::install_log;
use super::run::{Launch, RunEnd};
use super::run_options::RunOptions;
use super::shutdown::stop_signal;
use super::{NodeError, core_choice};
use host::Host;
use kvraft_config::{in_use, steady_clock};
use kvraft_host::node_files::sandbox;
use kvraft_host::observe::VERSION;
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_replica::hosts::review::Verdict;
use kvraft_storage::file_disk::rescue;
use kvraft_types::NodeId;
use lobby::Lobby;
use member::Member;

pub use control_relay::relay_control_socket;
pub use error::HostError;
pub use options::{HostOptions, Security};

/// Runs the node until it is asked to stop or fails. Restricts the calling thread for good.
pub fn run(options: HostOptions, run_options: RunOptions) -> Result<(), HostError> {
    let host = Rc::new(Host::prepare(options, run_options.max_version)?);
    let context = install_log(host.config.log_format, NodeId(0), std::io::stderr);
    tracing::info!(host = %host.own,
        data = %host.data.path().display(),
        "kvnode {VERSION} is starting"
    );
    sandbox::enter(&host.config, &host.readable_paths());
    #[cfg(feature = "otel")]
    crate::entry::start_export(None);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let stopping = runtime.block_on(async { watch_signals() })?;
    let result = loop {
        let launch = Launch {
            context: context.clone(),
            options: run_options,
            host: None,
            rescue: None,
            log_file: None,
        };
        // Dropping the set ends all tasks of this run, which releases the log and the ports.
        match LocalSet::new().block_on(&runtime, run_once(&host, launch, stopping.clone())) {
            Ok(true) if !*stopping.borrow() => context.set_node(NodeId(0)),
            other => break other.map(drop),
        }
    };
    // The caller prints an error, and standard error is the log.
    if result.is_ok() {
        tracing::info!("stopped");
    }
    #[cfg(feature = "otel")]
    crate::entry::stop_export();
    result
}

/// Returns a value that becomes true at the first SIGTERM or SIGINT.
fn watch_signals() -> std::io::Result<watch::Receiver<bool>> {
    let first = stop_signal()?;
    // Renewal hooks send SIGHUP. The node needs none to read its files, and the handler stays.
    drop(signal(SignalKind::hangup())?);
    let (stop, stopping) = watch::channel(false);
    tokio::spawn(async move {
        first.await;
        stop.send_replace(true);
    });
    Ok(stopping)
}

/// Runs the node under one id. Returns true if it is to start again.
async fn run_once(
    host: &Rc<Host>,
    launch: Launch,
    mut stopping: watch::Receiver<bool>,
) -> Result<bool, HostError> {
    let enrolled = async {
        let mut lobby = Lobby::new(host.clone());
        let lock = lobby.take_directory().await?;
        rescue::resume(&host.data.log()).map_err(NodeError::from)?;
        let (membership, is_new) = match (host.resume()?, host.removal.take()) {
            (Some(membership), Some(removal)) => {
                lobby.stay_out(&membership, removal).await?;
                (None, false)
            }
            (Some(membership), None) => {
                (lobby.clear(&membership).await?.then_some(membership), false)
            }
            (None, _) => (lobby.enrol().await?, true),
        };
        lobby.close().await;
        Ok::<_, HostError>((lock, membership, is_new))
    };
    let (_lock, membership, is_new) = tokio::select! {
        enrolled = enrolled => enrolled?,
        _ = stopping.wait_for(|it| *it) => return Ok(false),
    };
    let Some(membership) = membership else { return Ok(true) };
    if !is_new && let Err(copy) = in_use::check(host.data.path()) {
        return Err(HostError::Refused(format!(
            "{copy}. Move its `log` away, and this host joins the others as a new member. If no \
             other host has the data, run `kvctl cluster recover --data {}`",
            host.data.path().display()
        )));
    }
    let config = host.config_of(membership.identity());
    launch.context.set_node(config.node);
    let record = host.data.generation()?;
    let member = Rc::new(Member::new(host.clone(), membership.describe(&record), is_new, stopping));
    let launch = Launch { host: Some(member.hosting()), ..launch };
    steady_clock::publish(host.data.path());
    in_use::set(host.data.path());
    let end = core_choice::run_node(config, launch).await?;
    in_use::clear(host.data.path());
    if let RunEnd::NeedsRestart(why) = end {
        tracing::error!("starting again: {why}");
        return Ok(true);
    }
    match member.take_verdict() {
        Some(Verdict::Rejoin { cluster, why }) => host.leave_for(cluster, &why)?,
        Some(Verdict::Conflict { rivals, .. }) => {
            host.data.set_generation(&GenerationRecord { rivals, ..record })?;
        }
        Some(Verdict::Removed { .. }) => host.removal.set(Some(member.removal())),
        _ => return Ok(host.data.is_in_maintenance()),
    }
    Ok(true)
}
