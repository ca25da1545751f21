//! Exit codes and error messages of commands.
//!
//! The exit code tells a script what the message tells a person:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | done |
//! | 1 | failed |
//! | 2 | the command line, or the input it names, is wrong |
//! | 3 | no quorum, or timed out; a write reports "outcome unknown" unless it was never proposed |
//! | 4 | a check or an expectation was violated (`cas` found something else) |
//! | 5 | a check could not decide |
//! | 130 | interrupted (Ctrl-C) |
//!
//! A command that wraps another returns the exit code of the wrapped command.

mod backup;
pub mod cluster;
pub mod explanation;
pub mod maintenance;
mod member;
mod request;
mod silent_supervisor;

use std::fmt::{self, Display};
use std::io;

use kvraft_advice::{Advice, Command};
use kvraft_client::ClientError;
use kvraft_config::{ConfigError, LayoutError};
use kvraft_control::{ControlError, RefusalKind};
use kvraft_etcd_client::{Code, Kind, Reason, WatchError};
use kvraft_kv::auth::AuthError;
use kvraft_net::tls::TlsError;
use kvraft_supervisor::engine::Unsupported;
use kvraft_supervisor::launch::LaunchError;

/// Result of a command: the exit code of a success (almost always 0), or the failure.
pub type CommandResult = Result<u8, Failure>;

/// Exit code of a failed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Failed = 1,
    Usage = 2,
    NoQuorum = 3,
    Violated = 4,
    Undecided = 5,
    Interrupted = 130,
}

/// Failure of a command, with suggestions for the next step.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    pub message: String,
    /// Last lines of another program that has caused the failure.
    pub log: String,
    /// Suggested next steps.
    pub hints: Vec<Advice>,
    /// True if standard output is closed: the command ends without a message.
    pub quiet: bool,
    pub cause: Cause,
    /// Refusal of access control, whose remedy depends on the options of the call.
    pub auth_error: Option<AuthError>,
}

/// Source of a failure. It decides what the [explanation] adds.
#[derive(Debug)]
pub enum Cause {
    /// The command's input, a file, or anything else that the cluster does not explain.
    Other,
    Request(ClientError),
    EtcdCall(Box<kvraft_etcd_client::Error>),
    /// The supervisor has refused a call, or has not finished it.
    Supervisor,
    SilentSupervisor,
    /// A node, or the whole cluster, is not in the state that the command needs.
    Unready,
    /// The endpoints belong to a Byzantine cluster, whose nodes tell clients no status.
    NodesMayLie,
    /// The failure has its explanation already.
    Explained,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            exit,
            message: message.into(),
            log: String::new(),
            hints: Vec::new(),
            quiet: false,
            cause: Cause::Other,
            auth_error: None,
        }
    }

    /// Creates a failure with exit code 1.
    pub fn failed(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Failed, message)
    }

    /// Creates a failure with exit code 2.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, message)
    }

    /// Adds a suggested next step.
    #[must_use]
    pub fn next(mut self, hint: impl Into<Advice>) -> Failure {
        self.hints.push(hint.into());
        self
    }

    /// Adds a command as a next step, after its purpose.
    #[must_use]
    pub fn suggest(self, purpose: impl Into<String>, command: Command) -> Failure {
        self.next(Advice::run(purpose, command))
    }

    #[must_use]
    pub fn caused_by(self, cause: Cause) -> Failure {
        Failure { cause, ..self }
    }

    /// Finds a refusal of access control at the end of the message, for an error that a server has
    /// sent only as text, as the admin protocol does.
    #[must_use]
    pub fn with_relayed_refusal(self) -> Failure {
        Failure { auth_error: AuthError::decode(&self.message), ..self }
    }

    /// Marks the failure of a call that needs no quorum, so that a refusal gets no diagnosis. Its
    /// remedy would repair the cluster, and the call would still be refused.
    #[must_use]
    pub fn unrelated_to_quorum(self) -> Failure {
        match self.cause {
            Cause::Supervisor => self.caused_by(Cause::Other),
            _ => self,
        }
    }

    /// Prefixes the message with the operation that failed.
    #[must_use]
    pub fn with_context(mut self, what: impl Display) -> Failure {
        self.message = format!("{what}: {}", self.message);
        self
    }

    /// Creates the failure for an error on standard output.
    pub fn output(error: &io::Error) -> Failure {
        let failure = Failure::failed(format!("cannot write to standard output: {error}"));
        Failure { quiet: error.kind() == io::ErrorKind::BrokenPipe, ..failure }
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

/// Returns the next step for what an etcd does not support.
fn see_real_etcd() -> Advice {
    Advice::run("see what works with an etcd", Command::manual("real-etcd"))
}

/// Next step for what does not work through a proxy.
const NAME_MEMBERS: &str = "name the members themselves in --endpoints";

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let exit = match &error {
            ClientError::Invalid(_) => Exit::Usage,
            ClientError::NoQuorum(_) | ClientError::NotProposed(_) | ClientError::Unknown(_) => {
                Exit::NoQuorum
            }
            _ => Exit::Failed,
        };
        let failure =
            Failure { auth_error: error.auth_error(), ..Failure::new(exit, error.to_string()) };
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
        let failure =
            Failure { auth_error: error.auth_error(), ..Failure::new(exit, error.to_string()) };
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
            _ => failure.with_relayed_refusal(),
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
            ControlError::Refused(refusal) if refusal.can_override() => Cause::Other,
            _ if error.is_silent_supervisor() => Cause::SilentSupervisor,
            _ => Cause::Supervisor,
        };
        Failure::new(exit, error.to_string()).with_relayed_refusal().caused_by(cause)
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

impl From<LaunchError> for Failure {
    fn from(error: LaunchError) -> Failure {
        match error {
            LaunchError::Differs { .. } => Failure::usage(error.to_string()),
            LaunchError::NotReady { .. } => Failure::new(Exit::NoQuorum, error.to_string()),
            LaunchError::Control(error) => error.into(),
            LaunchError::Copied(error) => maintenance::of_copy(&error),
            other => Failure::failed(other.to_string()),
        }
    }
}
