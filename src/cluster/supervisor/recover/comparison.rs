//! Comparison of the chosen survivor with every other log in the cluster's directory.
//!
//! The operator names the survivors, and may be wrong:
//!
//! 1. S3 is stopped. S1 and S2 acknowledge a write.
//! 2. The operator takes S1 and S2 for lost, and recovers from S3.
//! 3. S1 and S2 are retired, although their logs are intact and have the write.
//!
//! Every log that has a committed entry which the chosen log lacks is more advanced than that one
//! (paper §5.4.1). Such a log is no obstacle in two cases:
//!
//! - Its further entries change no data. A leader that stops causes such an entry.
//! - Its further entries cannot have been acknowledged, because too many voters lack them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::{RecoveryPlan, has_quorum, may_hide_entries, survivor};
use crate::core_choice::hard_state_format;
use crate::offline_log::{self, LogSummary, OfflineError};
use crate::state::StateFile;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_consensus::{Configuration, FaultModel};
use kvraft_storage::{Identity, LogError};
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision, Term};

/// Findings about the logs that a recovery gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Logs that may have acknowledged writes which the recovery loses, the most advanced last.
    pub newer: Vec<NewerLog>,
    /// Members whose logs can be used.
    pub intact: Vec<NodeId>,
    /// True if those members are a quorum, so that the cluster needs no recovery.
    pub has_quorum: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewerLog {
    pub node: NodeId,
    /// Directory of the node.
    pub directory: PathBuf,
    pub is_damaged: bool,
}

impl Comparison {
    /// Returns the reason to refuse a recovery from `chosen`, if there is one.
    pub fn objection(&self, chosen: NodeId) -> Option<String> {
        let describe = |log: &NewerLog| {
            let condition = if log.is_damaged { "damaged" } else { "intact" };
            format!("node {} ({condition})", log.node)
        };
        let logs: Vec<_> = self.newer.iter().map(describe).collect();
        (!logs.is_empty()).then(|| {
            format!(
                "a recovery from node {chosen} may lose acknowledged writes that are in the newer \
                 log of {}",
                logs.join(" and of ")
            )
        })
    }
}

/// Part of a state that clients can read. It excludes sessions and the members' names.
#[derive(Debug, PartialEq, Eq)]
struct DataDigest {
    revision: Revision,
    keys_hash: u128,
    leases: Vec<LeaseId>,
    auth_revision: u64,
    is_auth_enabled: bool,
}

/// Log of one node.
#[derive(Debug)]
pub(super) struct ExaminedLog {
    pub node: NodeId,
    directory: PathBuf,
    is_retired: bool,
    has_files: bool,
    /// Contents, or the reason why the log cannot be used.
    pub summary: Result<LogSummary, String>,
    /// Contents of a log that cannot be used, as far as they are known.
    damaged: Option<LogSummary>,
    /// State after the last entry, if that can be computed.
    data: Option<DataDigest>,
}

impl ExaminedLog {
    fn read(directory: &ClusterDirectory, identity: Identity, is_retired: bool) -> ExaminedLog {
        let node_directory = directory.node(identity.node);
        let log = node_directory.log_directory();
        let mut data = None;
        let summary = offline_log::view(&log, identity, hard_state_format()).and_then(|summary| {
            let has_all_entries = summary.term_at(LogIndex(1)).is_some();
            match offline_log::view_state(&log, identity) {
                Ok(machine) => data = Some(DataDigest::of(machine)),
                // A node replaces a damaged snapshot by replaying its log.
                Err(error) if is_snapshot_damage(&error) && !has_all_entries => return Err(error),
                Err(_) => {}
            }
            Ok(summary)
        });
        let view_damaged = || offline_log::view_damaged(&log, identity, hard_state_format()).ok();
        ExaminedLog {
            node: identity.node,
            directory: node_directory.path().to_owned(),
            is_retired,
            has_files: log.read_dir().is_ok_and(|mut files| files.next().is_some()),
            damaged: summary.is_err().then(view_damaged).flatten(),
            summary: summary.map_err(|error| error.to_string()),
            data,
        }
    }

