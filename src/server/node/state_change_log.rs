//! Log lines about this node's role in its group.
//!
//! The consensus core does not write to the log: it only handles inputs and returns effects. So the
//! node compares its position before and after every turn, and logs the difference.

use kvraft_core_api::{Consensus, Role};
use kvraft_host::observe::log::LogContext;
use kvraft_replica::{CorePosition, Replica};
use kvraft_storage::Disk;

/// Logs a node's elections, conflicts and snapshots.
#[derive(Debug)]
pub struct StateChangeLog {
    log_context: LogContext,
    last: Option<CorePosition>,
    is_recovering: bool,
}

impl StateChangeLog {
    /// Creates the logger of a node that has just started. It keeps `log_context`, which appears in
    /// all of the node's log lines, up to date.
    pub fn new(log_context: LogContext) -> StateChangeLog {
        StateChangeLog { log_context, last: None, is_recovering: false }
    }

    /// Logs the beginning and the end of a recovery. Returns true at its beginning.
    pub(crate) fn has_found_loss(&mut self, replica: &Replica<impl Consensus, impl Disk>) -> bool {
        if self.is_recovering == replica.is_recovering() {
            return false;
        }
        self.is_recovering = !self.is_recovering;
        match replica.status().repair {
            Some(repair) => tracing::warn!("{}", repair.waits_for),
            None => tracing::info!("repaired the log, and votes again"),
        }
        self.is_recovering
    }

    /// Logs the changes since the last turn. `now` is `None` while the node repairs its log.
    pub fn turn(&mut self, now: Option<CorePosition>) {
        if now == self.last {
            return;
        }
        if let Some(now) = now {
            self.log_context.set(now.term, now.commit_index);
            if let Some(before) = self.last {
                log_changes(&before, &now);
            }
        }
        self.last = now;
    }
}

fn log_changes(before: &CorePosition, now: &CorePosition) {
    let (term, index) = (now.term, now.last_index);
    if now.role != before.role {
        match now.role {
            Role::PreCandidate => {
                tracing::info!(%term, %index, "heard from no leader; starting a pre-vote");
            }
            Role::Candidate => {
                tracing::info!(%term, %index, "started an election")
            }
            Role::Leader => tracing::info!(%term, %index, "became leader"),
            Role::Follower if before.role == Role::Leader => {
                tracing::warn!(%term, %index, "stepped down as leader");
            }
            Role::Learner => tracing::info!(%term, %index, "became a learner"),
            Role::Follower if before.role == Role::Learner => {
                tracing::info!(%term, %index, "became a voter");
            }
            Role::Follower => {}
        }
    }
    if now.leader != before.leader && now.role != Role::Leader {
        match now.leader {
            Some(leader) => {
                tracing::info!(%term, %index, %leader, "following a leader")
            }
            None if !now.role.is_candidate() => {
                tracing::info!(%term, %index, "no leader is known")
            }
            None => {}
        }
    }
    if now.snapshots_installed > before.snapshots_installed {
        tracing::info!(%term, index = %now.snapshot_index, "installed a snapshot");
    } else if now.snapshot_index > before.snapshot_index {
        tracing::info!(%term, index = %now.snapshot_index, "took a snapshot");
    }
    if now.removals > before.removals
        && let Some((first, last)) = now.removed
    {
        tracing::warn!(%term,
            %index,
            "removed uncommitted entries {first} to {last}, which conflict with the leader's log"
        );
    }
}
