//! A next step, in words and as commands.

use std::fmt;

use crate::advice::Command;

/// Step that a user should take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The purpose of the commands, and whatever the user must do by hand.
    pub text: String,
    /// Commands that the user runs once, in this order.
    pub commands: Vec<Command>,
    /// Name of the runbook that says more.
    pub runbook: Option<&'static str>,
}

impl Advice {
    pub fn new(text: impl Into<String>, commands: impl IntoIterator<Item = Command>) -> Advice {
        Advice { text: text.into(), commands: commands.into_iter().collect(), runbook: None }
    }

    /// Creates the advice to run one command.
    pub fn run(purpose: impl Into<String>, command: Command) -> Advice {
        Advice::new(purpose, [command])
    }

    /// Creates advice that has no command.
    pub fn by_hand(text: impl Into<String>) -> Advice {
        Advice::new(text, [])
    }

    #[must_use]
    pub fn with_runbook(self, name: &'static str) -> Advice {
        Advice { runbook: Some(name), ..self }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        match &self.commands[..] {
            [] => {}
            [command] => write!(f, ": {command}")?,
            commands => {
                f.write_str(":")?;
                commands.iter().try_for_each(|command| write!(f, "\n        {command}"))?;
            }
        }
        match self.runbook {
            Some(name) => write!(f, "\n      for more: {}", Command::runbook(name)),
            None => Ok(()),
        }
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Advice {
        Advice::by_hand(text)
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Advice {
        Advice::by_hand(text)
    }
}

impl From<Advice> for String {
    fn from(advice: Advice) -> String {
        advice.to_string()
    }
}
