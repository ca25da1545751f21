//! The options of the user's own call.

use std::fmt::Display;

use crate::advice::Command;

/// Beginning of each suggested command that concerns the user's cluster.
#[derive(Clone, Debug)]
pub struct Kvctl {
    /// The program, with the options that select the cluster.
    selection: Command,
    /// Options that give access to it, with their values. They contain no password.
    access: Vec<(&'static str, String)>,
}

impl Kvctl {
    /// `selection` is kvctl with the options that select the cluster, such as `--name`. `access`
    /// has those that stay the same for each of its members, such as `--cacert`.
    pub fn new(selection: Command, access: Vec<(&'static str, String)>) -> Kvctl {
        Kvctl { selection, access }
    }

    /// Selects a cluster of this machine.
    pub fn named(name: impl Display) -> Kvctl {
        Kvctl::new(Command::kvctl("").option("--name", name), Vec::new())
    }

    /// Selects certain members of the same cluster.
    #[must_use]
    pub fn at(&self, endpoints: impl IntoIterator<Item: Display>) -> Kvctl {
        Kvctl::new(Command::kvctl("").list("--endpoints", endpoints), self.access.clone())
    }

    /// Logs in as another user.
    #[must_use]
    pub fn as_user(&self, name: &str) -> Kvctl {
        let mut access = self.access.clone();
        access.retain(|(option, _)| *option != "--user");
        access.push(("--user", name.to_owned()));
        Kvctl::new(self.selection.clone(), access)
    }

    /// Creates a command from fixed words, which spaces separate.
    pub fn command(&self, words: &'static str) -> Command {
        let mut command = self.selection.clone();
        for (name, value) in &self.access {
            command = command.option(name, value);
        }
        command.words(words)
    }
}
