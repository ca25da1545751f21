//! The command line with its released commands. Newer ones are unknown to these types.

use clap::{Parser, Subcommand};

pub use kvraft_cli::{Global, GlobalArguments};
use kvraft_kvctl::arguments;
pub use kvraft_kvctl::main;

/// Run a replicated key-value store, use it, and inject faults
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
  kvctl cluster up -n 5                start five nodes
  kvctl put greeting hello
  kvctl node kill leader               and see what happens:
  kvctl get greeting
  kvctl cluster status
  kvctl cluster down                   stop the cluster and keep its data
  kvctl --endpoints h1,h2,h3 top       a cluster on other machines
  kvctl --endpoints etcd1 verify       a real etcd; see docs/real-etcd.md
  kvctl learn                          step through Raft in the browser

Exit codes: 0 done, 1 failed, 2 usage error, 3 no quorum or timed out, 4 an expectation was
violated, 5 a check could not decide, 130 interrupted. A command that wraps another returns that
command's exit code."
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
    Cluster(arguments::Cluster),
    /// Start, stop, kill and pause nodes
    #[command(subcommand)]
    Node(arguments::Node),
    /// Inject faults such as partitions, delay and packet loss; list and end them
    #[command(subcommand)]
    Chaos(arguments::Chaos),
    /// Add and remove nodes while the cluster runs
    #[command(subcommand)]
    Member(arguments::Member),
    /// Transfer leadership
    #[command(subcommand)]
    Leader(arguments::Leader),
    /// Take, save, inspect and restore snapshots of the whole state
    #[command(subcommand)]
    Snapshot(arguments::Snapshot),
    /// Issue, list, rotate and revoke the certificates for TLS
    Certs(arguments::CertsCommand),
    /// Enable and disable authentication, and get a token
    #[command(subcommand)]
    Auth(arguments::Auth),
    /// Add and delete users, and grant them roles
    #[command(subcommand)]
    User(arguments::User),
    /// Add and delete roles, and grant them keys
    #[command(subcommand)]
    Role(arguments::Role),
    Audit(arguments::Audit),
    Put(arguments::Put),
    Get(arguments::Get),
    Del(arguments::Del),
    Scan(arguments::Scan),
    Cas(arguments::Cas),
    Txn(arguments::Txn),
    Compact(arguments::Compact),
    Watch(arguments::Watch),
    /// Grant, renew and revoke leases, which delete their keys when they expire
    #[command(subcommand)]
    Lease(arguments::Lease),
    Lock(arguments::Lock),
    Elect(arguments::Elect),
    Import(arguments::Import),
    Export(arguments::Export),
    Bench(arguments::Bench),
    /// Inspect and verify the log of a node, running or not
    #[command(subcommand)]
    Log(arguments::Log),
    Sim(arguments::Sim),
    Replay(arguments::Replay),
    Check(arguments::Check),
    Verify(arguments::Verify),
    /// Run Prometheus and Grafana beside the cluster, with alerts and dashboards
    #[command(subcommand)]
    Ops(arguments::Ops),
    Console(arguments::Console),
    Top(arguments::Top),
    Doctor(arguments::Doctor),
    Defrag(arguments::Defrag),
    /// List and clear the alarms that block writes
    #[command(subcommand)]
    Alarm(arguments::Alarm),
    Env(arguments::Env),
    Completions(arguments::Completions),
}
