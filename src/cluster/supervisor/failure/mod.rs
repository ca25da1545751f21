//! The failure of a command: its message, its exit code and its advice.
//!
//! Only the code that meets a problem knows what the user can do about it, so that code creates the
//! [`Failure`]. An error has a type of its own only if some caller matches it, or if a node or the
//! library uses it too. One `From` then gives it an exit code and advice.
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

mod conversions;
#[cfg(test)]
mod tests;

use std::fmt::{self, Display};
use std::io;

use kvraft_client::ClientError;
use kvraft_etcd_client::AuthError;
use kvraft_text::advice::{Advice, Command, Kvctl};

pub use conversions::FORCE_HINT;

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

/// Source of a failure. It decides what kvctl adds about the state of the cluster.
#[derive(Debug)]
pub enum Cause {
    /// The command's input, a file, or anything else that the cluster does not explain.
    Other,
    Request(ClientError),
    EtcdCall(Box<kvraft_etcd_client::Error>),
    /// The supervisor has refused a call, or has not finished it.
    Supervisor,
    SilentSupervisor,
    /// A safety check has refused, and `--yes` overrides it.
    Guard,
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

    /// Creates a failure with exit code 3, which also stands for a timeout.
    pub fn no_quorum(message: impl Into<String>) -> Failure {
        Failure::new(Exit::NoQuorum, message)
    }

    /// Creates the failure for `what`, which the user has asked of a real etcd.
    pub fn needs_kvraft(what: &str) -> Failure {
        let why = format!("the endpoints belong to an etcd, and {what} works only with kvraft");
        Failure::usage(why).next(see_real_etcd())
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

    /// Adds the `lines` of a diagnosis, which replace the hint to look at the status. The `remedy`
    /// comes first, because the command's own hints need a working cluster.
    #[must_use]
    pub fn explained_by(mut self, lines: Vec<String>, remedy: Advice, kvctl: &Kvctl) -> Failure {
        for line in lines {
            if !self.message.contains(&line) {
                self.message += &format!("\n       {line}");
            }
        }
        self.hints.retain(|hint| hint.commands != [kvctl.command("cluster status")]);
        self.hints.insert(0, remedy);
        self.caused_by(Cause::Explained)
    }

    /// Records the refusal of access control that has caused the failure, if one has.
    #[must_use]
    pub fn denied_by(self, auth_error: Option<AuthError>) -> Failure {
        Failure { auth_error, ..self }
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
