//! One command for a shell.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::path::Path;

/// Program with its arguments. It is displayed as a line that a shell splits into the same words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    words: Vec<String>,
    comment: Option<String>,
}

impl Command {
    /// Creates a command from fixed words, which spaces separate.
    pub fn new(words: &'static str) -> Command {
        Command { words: Vec::new(), comment: None }.words(words)
    }

    /// Creates a command of kvctl that concerns no existing cluster.
    pub fn kvctl(words: &'static str) -> Command {
        Command::new("kvctl").words(words)
    }

    /// Creates the command that prints a runbook.
    pub fn runbook(name: &'static str) -> Command {
        Command::kvctl("help runbook").arg(name)
    }

    /// Creates the command that prints a page of the manual.
    pub fn manual(name: &'static str) -> Command {
        Command::kvctl("help docs").arg(name)
    }

    /// Appends fixed words, which spaces separate.
    #[must_use]
    pub fn words(self, words: &'static str) -> Command {
        self.args(words.split_whitespace())
    }

    /// Appends one word.
    #[must_use]
    pub fn arg(mut self, word: impl Display) -> Command {
        self.words.push(word.to_string());
        self
    }

    #[must_use]
    pub fn args(self, words: impl IntoIterator<Item = impl Display>) -> Command {
        words.into_iter().fold(self, Command::arg)
    }

    /// Appends a path, in a form that does not look like an option.
    #[must_use]
    pub fn path(self, path: impl AsRef<Path>) -> Command {
        let path = path.as_ref().display().to_string();
        if path.starts_with('-') { self.arg(format!("./{path}")) } else { self.arg(path) }
    }

    /// Appends an option with its value.
    #[must_use]
    pub fn option(self, name: &'static str, value: impl Display) -> Command {
        let value = value.to_string();
        if value.starts_with('-') {
            self.arg(format!("{name}={value}"))
        } else {
            self.arg(name).arg(value)
        }
    }

    /// Appends an option whose value is a list with commas.
    #[must_use]
    pub fn list(self, name: &'static str, items: impl IntoIterator<Item: Display>) -> Command {
        let items = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
        self.option(name, items.join(","))
    }

    /// Adds a remark that the shell ignores.
    #[must_use]
    pub fn comment(self, text: impl Display) -> Command {
        // A line break would end the comment, and the shell would run the rest.
        let comment = text.to_string().replace(char::is_control, " ");
        Command { comment: Some(comment), ..self }
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = Vec::from_iter(self.words.iter().map(|word| quote(word)));
        f.write_str(&words.join(" "))?;
        match &self.comment {
            Some(comment) => write!(f, "   # {comment}"),
            None => Ok(()),
        }
    }
}

/// Returns `word` in a form that a shell reads as this one word.
pub fn quote(word: &str) -> Cow<'_, str> {
    // shlex also quotes commas and percent signs, which are common here and harmless.
    let is_plain = |c: char| c.is_alphanumeric() || ",.:/-_%=+@".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.into();
    }
    // Only a NUL cannot be quoted, and no argument of a program contains one.
    shlex::try_quote(word).unwrap_or("''".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_real_shell_reads_the_same_words() {
        let words = ["a b", "it's", "$HOME", "`id`", "*", "", "~", "a;b", "a\nb", "!x", "1,2", "#"];
        let command = Command::new("printf <%s>").args(words).comment("one\necho two");
        let mut shell = std::process::Command::new("sh");
        let printed = shell.args(["-c", &command.to_string()]).output().unwrap().stdout;
        let expected = words.map(|word| format!("<{word}>")).concat();
        assert_eq!(String::from_utf8(printed).unwrap(), expected);
    }

    #[test]
    fn a_value_is_not_mistaken_for_an_option() {
        let command = Command::kvctl("check").path("-h.jsonl").option("--junit", "-j");
        assert_eq!(command.to_string(), "kvctl check ./-h.jsonl --junit=-j");
    }
}
