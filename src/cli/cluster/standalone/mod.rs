//! Commands that need a node's files or its process, on a standalone cluster.
//!
//! Those are on the hosts. A command that only reads runs there, through the [`Shell`] that
//! `--ssh` or `--exec` names. A command that changes a process belongs to systemd or Kubernetes, so
//! it is [refused](refusal) with the command that does the job.

mod doctor;
mod files;
mod hosts;
mod journal;
mod logs;
pub mod refusal;
mod service;
mod shell;

use crate::cluster::Cluster;
use crate::failure::{CommandResult, Failure};
use crate::{Command, Global};
use hosts::Hosts;
use shell::Shell;

pub use hosts::names_a_host;

/// Refuses a command that needs a shell on the hosts and has none. It contacts no host.
pub fn check_access(global: &Global, command: &Command) -> Result<(), Failure> {
    match command {
        Command::Doctor(_) | Command::Node(_) => Ok(()),
        _ => shell(global, command).map(drop),
    }
}

/// Runs `command` on the hosts. `unreachable` is the reason why no node has answered, if none has.
pub async fn run(global: &Global, command: Command, unreachable: Option<Failure>) -> CommandResult {
    let hosts = Hosts::of(global);
    match &command {
        Command::Doctor(_) => doctor::run(global, &hosts, unreachable).await,
        Command::Node(node) => Err(refusal::of_node_command(global, &hosts, node).await),
        Command::Cluster(Cluster::Logs(logs)) => {
            logs::run(global, &shell(global, &command)?, &hosts, logs).await
        }
        Command::Log(log) => files::log(global, &shell(global, &command)?, &hosts, log).await,
        Command::Audit(audit) => {
            files::audit(global, &shell(global, &command)?, &hosts, audit).await
        }
        _ => Err(refusal::of_local_command(global, &command)),
    }
}

fn shell(global: &Global, command: &Command) -> Result<Shell, Failure> {
    Shell::of(global)?.map_err(|missing| refusal::without_shell(global, command, missing))
}