    fn contents(&self) -> Option<&LogSummary> {
        self.summary.as_ref().ok().or(self.damaged.as_ref())
    }

    /// Returns the term and the index of the last entry.
    fn end(&self) -> Option<(Term, LogIndex)> {
        self.contents().map(|summary| (summary.last_term, summary.last_index))
    }
}

fn is_snapshot_damage(error: &OfflineError) -> bool {
    matches!(error, OfflineError::Log { source: LogError::DamagedSnapshot { .. }, .. })
}

impl DataDigest {
    fn of(mut machine: kvraft_kv::StateMachine) -> DataDigest {
        machine.finish_deletions(usize::MAX);
        DataDigest {
            revision: machine.revision(),
            keys_hash: machine.keys_hash(),
            leases: machine.all_leases().map(|lease| lease.id).collect(),
            auth_revision: machine.auth().revision(),
            is_auth_enabled: machine.auth().is_enabled(),
        }
    }
}

/// Reads the log of every node that the cluster has or had, without changing a file.
pub(super) fn examine_all(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    state: &StateFile,
) -> Vec<ExaminedLog> {
    let examine = |(node, record): (&NodeId, &crate::state::NodeRecord)| {
        let identity = Identity { cluster: config.id, node: *node };
        ExaminedLog::read(directory, identity, record.retired.is_some())
    };
    state.nodes.iter().map(examine).collect()
}

/// Compares the log that `plan` has chosen with all `logs`, and adds the findings to the plan.
pub(super) fn compare(
    plan: &mut RecoveryPlan,
    logs: &[ExaminedLog],
    model: FaultModel,
) -> Comparison {
    let chosen = logs.iter().find(|log| log.node == plan.chosen);
    let Some((chosen, best)) = chosen.and_then(|log| Some((log, log.contents()?))) else {
        return Comparison::default();
    };
    // A node that the chosen log still lists was removed after that log had fallen behind.
    let members = best.configuration.members();
    let mut logs: Vec<_> = logs.iter().collect();
    logs.retain(|log| !log.is_retired || members.contains(&log.node));
    logs.sort_by_key(|log| log.end());
    let ahead: Vec<_> = logs.iter().copied().filter(|log| log.end() > chosen.end()).collect();
    let is_same = |it: &Configuration| {
        it.voters == best.configuration.voters && it.outgoing == best.configuration.outgoing
    };
    let has_same_voters =
        ahead.iter().filter_map(|log| log.contents()).all(|it| is_same(&it.configuration));
    let may_be_ahead = |node: &NodeId| {
        let log = logs.iter().find(|log| log.node == *node);
        log.is_none_or(|log| log.summary.is_err() || log.end() > chosen.end())
    };
    let may_have_committed =
        !has_same_voters || has_quorum(&best.configuration, model, may_be_ahead);
    let has_other_data = |log: &&&ExaminedLog| log.data.is_none() || log.data != chosen.data;
    let newer = ahead.iter().filter(|_| may_have_committed).filter(has_other_data);
    let newer = newer.map(|log| NewerLog {
        node: log.node,
        directory: log.directory.clone(),
        is_damaged: log.summary.is_err(),
    });
    let newer: Vec<_> = newer.collect();

    let intact = logs.iter().filter(|log| log.summary.is_ok());
    let readable: BTreeSet<NodeId> = intact.clone().map(|log| log.node).collect();
    let is_complete = has_same_voters
        && !may_hide_entries(&best.configuration, model, |node| readable.contains(node));
    plan.acknowledged_may_be_lost &= !is_complete;
    plan.acknowledged_may_be_lost |= !newer.is_empty();
    plan.missing.retain(|node| !readable.contains(node));
    add_survivors(plan, &logs, best);

    let usable: Vec<_> = intact.filter(|log| !log.is_retired).collect();
    let intact: BTreeSet<NodeId> = usable.iter().map(|log| log.node).collect();
    let latest = usable.last().and_then(|log| log.contents()).unwrap_or(best);
    let has_quorum = has_quorum(&latest.configuration, model, |node| intact.contains(node));
    Comparison { newer, intact: intact.into_iter().collect(), has_quorum }
}

