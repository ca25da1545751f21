//! `kvsupd`: the supervisor of one cluster. The implementation is in [`kvraft_supervisor`].

use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use kvraft_config::{ClusterConfig, ClusterDirectory, ClusterName, Home};
use kvraft_host::observe::{build_info, log};
use kvraft_host::process::{command_guard, kernel, reaper};
use kvraft_supervisor::{Options, SupervisorExit, guard, launch, run};

const EXAMPLES: &str = "\
`kvctl cluster up` starts it for you. To run it manually:
  kvsupd                                the cluster `default`; its nodes outlive it
  kvsupd --name lab --foreground        another cluster; Ctrl-C takes the whole cluster down
  kvsupd --directory /srv/kvraft/lab    a cluster in a custom location

Signals:
  SIGTERM, SIGINT   without --foreground: kvsupd exits, the nodes keep running, and the next
                    supervisor adopts them; with --foreground: kvsupd takes the cluster down

Exit codes: 0 stopped on request, 1 failed, 2 usage error";

/// Keeps the nodes of one kvraft cluster running.
///
/// The cluster must exist (`kvctl cluster up` creates it).
#[derive(Parser)]
#[command(version, long_version = build_info::long_version(), after_help = EXAMPLES)]
struct Arguments {
    /// Name of the cluster; its directory is in $KVRAFT_HOME, $XDG_STATE_HOME/kvraft, or
    /// ~/.local/state/kvraft
    #[arg(long, default_value = ClusterName::DEFAULT)]
    name: ClusterName,
    /// Directory of the cluster, if it is not in the usual place
    #[arg(long, value_name = "DIR", conflicts_with = "name")]
    directory: Option<PathBuf>,
    /// Take the cluster down on SIGINT and SIGTERM
    #[arg(long)]
    foreground: bool,
    /// Take the cluster down and exit when process PID exits
    #[arg(long, value_name = "PID")]
    until_exit_of: Option<u32>,
    /// Once the cluster is down, remove its directory with all its data
    #[arg(long, requires = "until_exit_of")]
    throw_away: bool,
    /// Run as the guard of a node that is paused or slowed on purpose: resume this process…
    #[arg(long, hide = true, value_name = "IDENTITY")]
    guard: Option<String>,
    /// …at this Unix time in milliseconds…
    #[arg(long, hide = true, value_name = "UNIX_MILLIS", requires = "guard")]
    until: Option<u64>,
    /// …and until then let it run for this share of the time, from 0 to 1
    #[arg(long, hide = true, value_name = "SHARE", requires = "guard")]
    share: Option<f64>,
    /// Run as the relay of named clients, which takes its configuration at this socket
    #[arg(long, hide = true, value_name = "SOCKET")]
    relay: Option<PathBuf>,

    /// Run as the guard of a command: end it if its kvctl is killed
    #[arg(long, hide = true, value_name = "PROCESSES")]
    guard_command: Option<String>,
    /// Run this command, and end all its descendants with it
    #[arg(long, hide = true, value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    reap: Vec<OsString>,

    /// Log filter, for example `debug` or `kvraft::supervisor=trace`
    #[arg(long, env = "KVRAFT_LOG", default_value = "info", value_name = "FILTER")]
    log: String,
}

fn main() -> ExitCode {
    kvraft_host::process::inherited::take_over_signals();
    let commit = option_env!("KVRAFT_PROGRAM_COMMIT").or(option_env!("KVRAFT_COMMIT"));
    build_info::init(env!("KVRAFT_PROFILE"), commit.unwrap_or("unknown"));
    kvraft_supervisor::console::chapter::init(kvraft_learn::CHAPTERS);
    if cfg!(target_feature = "crt-static") {
        kvraft_net::resolver::avoid_nss_modules();
    }
    let arguments = Arguments::parse();
    match supervise(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Use Display: each error includes its cause, and `{:?}` would append a backtrace.
            eprintln!("kvsupd: {error}");
            ExitCode::FAILURE
        }
    }
}

fn supervise(arguments: Arguments) -> anyhow::Result<()> {
    kernel::check()?;
    if let Some(process) = &arguments.guard {
        return Ok(guard(process, arguments.until, arguments.share)?);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = tokio::task::LocalSet::new();
    if let Some(guarded) = &arguments.guard_command {
        return Ok(runtime.block_on(command_guard::run(guarded))?);
    }
    if let Some((program, rest)) = arguments.reap.split_first() {
        std::process::exit(runtime.block_on(reaper::run(program, rest))?.into());
    }
    let filter = log::filter(&arguments.log)?;
    // Only the owner may access the cluster's files and sockets, including those that nodes create.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    let directory =
        match arguments.directory.as_deref().or_else(|| arguments.relay.as_ref()?.parent()) {
            Some(path) => ClusterDirectory::at(path)?,
            None => Home::from_environment()?.cluster(&arguments.name),
        };
    // `run` reads the configuration again and reports its errors.
    let config = ClusterConfig::read(&directory.cluster_toml());
    let format = config.map(|config| config.log_format).unwrap_or_default();
    let (context, colours) = (log::LogContext::nowhere(), std::io::stderr().is_terminal());
    let subscriber = log::subscriber(format, filter, context, std::io::stderr, colours);
    tracing::subscriber::set_global_default(subscriber)?;
    if let Some(socket) = &arguments.relay {
        kvraft_config::steady_clock::follow(directory.path());
        return Ok(local.block_on(&runtime, kvraft_supervisor::relay::run(socket))?);
    }
    let options = Options {
        directory: directory.clone(),
        foreground: arguments.foreground,
        until_exit_of: arguments.until_exit_of,
    };
    let ended = local.block_on(&runtime, run(options))?;
    tracing::info!(
        "{}",
        match ended {
            SupervisorExit::Down => "the cluster is down",
            SupervisorExit::NodesRunOn => "the nodes keep running",
        }
    );
    if arguments.throw_away && ended == SupervisorExit::Down {
        launch::purge(&directory)?;
        // A home directory that was created for this cluster alone is empty now and goes too.
        if let Some(home) = directory.path().parent() {
            let _ = std::fs::remove_dir(home);
        }
    }
    Ok(())
}
