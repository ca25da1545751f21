//! Shared parts of the commands that run an [experiment](kvraft_trial::experiment): its cluster,
//! its files and its progress on the terminal.

pub mod accept;
pub mod guarantees;
pub mod impact;
pub mod start;
mod terminal;
pub mod verdict;

use std::time::Duration;

use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::temporary_cluster::TemporaryCluster;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_control::ClusterStatus;
use kvraft_text::advice::Command;
use kvraft_trial::quota::NoRoom;

pub use terminal::{Terminal, Wording};

/// Time allowed for a new cluster to become ready.
pub const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a new cluster, does `work` on it, and removes it.
pub async fn on_new_cluster<T>(
    cluster: TemporaryCluster,
    nodes: u32,
    interrupt: &mut Interrupt,
    work: impl AsyncFnOnce(&TemporaryCluster, ClusterStatus, &mut Interrupt) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let started = tokio::select! {
        started = cluster.start(nodes, READY_TIMEOUT) => started,
        () = interrupt.wait() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    };
    let outcome = match started {
        Ok(status) => work(&cluster, status, interrupt).await,
        Err(failure) => Err(failure),
    };
    cluster.tear_down(outcome).await
}

pub fn no_room(error: NoRoom) -> Failure {
    Failure::new(Exit::Undecided, error.to_string()).suggest("make room", Command::runbook("quota"))
}
