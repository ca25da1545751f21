//! `kvctl cluster tls`: turns TLS on or off while the cluster serves.

use std::fs;
use std::time::Duration;

use serde::Serialize;

use super::restart::restart_all;
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::common::units::parse_positive_duration;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use crate::security::certs;
use kvraft_config::{ClusterConfig, ClusterDirectory, TlsMode, replace_file};
use kvraft_host::ca::{self as certificates, SUPERVISOR};
use kvraft_net::tls::{Credentials, TlsFiles, cluster_mode};
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::launch::{self, LaunchError, StartOptions};
use kvraft_supervisor::rolling_restart::RestartOptions;
use kvraft_text::advice::Command;

/// File in `tls/` that exists while some nodes may still run in the previous mode.
const UNFINISHED: &str = ".switch-unfinished";

/// Turn TLS on or off, node by node, while the cluster continues to serve requests
///
/// The modes are off, allow (nodes also accept TLS), prefer (they also connect with TLS) and
/// require (they refuse plain text). A running cluster passes through each mode in between, with
/// one rolling restart for each. To give clients time to change, stop at prefer. Missing
/// certificates are issued first. If the command is interrupted, run it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl cluster tls require
  kvctl cluster tls prefer             clients may still connect without TLS
  kvctl cluster tls off")]
pub struct Tls {
    /// Mode to switch to
    #[arg(value_name = "off|allow|prefer|require")]
    pub mode: TlsMode,
    /// Time limit for each node to become ready again
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// Proceed even if a protected cluster loses its quorum
    #[arg(long)]
    yes: bool,
}

/// JSON output of the command.
#[derive(Serialize)]
struct ClusterTlsOutput {
    from: TlsMode,
    mode: TlsMode,
}

pub fn job(command: Tls) -> Job {
    Job::new(Needs::LocalCluster, command, run).with_feature(Feature::Tls, "cluster tls").instead(
        |_, _, hosts| {
            let names = Vec::from_iter(hosts.all().iter().map(|host| host.address.host()));
            let create = Command::kvctl("certs hosts").arg(names.join(",")).words("--dir pki");
            vec![format!("a host uses TLS unless it runs with --insecure; for its files: {create}")]
        },
    )
}

async fn run(global: &Global, Tls { mode, timeout, yes }: Tls) -> CommandResult {
    let (directory, config) = certs::cluster(global)?;
    if mode != TlsMode::Off {
        check_certificates(global, &directory, &config)?;
    }
    let from = match launch::connect_or_adopt(&directory, &StartOptions::default()).await {
        Ok(_) => switch(global, &directory, mode, RestartOptions { timeout, yes }).await?,
        Err(LaunchError::NotRunning { .. }) => config.tls.mode,
        Err(error) => return Err(error.into()),
    };
    mode.write_to(&directory.cluster_toml())?;
    let now = if from == mode { "" } else { "now " };
    let text = format!("the TLS mode is {now}{mode}");
    global.report(&ClusterTlsOutput { from, mode }, mode, text)?;
    if global.output == Format::Table && from.scheme() != mode.scheme() {
        output::note(format!("new settings for etcd clients: {}", global.command("env")));
    }
    Ok(0)
}

/// Makes sure that no node will fail for lack of a valid certificate.
fn check_certificates(
    global: &Global,
    directory: &ClusterDirectory,
    config: &ClusterConfig,
) -> Result<(), Failure> {
    certs::provide(global, directory, config)?;
    let nodes = match directory.nodes().exists() {
        true => global.cluster().configurations()?,
        false => Vec::new(),
    };
    let names = nodes.iter().map(|it| certificates::node_name(it.node));
    for name in names.chain([SUPERVISOR.to_owned()]) {
        let credentials = Credentials::load(TlsFiles::in_directory(&directory.tls().join(&name)))?;
        credentials.verify().map_err(|why| {
            let failure = Failure::failed(format!("the certificate of {name} {why}"));
            failure.suggest("replace it", global.command("certs rotate").arg(name))
        })?;
    }
    Ok(())
}

/// Moves the running nodes to `target`, and returns the mode that they had.
async fn switch(
    global: &Global,
    directory: &ClusterDirectory,
    target: TlsMode,
    options: RestartOptions,
) -> Result<TlsMode, Failure> {
    let (from, marker) = (cluster_mode(directory), directory.tls().join(UNFINISHED));
    let failed = |error| Failure::failed(format!("cannot change {}: {error}", marker.display()));
    let mut mode = from;
    // A node two modes behind would be cut off, so an interrupted step is repeated first.
    let mut repeats = marker.exists();
    while repeats || mode != target {
        if !std::mem::take(&mut repeats) {
            mode = mode.towards(target);
        }
        replace_file(&marker, b"").map_err(failed)?;
        mode.write_to(&directory.cluster_toml())?;
        restart_all(global, options, &|_| Ok(())).await.map_err(|failure| {
            failure.suggest("finish the switch", global.command("cluster tls").arg(target))
        })?;
        if cluster_mode(directory) != mode {
            let kvctl = global.kvctl();
            return Err(Failure::failed(format!("no node was restarted in the mode {mode}"))
                .suggest("check that nodes run", kvctl.command("cluster status"))
                .suggest("check the supervisor's log", kvctl.command("cluster logs")));
        }
        fs::remove_file(&marker).map_err(failed)?;
        if global.output == Format::Table {
            output::note(format!("all nodes run in the mode {mode}"));
        }
    }
    Ok(from)
}
