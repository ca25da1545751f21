//! Commands that need a node's files or its process, on a standalone cluster.
//!
//! Those are on the hosts. A command that only reads runs there, through the shell that
//! `--ssh` or `--exec` names. A command that changes a process belongs to systemd or Kubernetes, so
//! it is [refused](refusal) with the command that does the job.

mod doctor;
mod files;
pub mod hosts;
mod journal;
mod logs;
pub mod refusal;
pub mod service;
mod shell;

use crate::Global;
use crate::cluster::logs::Logs;
use crate::cluster::node::Node;
use crate::common::job::{OnHosts, Running};
use crate::failure::Failure;
use crate::security::audit::Audit;
use crate::storage::log::Log;
use hosts::Hosts;
use shell::Shell;

pub enum HostCommand {
    Doctor,
    Node(Node),
    Logs(Logs),
    Log(Log),
    Audit(Audit),
}

impl OnHosts for HostCommand {
    fn check_access(&self, global: &Global) -> Result<(), Failure> {
        match self {
            HostCommand::Doctor | HostCommand::Node(_) => Ok(()),
            _ => shell(global, self).map(drop),
        }
    }

    fn run<'a>(&'a self, global: &'a Global, unreachable: Option<Failure>) -> Running<'a> {
        Box::pin(async move {
            let hosts = &Hosts::of(global);
            let shell = || shell(global, self);
            match self {
                HostCommand::Doctor => doctor::run(global, hosts, unreachable).await,
                HostCommand::Node(node) => Err(refusal::of_node_command(global, hosts, node).await),
                HostCommand::Logs(logs) => logs::run(global, &shell()?, hosts, logs).await,
                HostCommand::Log(log) => files::log(global, &shell()?, hosts, log).await,
                HostCommand::Audit(audit) => files::audit(global, &shell()?, hosts, audit).await,
            }
        })
    }
}

fn shell(global: &Global, command: &HostCommand) -> Result<Shell, Failure> {
    Shell::of(global)?.map_err(|missing| refusal::without_shell(global, command, missing))
}
