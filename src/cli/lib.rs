//! Command line of kvctl.
//!
//! Each command has its own file, in the directory of its group in `kvctl --help`. A command parses
//! its arguments, calls the library and prints the result. It reaches its cluster through a
//! [handle](kvraft_handle), which hides the kind of that cluster. This crate decides only what
//! users and scripts see. That is a contract: the output formats in `output`, the exit codes in
//! `failure` and the fields documented in the help of each command.

mod cluster;
mod command_line;
mod common;
mod failure;
mod keys;
mod learn;
mod monitor;
mod output;
mod security;
mod shell;
mod storage;
mod testing;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;
use std::rc::Rc;

use clap::{Args, Parser, Subcommand};
use tokio::task::LocalSet;

use cluster::Cluster;
use cluster::{config, leader, member, node};
use command_line::Parsed;
use common::login_options::LoginOptions;
use common::operator::TerminalOperator;
use common::remote::{Remote, RemoteArguments};
use common::tls_options::TlsOptions;
use common::{connection, login_options, remote, requirements, trace_context};
use failure::{CommandResult, Failure, explanation};
use keys::{cas, del, elect, get, lease, lock, put, scan, txn, watch};
use kvraft_advice::{Command as ShellCommand, Kvctl};
use kvraft_config::ClusterName;
use kvraft_handle::{ClusterHandle, Selection};
use monitor::{alarm, console, doctor, ops, top};
use output::Format;
use output::wrap::restore_spaces;
use security::{audit, auth, certs};
use shell::{completions, env, version};
use storage::snapshot::Snapshot;
use storage::{compact, defrag, export, import, log, snapshot};
use testing::{bench, chaos, check, replay, sim, verify};

/// Run a replicated key-value store, break it on purpose, and verify what held
#[derive(Debug, Parser)]
#[command(
    name = "kvctl",
    version,
    long_version = kvraft_observe::build_info::long_version(),
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
Examples:
  kvctl up -n 5
  kvctl chaos partition 1,2/3,4,5 --for 10s
  kvctl verify --duration 20s
  kvctl ops up                   Grafana dashboards and Prometheus alerts"
)]
pub struct Arguments {
    #[command(flatten)]
    pub global: GlobalArguments,
    #[command(subcommand)]
    pub command: Command,
}

/// Options accepted by every command.
#[derive(Clone, Debug, Args)]
pub struct GlobalArguments {
    /// Name of the cluster [default: KVRAFT_NAME in the environment, else `default`]
    #[arg(long, global = true, value_name = "NAME", help_heading = "Global options")]
    pub name: Option<ClusterName>,
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "FORM",
        help_heading = "Global options"
    )]
    pub output: Format,
    #[command(flatten)]
    pub remote: RemoteArguments,
    #[command(flatten)]
    pub login: LoginOptions,
    #[command(flatten)]
    pub tls: TlsOptions,
}

/// Global options after defaults from the environment are applied.
#[derive(Clone, Debug)]
pub struct Global {
    pub name: ClusterName,
    pub remote: Remote,
    pub output: Format,
    pub login: LoginOptions,
    pub tls: TlsOptions,
}

impl GlobalArguments {
    /// Fills in defaults from the environment. `name` is the value of `KVRAFT_NAME`, and
    /// `endpoints` that of `KVRAFT_ENDPOINTS`.
    fn resolve(self, name: Option<OsString>, endpoints: Option<String>) -> Result<Global, Failure> {
        let remote = Remote::new(self.remote, endpoints.as_deref().filter(|_| self.name.is_none()));
        let mut remote =
            remote.map_err(|why| Failure::usage(format!("KVRAFT_ENDPOINTS: {why}")))?;
        // In the environment, another cluster may be the default.
        remote.is_named = self.name.is_some() && (name.is_some() || endpoints.is_some());
        let name = match (self.name, name) {
            (Some(name), _) => name,
            (None, Some(name)) if !name.is_empty() => name
                .to_string_lossy()
                .parse()
                .map_err(|error| Failure::usage(format!("KVRAFT_NAME: {error}")))?,
            (None, _) => ClusterName::default(),
        };
        Ok(Global { name, remote, output: self.output, login: self.login, tls: self.tls })
    }
}

impl Global {
    /// Returns the options that select the cluster, each after a space. Released programs can reach
    /// this method. Commands use `kvctl`, which also has the options for access.
    pub fn flag(&self) -> String {
        remote::with_leading_space(&self.select(ShellCommand::new("")))
    }

