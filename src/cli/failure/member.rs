//! Exit codes and next steps for the errors that concern members.

use super::{Exit, Failure, NAME_MEMBERS};
use kvraft_handle::error::{MemberError, SurveyError, UnfinishedChange};

const START_MEMBERS: &str = "start those members if they still have their data";

impl From<SurveyError> for Failure {
    fn from(error: SurveyError) -> Failure {
        let message = error.to_string();
        match error {
            SurveyError::LacksRole(refusal) => Failure { message, ..refusal.into() }
                .next("log in as a user with the role root: --user NAME"),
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
                .next("add it with both, start its process, and then run `kvctl member promote`"),
            MemberError::NoHosts => {
                Failure::usage(message).next("on this machine, use: kvctl member remove ID")
            }
            MemberError::NodesDown { cluster, up, .. } => {
                let flag = &cluster.flag;
                let survivors = Vec::from_iter(up.iter().map(ToString::to_string)).join(",");
                Failure::new(Exit::NoQuorum, message).next(START_MEMBERS).next(format!(
                    "if their data is lost: kvctl{flag} cluster down, then kvctl{flag} cluster \
                     recover --from {survivors}"
                ))
            }
            MemberError::MembersDown { .. } => Failure::new(Exit::NoQuorum, message)
                .next(START_MEMBERS)
                .next("if their data is lost, start a survivor with --force-new-cluster"),
            MemberError::NeededForQuorum { down, .. } => Failure::failed(message)
                .next(start_or_remove(&down))
                .next("if they run, and only this machine cannot reach them, pass --yes"),
            MemberError::Refused { source, down } if down.is_empty() => source.into(),
            MemberError::Refused { source, down } => {
                Failure::from(source).next(start_or_remove(&down))
            }
            MemberError::Change { cluster, cause, retry } => {
                let flag = &cluster.flag;
                let mut failure = Failure::from(*cause);
                if let Some(change) = retry
                    && matches!(failure.exit, Exit::NoQuorum | Exit::Interrupted)
                {
                    let arguments = arguments_of(change);
                    failure =
                        failure.next(format!("resume the change: kvctl{flag} member {arguments}"));
                }
                failure.next(format!("check the members: kvctl{flag} member list"))
            }
            MemberError::Transfer { cluster, cause } => Failure::from(*cause).next(format!(
                "check the leader and the voters: kvctl{} member list",
                cluster.flag
            )),
            MemberError::SilentLeader { source, .. } => Failure { message, ..source.into() },
        }
    }
}

fn start_or_remove(down: &[String]) -> String {
    format!("first start or remove: {}", down.join(", "))
}

/// Returns the arguments of `kvctl member` that continue a change.
fn arguments_of(change: UnfinishedChange) -> String {
    match change {
        UnfinishedChange::Add { is_learner: false } => "add".to_owned(),
        UnfinishedChange::Add { is_learner: true } => "add --learner".to_owned(),
        UnfinishedChange::Promote(node) => format!("promote {node}"),
        UnfinishedChange::Remove { node, purges: false } => format!("remove {node}"),
        UnfinishedChange::Remove { node, purges: true } => format!("remove {node} --purge"),
    }
}
