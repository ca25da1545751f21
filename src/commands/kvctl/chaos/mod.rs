//! `kvctl chaos`: fault injection.

mod drill;
mod lint;
mod run;
mod test;

pub use lint::load;

use kvraft_cli::chaos::{fault_args, heal, inject, status, wait};
use kvraft_cli::common::job::Job;

/// Subcommands of `kvctl chaos`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  kvctl chaos partition 1,2/3,4,5             two sides; '1,2|3,4,5' needs its quotes
  kvctl chaos isolate leader --for 10s        cut the leader off for ten seconds
  kvctl chaos delay 100ms --jitter 20ms       on all links
  kvctl chaos kill follower                   it stays down until `heal`
  kvctl chaos test -- ./my-test.sh            find the faults that break your own test
  kvctl chaos heal                            end all faults

Select nodes by ID or by their role when the fault begins: leader, follower, followers, majority,
minority, all. Faults can be combined. A fault without --for lasts until `heal`, across restarts of
nodes and of the supervisor; no fault outlives its cluster.")]
pub enum Chaos {
    #[command(flatten)]
    Fault(fault_args::FaultArgs),
    Drill(drill::DrillCommand),
    Status(status::Status),
    Wait(wait::Wait),
    Heal(heal::Heal),
    Lint(lint::Lint),
    Run(run::Run),
    Test(Box<test::Test>),
}

pub fn job(command: Chaos) -> Job {
    match command {
        Chaos::Status(command) => status::job(command),
        Chaos::Heal(command) => heal::job(command),
        Chaos::Drill(command) => drill::job(command),
        Chaos::Lint(command) => lint::job(command),
        Chaos::Run(command) => run::job(command),
        Chaos::Test(command) => test::job(*command),
        Chaos::Wait(command) => wait::job(command),
        Chaos::Fault(command) => inject::job(command),
    }
}