    /// Returns the beginning of each command that is suggested for the selected cluster.
    pub(crate) fn kvctl(&self) -> Kvctl {
        let mut access = self.tls.as_options();
        access.extend(self.login.name_without_password().map(|name| ("--user", name)));
        Kvctl::new(self.select(ShellCommand::kvctl("")), access)
    }

    /// Returns a command for the selected cluster, to suggest it.
    pub(crate) fn command(&self, words: &'static str) -> ShellCommand {
        self.kvctl().command(words)
    }

    fn select(&self, command: ShellCommand) -> ShellCommand {
        let is_implied = self.name == ClusterName::default() && !self.remote.is_named;
        if is_implied || self.remote.replaces_local_cluster() {
            self.remote.add_options(command)
        } else {
            command.option("--name", &self.name)
        }
    }

    /// Returns the handle on the selected cluster. The first call resolves it.
    pub(crate) fn cluster(&self) -> &ClusterHandle {
        self.remote.handle.get_or_init(|| {
            let selection = Selection {
                name: self.name.clone(),
                endpoints: self.remote.endpoints.clone(),
                replaces_local_cluster: self.remote.replaces_local_cluster(),
                is_named_client: connection::is_named_client(),
                kvctl: self.kvctl(),
            };
            Rc::new(ClusterHandle::new(selection, Rc::new(TerminalOperator::new(self))))
        })
    }
}

/// Commands of kvctl.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start, monitor and stop a cluster
    #[command(subcommand)]
    Cluster(cluster::Cluster),
    /// Start, stop, kill and pause nodes
    #[command(subcommand)]
    Node(node::Node),
    /// Inject faults such as partitions, delay and packet loss; list and end them
    #[command(subcommand)]
    Chaos(chaos::Chaos),
    /// Add and remove nodes while the cluster runs
    #[command(subcommand)]
    Member(member::Member),
    /// Transfer leadership
    #[command(subcommand)]
    Leader(leader::Leader),
    /// Take, save, inspect and restore snapshots of the whole state
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// Issue, list, rotate and revoke the certificates for TLS
    Certs(certs::CertsCommand),
    /// Enable and disable authentication, and get a token
    #[command(subcommand)]
    Auth(auth::Auth),
    /// Add and delete users, and grant them roles
    #[command(subcommand)]
    User(auth::User),
    /// Add and delete roles, and grant them keys
    #[command(subcommand)]
    Role(auth::Role),
    Audit(audit::Audit),
    Config(config::Config),
    Put(put::Put),
    Get(get::Get),
    Del(del::Del),
    Scan(scan::Scan),
    Cas(cas::Cas),
    Txn(txn::Txn),
    Compact(compact::Compact),
    Watch(watch::Watch),
    /// Grant, renew and revoke leases, which delete their keys when they expire
    #[command(subcommand)]
    Lease(lease::Lease),
    Lock(lock::Lock),
    Elect(elect::Elect),
    Import(import::Import),
    Export(export::Export),
    Du(storage::du::Du),
    Bench(bench::Bench),
    /// Inspect and verify the log of a node, running or not
    #[command(subcommand)]
    Log(log::Log),
    Sim(sim::Sim),
    Replay(replay::Replay),
    Check(check::Check),
    Verify(verify::Verify),
    /// Run Prometheus and Grafana beside the cluster, with alerts and dashboards
    #[command(subcommand)]
    Ops(ops::Ops),
    Console(console::Console),
    Top(top::Top),
    Doctor(doctor::Doctor),
    Defrag(defrag::Defrag),
    /// List and clear the alarms that block writes
    #[command(subcommand)]
    Alarm(alarm::Alarm),
    Env(env::Env),
    Completions(completions::Completions),
    Learn(learn::Learn),
    Version(version::Version),
}

