//! `kvctl cluster`.

use crate::upgrade;
use kvraft_cli::cluster::standalone::HostCommand;
use kvraft_cli::cluster::{
    down, events, fork, list, logs, recover, restart, run, status, tls, up, wait,
};
use kvraft_cli::common::job::Job;

/// Subcommands of `kvctl cluster`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl cluster up -n 5
  kvctl cluster status
  kvctl cluster down")]
pub enum Cluster {
    Up(up::Up),
    Run(run::Run),
    Down(down::Down),
    Status(status::Status),
    Wait(wait::Wait),
    List(list::List),
    Restart(restart::Restart),
    Upgrade(upgrade::Upgrade),
    Tls(tls::Tls),
    Logs(logs::Logs),
    Events(events::Events),
    Fork(fork::Fork),
    Recover(recover::Recover),
}

pub fn job(command: Cluster) -> Job {
    match command {
        Cluster::Up(command) => up::job(command),
        Cluster::Run(command) => run::job(command),
        Cluster::Down(command) => down::job(command),
        Cluster::Status(command) => status::job(command),
        Cluster::Wait(command) => wait::job(command),
        Cluster::List(command) => list::job(command),
        Cluster::Restart(command) => restart::job(command),
        Cluster::Upgrade(command) => upgrade::job(command),
        Cluster::Tls(command) => tls::job(command),
        Cluster::Logs(command) => {
            logs::job(command.clone()).or_on_hosts(HostCommand::Logs(command))
        }
        Cluster::Events(command) => events::job(command),
        Cluster::Fork(command) => fork::job(command),
        Cluster::Recover(command) => recover::job(command),
    }
}
