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
use std::path::{Path, PathBuf};

use super::salvaged_log::SalvagedLog;
use super::{RecoverError, RecoveryPlan, is_quorum, survivor};
use crate::offline_log::{self, LogSummary, OfflineError};
use crate::state::StateFile;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_core_api::Configuration;
use kvraft_storage::{Identity, LogError};
use kvraft_types::{ClusterId, LeaseId, LogIndex, NodeId, Revision, Term};

/// Findings about the logs that a recovery gives up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Logs that may have acknowledged writes which the recovery loses, the most advanced last.
    pub newer: Vec<NewerLog>,
    /// Members whose logs can be used, at least in part.
    pub usable: Vec<NodeId>,
    /// True if the members with intact logs are a quorum, so that the cluster needs no recovery.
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
    /// Most advanced entry that is intact, even if one before it is lost.
    reach: (Term, LogIndex),
    /// State after the last entry, if that can be computed.
    data: Option<DataDigest>,
}

impl ExaminedLog {
    pub fn read(log: &Path, identity: Identity, is_retired: bool) -> ExaminedLog {
        let mut data = None;
        let found = offline_log::inspect(log, identity).and_then(|summary| {
            let has_all_entries = summary.term_at(LogIndex(1)).is_some();
            match offline_log::replay(log, identity) {
                Ok(machine) => data = Some(DataDigest::of(machine)),
                // A node replaces a damaged snapshot by replaying its log.
                Err(error) if is_snapshot_damage(&error) && !has_all_entries => return Err(error),
                Err(_) => {}
            }
            Ok(summary)
        });
        let mut reach = found.as_ref().map(LogSummary::end).unwrap_or_default();
        let summary = found.or_else(|error| {
            let mut salvaged = SalvagedLog::default();
            if error.is_damage() && salvaged.add(log.to_owned(), identity).is_ok() {
                reach = salvaged.salvage.reach();
            }
            match reach == Default::default() {
                true => Err(error.to_string()),
                false => Ok(LogSummary { damage: Some(error.to_string()), ..salvaged.summary()? }),
            }
        });
        let has_files = log.read_dir().is_ok_and(|mut files| files.next().is_some());
        let (node, directory) = (identity.node, log.to_owned());
        ExaminedLog { node, directory, is_retired, has_files, summary, reach, data }
    }

    fn contents(&self) -> Option<&LogSummary> {
        self.summary.as_ref().ok()
    }

    fn is_intact(&self) -> bool {
        self.contents().is_some_and(|summary| summary.damage.is_none())
    }
}

/// Lets the best of the `survivors` continue with the entries of all, if some are damaged.
pub(super) fn combine(
    cluster: ClusterId,
    mut survivors: Vec<&mut ExaminedLog>,
) -> Result<SalvagedLog, RecoverError> {
    let mut salvaged = SalvagedLog::default();
    survivors.retain(|log| log.summary.is_ok());
    if survivors.iter().all(|log| log.is_intact()) {
        return Ok(salvaged);
    }
    for log in &mut survivors {
        salvaged.add(log.directory.clone(), Identity { cluster, node: log.node })?;
        // What no survivor completes is reported as unused, and is no reason to refuse.
        log.reach = log.contents().map(LogSummary::end).unwrap_or_default();
    }
    let best = survivors.into_iter().max_by_key(|log| (log.reach, log.is_intact()));
    if let Some(ExaminedLog { summary: Ok(own), reach, data, .. }) = best
        && (own.damage.is_some() || *reach < salvaged.salvage.end())
    {
        let combined = salvaged.summary().map_err(RecoverError::Refused)?;
        *own = LogSummary {
            hard_state: own.hard_state.clone(),
            damage: own.damage.take(),
            ..combined
        };
        (*reach, *data) = (own.end(), None);
        salvaged.is_needed = true;
    }
    Ok(salvaged)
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
        ExaminedLog::read(
            &directory.node(*node).log_directory(),
            identity,
            record.retired.is_some(),
        )
    };
    state.nodes.iter().map(examine).collect()
}

/// Compares the log that `plan` has chosen with all `logs`, and adds the findings to the plan.
pub(super) fn compare(plan: &mut RecoveryPlan, logs: &[ExaminedLog]) -> Comparison {
    let chosen = logs.iter().find(|log| log.node == plan.chosen);
    let Some((chosen, best)) = chosen.and_then(|log| Some((log, log.contents()?))) else {
        return Comparison::default();
    };
    // A node that the chosen log still lists was removed after that log had fallen behind.
    let members = best.configuration.members();
    let mut logs: Vec<_> = logs.iter().collect();
    logs.retain(|log| !log.is_retired || members.contains(&log.node));
    logs.sort_by_key(|log| log.reach);
    let is_ahead = |log: &ExaminedLog| log.node != chosen.node && log.reach > best.end();
    let ahead: Vec<_> = logs.iter().copied().filter(|log| is_ahead(log)).collect();
    let is_same = |it: &Configuration| {
        it.voters == best.configuration.voters && it.outgoing == best.configuration.outgoing
    };
    let has_same_voters =
        ahead.iter().filter_map(|log| log.contents()).all(|it| is_same(&it.configuration));
    let may_be_ahead = |node: &NodeId| {
        let log = logs.iter().find(|log| log.node == *node);
        log.is_none_or(|log| !log.is_intact() || is_ahead(log))
    };
    let may_have_committed = !has_same_voters || is_quorum(&best.configuration, may_be_ahead);
    let has_other_data = |log: &&&ExaminedLog| log.data.is_none() || log.data != chosen.data;
    let newer = ahead.iter().filter(|_| may_have_committed).filter(has_other_data);
    let newer = newer.map(|log| NewerLog {
        node: log.node,
        directory: log.directory.parent().unwrap_or(&log.directory).to_owned(),
        is_damaged: !log.is_intact(),
    });
    let newer: Vec<_> = newer.collect();

    let intact = logs.iter().filter(|log| log.is_intact());
    let readable: BTreeSet<NodeId> = intact.clone().map(|log| log.node).collect();
    let is_complete =
        has_same_voters && !is_quorum(&best.configuration, |node| !readable.contains(node));
    plan.acknowledged_may_be_lost &= !is_complete;
    plan.acknowledged_may_be_lost |= !newer.is_empty();
    plan.missing.retain(|node| !readable.contains(node));
    add_survivors(plan, &logs, best);

    let voting: Vec<_> = intact.filter(|log| !log.is_retired).collect();
    let latest = voting.last().and_then(|log| log.contents()).unwrap_or(best);
    let votes = |node: &NodeId| voting.iter().any(|log| log.node == *node);
    let usable = logs.iter().filter(|log| log.summary.is_ok() && !log.is_retired);
    let usable: BTreeSet<_> = usable.map(|log| log.node).collect();
    let has_quorum = is_quorum(&latest.configuration, votes);
    Comparison { newer, usable: usable.into_iter().collect(), has_quorum }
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
            reach: (Term(1), LogIndex(entries)),
            data: Some(DataDigest { revision: Revision(revision), ..data }),
        }
    }

    /// Plans a recovery from the first log. Returns the plan and the nodes with newer logs.
    fn recover(logs: &[ExaminedLog]) -> (RecoveryPlan, Vec<u64>) {
        let named = [(logs[0].node, logs[0].summary.clone())];
        let (mut plan, _) = derive_plan(&named, &Default::default(), (false, true)).unwrap();
        let newer = compare(&mut plan, logs).newer;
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
