//! `kvnode`: one node of a cluster. Usually the supervisor starts it.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use kvraft::config::{ConfigError, Members, NodeConfig};
use kvraft::node::{self, EXIT_CONFIGURATION, NodeError};

/// Memory allocator. Each turn of a busy node's event loop allocates and frees thousands of small
/// blocks. jemalloc does this with about a tenth less CPU time than the system allocator, and holds
/// less memory.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const EXAMPLES: &str = "\
Examples:
  kvnode init --config nodes/1/node.toml --initial members.toml
      Run once per node: creates its log, which starts with the list of members.
  kvnode init --config nodes/6/node.toml --join
      The same for a node that joins a running cluster: its log is empty, and it waits for a
      leader to send it the missing data.
  kvnode run --config nodes/1/node.toml
      Runs the node until SIGTERM or SIGINT. It logs to node.log in its directory; KVRAFT_LOG
      sets the log filter (such as `debug`). The node restricts itself to its own files and
      ports, unless KVRAFT_SANDBOX is `off`.

Exit codes:
  0   stopped on request
  1   failed; the reason is the last line of node.log
  2   usage error
  78  the configuration, a certificate file or the log cannot be used; a restart will not help";

/// One node of a kvraft cluster. Usually kvsupd starts it.
#[derive(Parser)]
#[command(version, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create the log of a new node; fail if one exists.
    Init {
        /// Configuration of the node: node.toml.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Initial members of a new cluster: members.toml.
        #[arg(long, value_name = "FILE", required_unless_present = "join")]
        initial: Option<PathBuf>,
        /// Create an empty log, for a node that joins a running cluster.
        #[arg(long, conflicts_with = "initial")]
        join: bool,
    },
    /// Run the node until SIGTERM or SIGINT.
    Run {
        /// Configuration of the node: node.toml.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
}

fn main() -> ExitCode {
    let Err(failure) = execute(Arguments::parse().command) else { return ExitCode::SUCCESS };
    eprintln!("error: {failure}");
    match failure {
        Failure::Config(_) => ExitCode::from(EXIT_CONFIGURATION),
        Failure::Node(error) => ExitCode::from(error.exit_code()),
    }
}

fn execute(command: Command) -> Result<(), Failure> {
    match command {
        Command::Init { config, initial: Some(initial), .. } => {
            let (config, members) = (NodeConfig::read(&config)?, Members::read(&initial)?);
            Ok(node::init(&config, &members, &initial)?)
        }
        Command::Init { config, initial: None, .. } => Ok(node::join(&NodeConfig::read(&config)?)?),
        Command::Run { config } => {
            let config = NodeConfig::read(&config)?;
            export_former_paths(&config);
            Ok(node::run_in_sandbox(config)?)
        }
    }
}

/// Passes on the former paths of the cluster's directory if it was moved: the log names the other
/// members' sockets by the paths they had when they were added. The supervisor keeps the list.
fn export_former_paths(config: &NodeConfig) {
    // `<directory>/nodes/<id>`
    let Some(cluster) = config.directory.ancestors().nth(2) else { return };
    let Ok(former) = std::fs::read_to_string(cluster.join("former-places")) else { return };
    let paths = format!("{}\n{former}", cluster.display());
    // SAFETY: no other thread that could read the environment is running yet.
    unsafe { std::env::set_var("KVRAFT_PLACES", paths) };
}
