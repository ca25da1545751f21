//! The command line of kvctl, and the commands of the lab and the lessons.
//!
//! [`kvraft_cli`] has the commands that run and use a store, and what all commands share.

mod chaos;
mod check;
mod cluster;
mod command_line;
mod completions;
mod experiment;
mod learn;
pub mod lessons_site;
pub mod manual;
pub mod recording;
mod replay;
mod sim;
mod top;
mod upgrade;
mod verify;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tokio::task::LocalSet;

use command_line::Parsed;
use kvraft_cli::cluster::standalone::HostCommand;
use kvraft_cli::cluster::{config, leader, member, node};
use kvraft_cli::common::job::Job;
use kvraft_cli::common::{login_options, trace_context};
use kvraft_cli::failure::{self, CommandResult, Failure};
use kvraft_cli::keys::{cas, del, elect, get, lease, lock, put, scan, txn, watch};
use kvraft_cli::monitor::{alarm, console, doctor, ops};
use kvraft_cli::output::{self, wrap::restore_spaces};
use kvraft_cli::security::{audit, auth, certs};
use kvraft_cli::shell::{env, version};
use kvraft_cli::storage::{compact, defrag, du, export, import, log, snapshot};
use kvraft_cli::{Global, GlobalArguments, bench};

/// Run a replicated store, break it on purpose, and check which guarantees survived
#[derive(Debug, Parser)]
#[command(
    name = "kvctl",
    version,
    long_version = kvraft_host::observe::build_info::long_version(),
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
    Du(du::Du),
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
            output::failure(&failure);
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
    let outcome =
        local.block_on(&runtime, trace_context::traced(job(&global, command).run(&global)));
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

fn job(global: &Global, command: Command) -> Job {
    match command {
        Command::Cluster(command) => cluster::job(command),
        Command::Node(command) => {
            node::job(command.clone()).or_on_hosts(HostCommand::Node(command))
        }
        Command::Chaos(command) => chaos::job(command),
        Command::Member(command) => member::job(command),
        Command::Leader(command) => leader::job(command),
        Command::Snapshot(command) => snapshot::job(command),
        Command::Certs(command) => certs::job(command),
        Command::Auth(command) => auth::job(command),
        Command::User(command) => auth::user::job(command),
        Command::Role(command) => auth::role::job(command),
        Command::Audit(command) => {
            audit::job(command.clone()).or_on_hosts(HostCommand::Audit(command))
        }
        Command::Config(command) => config::job(command),
        Command::Put(command) => put::job(command),
        Command::Get(command) => get::job(command),
        Command::Del(command) => del::job(command),
        Command::Scan(command) => scan::job(command),
        Command::Cas(command) => cas::job(command),
        Command::Txn(command) => txn::job(command),
        Command::Compact(command) => compact::job(command),
        Command::Watch(command) => watch::job(command),
        Command::Lease(command) => lease::job(command),
        Command::Lock(command) => lock::job(command),
        Command::Elect(command) => elect::job(command),
        Command::Import(command) => import::job(command),
        Command::Export(command) => export::job(command),
        Command::Du(command) => du::job(command),
        Command::Bench(command) => bench::job(command),
        Command::Log(command) => {
            log::job(global, command.clone()).or_on_hosts(HostCommand::Log(command))
        }
        Command::Sim(command) => sim::job(command),
        Command::Replay(command) => replay::job(command),
        Command::Check(command) => check::job(command),
        Command::Verify(command) => verify::job(command),
        Command::Ops(command) => ops::job(command),
        Command::Console(command) => console::job(command),
        Command::Top(command) => top::job(command),
        Command::Doctor(command) => doctor::job(global, command).or_on_hosts(HostCommand::Doctor),
        Command::Defrag(command) => defrag::job(command),
        Command::Alarm(command) => alarm::job(command),
        Command::Env(command) => env::job(command),
        Command::Completions(command) => completions::job(command),
        Command::Learn(command) => learn::job(command),
        Command::Version(command) => version::job(command),
    }
}