/// Arguments of the commands, for the released copy of [`Command`].
pub mod arguments {
    pub use crate::cluster::Cluster;
    pub use crate::cluster::leader::Leader;
    pub use crate::cluster::member::Member;
    pub use crate::cluster::node::Node;
    pub use crate::keys::cas::Cas;
    pub use crate::keys::del::Del;
    pub use crate::keys::elect::Elect;
    pub use crate::keys::get::Get;
    pub use crate::keys::lease::Lease;
    pub use crate::keys::lock::Lock;
    pub use crate::keys::put::Put;
    pub use crate::keys::scan::Scan;
    pub use crate::keys::txn::Txn;
    pub use crate::keys::watch::Watch;
    pub use crate::monitor::alarm::Alarm;
    pub use crate::monitor::console::Console;
    pub use crate::monitor::doctor::Doctor;
    pub use crate::monitor::ops::Ops;
    pub use crate::monitor::top::Top;
    pub use crate::security::audit::Audit;
    pub use crate::security::auth::Auth;
    pub use crate::security::auth::Role;
    pub use crate::security::auth::User;
    pub use crate::security::certs::CertsCommand;
    pub use crate::shell::completions::Completions;
    pub use crate::shell::env::Env;
    pub use crate::storage::compact::Compact;
    pub use crate::storage::defrag::Defrag;
    pub use crate::storage::export::Export;
    pub use crate::storage::import::Import;
    pub use crate::storage::log::Log;
    pub use crate::storage::snapshot::Snapshot;
    pub use crate::testing::bench::Bench;
    pub use crate::testing::chaos::Chaos;
    pub use crate::testing::check::Check;
    pub use crate::testing::replay::Replay;
    pub use crate::testing::sim::Sim;
    pub use crate::testing::verify::Verify;
}

/// Entry point of kvctl: parses the command line, runs the command and returns its exit code.
pub fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let outcome = match command_line::parse(&words) {
        Parsed::Run(arguments) => {
            run(*arguments).map_err(|failure| command_line::add_other_meaning(&words, failure))
        }
        Parsed::Topic(page) => output::page(&restore_spaces(&page)).map(|()| 0),
        Parsed::Manual(help) => help.run(),
        Parsed::Message(message) => print_message(&message),
        Parsed::Mistake { error, meant } => Err(command_line::mistake(&error, &meant)),
    };
    match outcome {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            failure.print();
            ExitCode::from(if failure.quiet { 0 } else { failure.exit as u8 })
        }
    }
}

/// Prints help, a version or an error of clap.
fn print_message(message: &clap::Error) -> CommandResult {
    let text = restore_spaces(&message.render().ansi().to_string());
    if message.use_stderr() {
        anstream::eprint!("{text}");
        return Ok(failure::Exit::Usage as u8);
    }
    output::page(text.strip_suffix('\n').unwrap_or(&text)).map(|()| 0)
}

/// Returns the definition of all commands and options.
pub fn command_line() -> clap::Command {
    command_line::with_help()
}

/// Returns the error of a command line, without running it. Tests check suggestions with this.
pub fn parse_error(words: &[OsString]) -> Option<clap::Error> {
    match command_line::parse(words) {
        Parsed::Run(_) | Parsed::Topic(_) | Parsed::Manual(_) => None,
        Parsed::Message(error) | Parsed::Mistake { error, .. } => Some(error),
    }
}

fn run(Arguments { global, command }: Arguments) -> CommandResult {
    let global =
        global.resolve(std::env::var_os("KVRAFT_NAME"), std::env::var("KVRAFT_ENDPOINTS").ok())?;
    let runtime = runtime()?;
    let local = LocalSet::new();
    let outcome = local.block_on(&runtime, trace_context::traced(remote::run(&global, command)));
    drop(local);
    // Do not wait for blocking tasks: an unfinished read of standard input would hang the process.
    runtime.shutdown_background();
    outcome.map_err(|failure| login_options::add_hints(&global, failure))
}

fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start: {error}")))
}

/// True if the command sends its requests to the nodes, and may never ask the supervisor.
fn is_client(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_)
            | Command::Get(_)
            | Command::Del(_)
            | Command::Scan(_)
            | Command::Cas(_)
            | Command::Txn(_)
            | Command::Watch(_)
            | Command::Lease(_)
            | Command::Lock(_)
            | Command::Elect(_)
            | Command::Bench(_)
            | Command::Import(_)
            | Command::Export(_)
            | Command::Du(storage::du::Du { file: None, .. })
            | Command::Compact(_)
            | Command::Defrag(_)
            | Command::Alarm(_)
            | Command::Auth(_)
            | Command::User(_)
            | Command::Role(_)
    )
}

/// True if the command starts a cluster for itself, so the selected one explains none of its
/// failures.
fn has_own_cluster(command: &Command) -> bool {
    match command {
        Command::Cluster(Cluster::Run(_) | Cluster::Fork(_)) => true,
        Command::Chaos(chaos::Chaos::Test(_)) => true,
        Command::Chaos(chaos::Chaos::Run(run)) => run.up,
        Command::Verify(verify) => verify.cluster.up,
        _ => false,
    }
}