/// Lists the nodes that the operator has not named, unless they have no log at all.
fn add_survivors(plan: &mut RecoveryPlan, logs: &[&ExaminedLog], best: &LogSummary) {
    let named = plan.survivors.len();
    for log in logs {
        if let Some(summary) = log.contents() {
            plan.term = plan.term.max(summary.hard_state.term.max(summary.last_term).next());
        }
        let is_listed = plan.survivors.iter().any(|it| it.node == log.node);
        if !is_listed && log.has_files {
            plan.survivors.push(survivor(log.node, &log.summary, best));
        }
    }
    plan.survivors[named..].sort_by_key(|it| it.node);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recover::derive_plan;
    use crate::recover::tests::log_summary;

    /// Returns a log with `entries` entries, whose state has the revision `revision`.
    fn log(node: u64, entries: u64, revision: u64, voters: &[u64]) -> ExaminedLog {
        let data = DataDigest::of(kvraft_kv::StateMachine::new());
        ExaminedLog {
            node: NodeId(node),
            directory: PathBuf::new(),
            is_retired: false,
            has_files: true,
            summary: Ok(log_summary(&[(1, entries)], voters, &[])),
            damaged: None,
            data: Some(DataDigest { revision: Revision(revision), ..data }),
        }
    }

    /// Plans a recovery from the first log. Returns the plan and the nodes with newer logs.
    fn recover(logs: &[ExaminedLog]) -> (RecoveryPlan, Vec<u64>) {
        let named = [(logs[0].node, logs[0].summary.clone())];
        let model = FaultModel::Crash;
        let (mut plan, _) = derive_plan(&named, &Default::default(), (false, true), model).unwrap();
        let newer = compare(&mut plan, logs, model).newer;
        (plan, newer.iter().map(|log| log.node.0).collect())
    }

    const ALL: &[u64] = &[1, 2, 3];

    #[test]
    fn a_write_that_a_quorum_may_have_is_an_obstacle() {
        let (plan, newer) = recover(&[log(1, 5, 2, ALL), log(2, 7, 3, ALL), log(3, 6, 3, ALL)]);
        assert_eq!(newer, [3, 2]);
        assert!(plan.missing.is_empty() && plan.acknowledged_may_be_lost);
        let (plan, newer) = recover(&[log(1, 5, 2, ALL), log(2, 6, 3, ALL)]);
        assert_eq!((newer, plan.missing), (vec![2], vec![NodeId(3)]));
    }

    #[test]
    fn entries_without_data_or_without_a_quorum_are_no_obstacle() {
        for others in [[(6, 2), (6, 2)], [(6, 3), (5, 2)]] {
            let [second, third] = others;
            let second = log(2, second.0, second.1, ALL);
            let (plan, newer) =
                recover(&[log(1, 5, 2, ALL), second, log(3, third.0, third.1, ALL)]);
            assert!(newer.is_empty() && !plan.acknowledged_may_be_lost, "{others:?}");
        }
    }

    #[test]
    fn the_old_voters_prove_nothing_after_a_change_of_the_members() {
        let logs = [log(1, 5, 2, ALL), log(2, 9, 3, &[2]), log(3, 5, 2, ALL)];
        assert_eq!(recover(&logs).1, [2]);
    }

    #[test]
    fn a_retired_node_counts_while_the_chosen_log_lists_it() {
        let retired = |node| ExaminedLog { is_retired: true, ..log(node, 9, 3, ALL) };
        assert_eq!(recover(&[log(1, 5, 2, ALL), retired(2), retired(7)]).1, [2]);
    }
}
