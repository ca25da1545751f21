//! Generations of a cluster, and the start of a restored one.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::description::Generation;
use super::{Answer, Description, HostState, silent};
use kvraft_config::HostPort;
use kvraft_consensus::types::ClusterId;

/// Time for which a restored host waits for silent hosts, which may be starting too.
const RESTORE_GRACE: Duration = Duration::from_secs(10);

/// Facts about a log. They are kept in its directory, so that one rename replaces both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GenerationRecord {
    pub generation: Generation,
    /// True from a restore until the host has checked that it may start.
    pub is_pending: bool,
    /// Host for which the log was recovered.
    pub host: Option<HostPort>,
    /// Hosts with a conflicting history, because of which the node must not run.
    pub rivals: Vec<HostPort>,
}

impl GenerationRecord {
    /// Name of the file. A log of the first generation may have none.
    pub const FILE: &str = "generation.json";

    /// Returns the record of a log that is recovered from this one, which belongs to `cluster`.
    pub fn recovered(self, cluster: ClusterId, host: Option<HostPort>) -> GenerationRecord {
        let mut generation = Generation { backup: None, ..self.generation };
        generation.replace(cluster);
        GenerationRecord { generation, host, ..GenerationRecord::default() }
    }

    /// Returns the record of a log that is restored from a backup of `cluster`.
    pub fn restored(cluster: ClusterId, state_hash: u128) -> GenerationRecord {
        let backup = Some(state_hash as u64 | 1);
        let generation = Generation { ancestors: vec![cluster], backup };
        GenerationRecord { generation, is_pending: true, ..GenerationRecord::default() }
    }

    /// True if this log of `cluster` may be used on a host that remembers `remembered`.
    pub fn fits(&self, cluster: ClusterId, remembered: ClusterId) -> bool {
        cluster == remembered || self.is_pending || self.generation.ancestors.contains(&remembered)
    }

    /// Returns the state that a host reports while its restored log is pending.
    pub fn pending_state(&self) -> HostState {
        let obstacle = Some("has a restored backup".to_owned());
        HostState::Empty { disk: 0, obstacle, backup: self.generation.backup }
    }

    /// Starts a restored generation. It also replaces the cluster that the host remembers.
    pub fn activate(&mut self, remembered: Option<ClusterId>) {
        self.is_pending = false;
        remembered.into_iter().for_each(|cluster| self.generation.replace(cluster));
    }
}

/// Next step of a host with a pending log.
#[derive(Debug, PartialEq, Eq)]
pub enum RestoreStep {
    Start,
    /// Give up the log, because this cluster has started from the same backup.
    Join(ClusterId),
    /// Ask again, because some hosts are silent.
    Retry(String),
    /// Ask again, because of what a host has answered.
    Wait(String),
}

/// Decides for the host `own`, whose log is pending. `retried` is the time since it began to ask,
/// or last had to [wait](RestoreStep::Wait).
///
/// A backup is older than any log. So it must not replace the data of a host that answers: its
/// operator may only have meant to repair one member.
pub fn start_restored(
    own: &HostPort,
    record: &GenerationRecord,
    retried: Duration,
    answers: &[Answer],
) -> RestoreStep {
    let others = || {
        let described = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
        described.filter(|other| other.host != *own && other.peers.contains(own))
    };
    let backup = record.generation.backup;
    let mut members = others().filter_map(Description::member);
    if let Some(member) = members.find(|it| it.generation.backup == backup) {
        return RestoreStep::Join(member.cluster);
    }
    for Description { host, state, .. } in others() {
        return RestoreStep::Wait(match state {
            HostState::Member(member) => format!(
                "this host has a restored backup, but {host} still has the data of cluster {}. \
                 Stop the side that you give up, and move its `log` directories away",
                member.cluster.0
            ),
            HostState::Empty { backup: None, .. } => continue,
            HostState::Empty { backup: other, .. } if *other != backup => format!(
                "this host and {host} have restored different backups or revisions. Stop one of \
                 them, and move its `log` directory away"
            ),
            HostState::Empty { .. } if host < own => format!("{host} starts the restored cluster"),
            HostState::Empty { .. } => continue,
        });
    }
    match silent(answers).filter(|_| retried < RESTORE_GRACE) {
        Some(silent) => RestoreStep::Retry(format!("the restored cluster starts soon; {silent}")),
        None => RestoreStep::Start,
    }
}
