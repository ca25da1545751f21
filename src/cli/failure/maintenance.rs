//! Exit codes and next steps for the errors of restarts, recoveries and upgrades.

use super::{Exit, Failure};
use kvraft_advice::{Advice, Command, Kvctl};
use kvraft_config::in_use::{self, CopiedInUse};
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
            RecoveryError::NotRaised(_) => Failure::failed(message).next(
                "to recover as etcd does, and issue lost revisions again, pass --keep-revisions",
            ),
            RecoveryError::Failed { cluster, runbook, source } => {
                of_recovery(&source, runbook, &cluster.kvctl)
            }
            RecoveryError::Unfinished { cluster, missing, cause } => {
                Failure::from(*cause).next(finish_recovery(missing, &cluster.kvctl))
            }
        }
    }
}

pub fn of_recovery(error: &RecoverError, runbook: Runbook, kvctl: &Kvctl) -> Failure {
    let failure = Failure::failed(error.to_string());
    match error {
        RecoverError::Running | RecoverError::NodeRuns { .. } => {
            failure.suggest("take it down (no quorum needed)", kvctl.command("cluster down"))
        }
        _ => failure.suggest("see the runbook", Command::runbook(runbook.name())),
    }
}

pub fn of_copy(error: &CopiedInUse) -> Failure {
    let kvctl = Kvctl::named(error.0.file_name().unwrap_or_default().to_string_lossy());
    Failure::failed(error.to_string())
        .next("to copy a running cluster, use `kvctl cluster fork` on the original")
        .suggest("after a move, look for the rescued original", Command::kvctl("cluster list"))
        .next(format!(
            "or continue with this data, unless it is Byzantine: {} --from IDS",
            kvctl.command("cluster recover")
        ))
        .next(format!(
            "only if no node has run since the copy began, delete {}",
            error.0.join(in_use::FILE).display()
        ))
}

/// Returns the steps that remain of a recovery which must still add `missing` nodes.
pub fn finish_recovery(missing: usize, kvctl: &Kvctl) -> Advice {
    let additions = std::iter::repeat_n(kvctl.command("member add"), missing);
    Advice::new("finish the recovery", [kvctl.command("cluster up")].into_iter().chain(additions))
}

impl From<UpgradeError> for Failure {
    fn from(error: UpgradeError) -> Failure {
        let message = error.to_string();
        match error {
            UpgradeError::Unsupported(_) => Failure::usage(message)
                .suggest("to upgrade kvraft, see", Command::runbook("upgrade")),
            UpgradeError::CostsQuorum => Failure::failed(message).next("pass --yes to proceed"),
            UpgradeError::DownBefore(down) | UpgradeError::DownMeanwhile(down) => {
                let kvctl = &down.cluster.kvctl;
                Failure::failed(message)
                    .suggest("an upgrade needs every member", kvctl.command("cluster status"))
                    .next("start or remove that node first")
            }
            UpgradeError::Stopped(_) => Failure::failed(message),
            UpgradeError::NotBack { cluster, node, cause, explanation, rollback } => {
                let outcome = match rollback {
                    Ok(()) => format!("node {node} runs again, with its old program and flags"),
                    Err(again) => format!("its old program and flags fail too: {again}"),
                };
                let log = cluster.kvctl.command("cluster logs").option("--node", node);
                let failure = Failure { exit: Exit::Failed, message, ..(*cause).into() };
                explanation
                    .into_iter()
                    .fold(failure, Failure::next)
                    .next(outcome)
                    .suggest("check its log", log)
            }
        }
    }
}
