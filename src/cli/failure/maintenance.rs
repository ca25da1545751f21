//! Exit codes and next steps for the errors of restarts, recoveries and upgrades.

use super::{Exit, Failure};
use crate::output;
use kvraft_handle::error::{RecoveryError, Runbook, UpgradeError};
use kvraft_supervisor::recover::RecoverError;
use kvraft_supervisor::rolling_restart::RestartError;

impl From<RestartError> for Failure {
    fn from(error: RestartError) -> Failure {
        match error {
            RestartError::Control(error) => error.into(),
            RestartError::NotReady { .. } | RestartError::GivenUp { .. } => {
                Failure::new(Exit::NoQuorum, error.to_string())
            }
        }
    }
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Failure {
        let message = error.to_string();
        match error {
            RecoveryError::CannotKeepVoters => Failure::usage(message)
                .next("omit --keep-voters; new members take the places of the others"),
            RecoveryError::CannotBump => Failure::usage(message)
                .next("only a restore can: save a survivor with `kvctl snapshot save FILE --stale`")
                .next("then: kvctl snapshot restore FILE --engine etcd --bump-revision …"),
            RecoveryError::Failed { cluster, runbook, source } => {
                of_recovery(&source, runbook, &cluster.flag)
            }
            RecoveryError::Unfinished { cluster, missing, cause } => {
                Failure::from(*cause).next(finish_recovery(missing, &cluster.flag))
            }
        }
    }
}

pub fn of_recovery(error: &RecoverError, runbook: Runbook, flag: &str) -> Failure {
    Failure::failed(error.to_string()).next(match error {
        RecoverError::Running | RecoverError::NodeRuns { .. } => {
            format!("take it down (no quorum needed): kvctl{flag} cluster down")
        }
        _ => format!("see {}", runbook.path()),
    })
}

/// Returns the steps that remain of a recovery which must still add `missing` nodes.
pub fn finish_recovery(missing: usize, flag: &str) -> String {
    format!(
        "finish the recovery: kvctl{flag} cluster up, then kvctl{flag} member add for {}",
        output::nodes(missing)
    )
}

impl From<UpgradeError> for Failure {
    fn from(error: UpgradeError) -> Failure {
        let message = error.to_string();
        match error {
            UpgradeError::Unsupported(_) => {
                Failure::usage(message).next("to upgrade kvraft, see ops/runbooks/upgrade.md")
            }
            UpgradeError::CostsQuorum => Failure::failed(message).next("pass --yes to proceed"),
            UpgradeError::DownBefore(down) | UpgradeError::DownMeanwhile(down) => {
                let flag = &down.cluster.flag;
                Failure::failed(message)
                    .next(format!("an upgrade needs every member: kvctl{flag} cluster status"))
                    .next("start or remove that node first")
            }
            UpgradeError::Stopped(_) => Failure::failed(message),
            UpgradeError::NotBack { cluster, node, cause, rollback } => {
                let outcome = match rollback {
                    Ok(()) => format!("node {node} runs again, with its old program and flags"),
                    Err(again) => format!("its old program and flags fail too: {again}"),
                };
                let log =
                    format!("check its log: kvctl{} cluster logs --node {node}", cluster.flag);
                Failure { exit: Exit::Failed, message, ..(*cause).into() }.next(outcome).next(log)
            }
        }
    }
}