/// Runs a command, and explains its failure by the state of its cluster.
async fn dispatch(global: &Global, command: Command) -> CommandResult {
    let has_own_cluster = has_own_cluster(&command);
    match execute(global, command).await {
        Err(failure) if !has_own_cluster => Err(explanation::add(global, failure).await),
        outcome => outcome,
    }
}

async fn execute(global: &Global, command: Command) -> CommandResult {
    requirements::check_engine(global, &command)?;
    if is_client(&command) {
        global.cluster().replace_dead_supervisor().await;
    }
    match command {
        Command::Cluster(command) => match command {
            Cluster::Up(command) => cluster::up::run(global, command).await,
            Cluster::Run(command) => cluster::run::run(global, command).await,
            Cluster::Down(command) => cluster::down::run(global, command).await,
            Cluster::Status(command) => cluster::status::run(global, command).await,
            Cluster::Wait(command) => cluster::wait::run(global, command).await,
            Cluster::List(command) => cluster::list::run(global, command).await,
            Cluster::Restart(command) => cluster::restart::run(global, command).await,
            Cluster::Upgrade(command) => cluster::upgrade::run(global, command).await,
            Cluster::Tls(command) => cluster::tls::run(global, command).await,
            Cluster::Logs(command) => cluster::logs::run(global, command).await,
            Cluster::Events(command) => cluster::events::run(global, command).await,
            Cluster::Fork(command) => cluster::fork::run(global, command).await,
            Cluster::Recover(command) => cluster::recover::run(global, &command).await,
        },
        Command::Node(command) => node::run(global, command).await,
        Command::Chaos(command) => chaos::run(global, command).await,
        Command::Member(command) => member::run(global, command).await,
        Command::Leader(command) => leader::run(global, command).await,
        Command::Snapshot(command) => match command {
            Snapshot::Now(command) => snapshot::now::run(global, command).await,
            Snapshot::Save(command) => snapshot::save::run(global, command).await,
            Snapshot::Inspect(command) => snapshot::inspect::run(global, &command).await,
            Snapshot::Restore(command) => snapshot::restore::run(global, command).await,
            Snapshot::Convert(command) => snapshot::convert::run(global, command).await,
        },
        Command::Certs(command) => certs::run(global, command).await,
        Command::Auth(command) => auth::run(global, command).await,
        Command::User(command) => auth::user::run(global, command).await,
        Command::Role(command) => auth::role::run(global, command).await,
        Command::Audit(command) => audit::run(global, &command),
        Command::Config(command) => config::run(global, command).await,
        Command::Put(command) => put::run(global, command).await,
        Command::Get(command) => get::run(global, command).await,
        Command::Del(command) => del::run(global, command).await,
        Command::Scan(command) => scan::run(global, command).await,
        Command::Cas(command) => cas::run(global, command).await,
        Command::Txn(command) => txn::run(global, command).await,
        Command::Compact(command) => compact::run(global, command).await,
        Command::Watch(command) => watch::run(global, command).await,
        Command::Lease(command) => lease::run(global, command).await,
        Command::Lock(command) => lock::run(global, command).await,
        Command::Elect(command) => elect::run(global, command).await,
        Command::Import(command) => import::run(global, command).await,
        Command::Export(command) => export::run(global, command).await,
        Command::Du(command) => storage::du::run(global, command).await,
        Command::Bench(command) => bench::run(global, command).await,
        Command::Log(command) => log::run(global, command),
        Command::Sim(command) => sim::run(global, command).await,
        Command::Replay(command) => replay::run(global, command).await,
        Command::Check(command) => check::run(global, command).await,
        Command::Verify(command) => verify::run(global, command).await,
        Command::Ops(command) => ops::run(global, command).await,
        Command::Console(command) => console::run(global, command).await,
        Command::Top(command) => top::run(global, command).await,
        Command::Doctor(command) => doctor::run(global, &command).await,
        Command::Defrag(command) => defrag::run(global, command).await,
        Command::Alarm(command) => alarm::run(global, command).await,
        Command::Env(command) => env::run(global, command).await,
        Command::Completions(command) => completions::run(&command),
        Command::Learn(command) => learn::run(global, command).await,
        Command::Version(_) => version::run(global),
    }
}
