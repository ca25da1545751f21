//! Exit codes and advice for the errors of the layers below.

use super::{Cause, Exit, Failure, see_real_etcd};
use crate::engine::Unsupported;
use kvraft_client::ClientError;
use kvraft_config::in_use::{self, CopiedInUse};
use kvraft_config::{ConfigError, LayoutError};
use kvraft_control::{ControlError, RefusalKind};
use kvraft_etcd_client::{AuthError, Code, Kind, Reason, WatchError};
use kvraft_host::node_files::DataError;
use kvraft_net::tls::TlsError;
use kvraft_replica::hosts::replacement::Refusal;
use kvraft_text::advice::{Command, Kvctl};

pub const FORCE_HINT: &str =
    "to replace the data of the hosts that answer, and lose their newer writes, pass --force";

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let exit = match &error {
            ClientError::Invalid(_) => Exit::Usage,
            ClientError::NoQuorum(_) | ClientError::NotProposed(_) | ClientError::Unknown(_) => {
                Exit::NoQuorum
            }
            _ => Exit::Failed,
        };
        let failure = Failure::new(exit, error.to_string()).denied_by(error.auth_error());
        failure.caused_by(Cause::Request(error))
    }
}

impl From<kvraft_etcd_client::Error> for Failure {
    fn from(error: kvraft_etcd_client::Error) -> Failure {
        let exit = match (error.kind, error.code) {
            (Kind::Unavailable | Kind::Unknown, _) => Exit::NoQuorum,
            (Kind::Refused, Code::InvalidArgument) => Exit::Usage,
            (Kind::Refused, _) => Exit::Failed,
        };
        let hint = if Reason::Learner.caused(&error) {
            Some("that member is a learner: name a voter, or promote it first")
        } else if Reason::NotCapable.caused(&error) {
            Some(
                "this needs a newer version of the state machine: upgrade every node, and run \
                 none with --max-version",
            )
        } else if error.code == Code::Unimplemented {
            Some("the server does not support this call: check its version")
        } else {
            None
        };
        let failure = Failure::new(exit, error.to_string()).denied_by(error.auth_error());
        hint.into_iter().fold(failure, Failure::next).caused_by(Cause::EtcdCall(Box::new(error)))
    }
}

impl From<WatchError> for Failure {
    fn from(error: WatchError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            WatchError::Failed(error) => error.into(),
            WatchError::Compacted { compacted, .. } => failure
                .next("read the current state with `get`")
                .next(format!("or watch the remaining history: retry with --rev {compacted}")),
            WatchError::Canceled { reason, .. } => failure.denied_by(AuthError::decode(&reason)),
            _ => failure,
        }
    }
}

impl From<ControlError> for Failure {
    fn from(error: ControlError) -> Failure {
        if let ControlError::Refused(refusal) = &error
            && refusal.kind == RefusalKind::NoSuchNode
        {
            return Failure::usage(error.to_string());
        }
        let exit = match &error {
            ControlError::Timeout { .. } | ControlError::Unfinished(_) => Exit::NoQuorum,
            _ => Exit::Failed,
        };
        let cause = match &error {
            ControlError::Refused(refusal) if refusal.can_override() => Cause::Guard,
            _ if error.is_silent_supervisor() => Cause::SilentSupervisor,
            _ => Cause::Supervisor,
        };
        Failure::new(exit, error.to_string()).denied_by(error.auth_error()).caused_by(cause)
    }
}

impl From<Unsupported> for Failure {
    fn from(refusal: Unsupported) -> Failure {
        Failure::usage(refusal.to_string()).next(see_real_etcd())
    }
}

impl From<LayoutError> for Failure {
    fn from(error: LayoutError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl From<TlsError> for Failure {
    fn from(error: TlsError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl From<DataError> for Failure {
    fn from(error: DataError) -> Failure {
        Failure::failed(error.to_string())
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        let failure = Failure::failed(format!("nothing was changed: {refusal}"));
        let failure = match refusal {
            Refusal::Discarded(_) => {
                failure.next("to use that cluster, start this node, which resumes or joins")
            }
            Refusal::Needless(_) => failure.next("start this node, and they elect a leader"),
            Refusal::Outdated(host) => failure.next(format!("run this command on {host} instead")),
            Refusal::Blocked(_) => failure,
        };
        failure.next(FORCE_HINT)
    }
}

impl From<CopiedInUse> for Failure {
    fn from(error: CopiedInUse) -> Failure {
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
}
