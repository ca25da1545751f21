//! `kvctl cluster`, for the cluster as a whole, and the commands for its nodes, members and leader.

pub mod config;
mod disk;
pub mod down;
pub mod engine_options;
pub mod events;
pub mod fork;
pub mod host_data;
pub mod kubernetes;
pub mod leader;
pub mod list;
pub mod logs;
pub mod member;
pub mod node;
pub mod options;
mod ports;
pub mod recover;
pub mod restart;
pub mod run;
pub mod settings;
pub mod standalone;
pub mod status;
pub mod surveyed;
pub mod tls;
pub mod up;
pub mod upgrade;
pub mod wait;

use super::Global;

pub use status::endpoint as short_address;
pub use up::warn_about_size;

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

/// Returns the options for a command that ignores the endpoints in the environment.
fn without_endpoints(global: &Global) -> Global {
    Global { remote: Default::default(), ..global.clone() }
}
