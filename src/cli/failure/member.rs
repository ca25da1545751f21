//! Exit codes and next steps for the errors that concern members.

use super::{Cause, Exit, Failure, NAME_MEMBERS};
use kvraft_advice::{Advice, Command, Kvctl};
use kvraft_handle::error::{MemberError, SurveyError, UnfinishedChange};

const START_MEMBERS: &str = "start those members if they still have their data";

impl From<SurveyError> for Failure {
    fn from(error: SurveyError) -> Failure {
        let message = error.to_string();
        match error {
            SurveyError::LacksRole(refusal) => {
                Failure { message, auth_error: None, ..refusal.into() }
                    .next("log in as a user with the role root: --user NAME")
            }
            SurveyError::BehindProxy(_) => Failure::usage(message).next(NAME_MEMBERS),
            SurveyError::Silent { .. }
            | SurveyError::NoLeader
            | SurveyError::NoVoter
            | SurveyError::NoOtherVoter => Failure::new(Exit::NoQuorum, message),
        }
    }
}

impl From<MemberError> for Failure {
    fn from(error: MemberError) -> Failure {
        let message = error.to_string();
        match error {
            MemberError::NoLeader | MemberError::NotCaughtUp(_) => {
                Failure::new(Exit::NoQuorum, message)
            }
            MemberError::NotANumber(_)
            | MemberError::WithoutNode(_)
            | MemberError::UnknownName { .. }
            | MemberError::AmbiguousName { .. }
            | MemberError::UnusedPeerUrl
            | MemberError::RemotePurge => Failure::usage(message),
            MemberError::JoinsByItself | MemberError::LastingRefusal(_) => Failure::failed(message),
            MemberError::NeedsLearnerAndUrl => Failure::usage(message)
                .next("add it with both, start its process, and then use `member promote`"),
            MemberError::NoHosts => {
                Failure::usage(message).next("on this machine, use `member remove ID`")
            }
            MemberError::NodesDown { cluster, up, .. } => {
                let down = cluster.kvctl.command("cluster down");
                let recover = cluster.kvctl.command("cluster recover").list("--from", up);
                let recovery = Advice::new("only if their data is lost", [down, recover]);
                let failure = Failure::new(Exit::NoQuorum, message).caused_by(Cause::Explained);
                failure.next(START_MEMBERS).next(recovery)
            }
            MemberError::MembersDown { .. } => Failure::new(Exit::NoQuorum, message)
                .next("check on their hosts that those members run, and that their links work")
                .suggest("only if their data is lost", Command::runbook("etcd-disasters")),
            MemberError::NeededForQuorum { down, .. } => Failure::failed(message)
                .next(start_or_remove(&down))
                .next("if they run, and only this machine cannot reach them, pass --yes"),
            MemberError::Refused { source, down } if down.is_empty() => source.into(),
            MemberError::Refused { source, down } => {
                Failure::from(source).next(start_or_remove(&down))
            }
            MemberError::Change { cluster, cause, retry } => {
                let kvctl = &cluster.kvctl;
                let mut failure = with_open_outcome(Failure::from(*cause), "change");
                if let Some(change) = retry
                    && matches!(failure.exit, Exit::NoQuorum | Exit::Interrupted)
                {
                    failure = failure.suggest("resume the change", resumption(kvctl, change));
                }
                failure.suggest("check the members", kvctl.command("member list"))
            }
            MemberError::Transfer { cluster, cause } => with_open_outcome(
                Failure::from(*cause),
                "transfer",
            )
            .suggest("check the leader and the voters", cluster.kvctl.command("member list")),
            MemberError::SilentLeader { source, .. } => Failure { message, ..source.into() },
        }
    }
}

/// The supervisor tries until its time is over, and does not say whether a leader got the request.
fn with_open_outcome(mut failure: Failure, what: &str) -> Failure {
    if failure.exit == Exit::NoQuorum && matches!(failure.cause, Cause::Supervisor) {
        failure.message += &format!("; the {what} may still take effect");
    }
    failure
}

fn start_or_remove(down: &[String]) -> String {
    format!("first start or remove: {}", down.join(", "))
}

/// Returns the command that continues a change.
fn resumption(kvctl: &Kvctl, change: UnfinishedChange) -> Command {
    match change {
        UnfinishedChange::Add { node, is_learner } => {
            // The addition may finish by itself, and without the ID another one would begin.
            let id = node.into_iter().flat_map(|node| ["--id".to_owned(), node.to_string()]);
            kvctl.command("member add").args(id).args(is_learner.then_some("--learner"))
        }
        UnfinishedChange::Promote(node) => kvctl.command("member promote").arg(node),
        UnfinishedChange::Remove { node, purges } => {
            kvctl.command("member remove").arg(node).args(purges.then_some("--purge"))
        }
    }
}
