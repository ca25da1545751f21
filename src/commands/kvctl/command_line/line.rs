//! A command line, divided into the parts that corrections treat differently.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::os::unix::ffi::OsStrExt;

use clap::Args;

use kvraft_cli::GlobalArguments;

/// Arguments that follow the name of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The command with its own arguments.
    pub words: Vec<OsString>,
    /// Global options with their values, from any position.
    global: Vec<OsString>,
    /// `--` and everything after it.
    rest: Vec<OsString>,
}

impl Line {
    pub fn new(arguments: &[OsString]) -> Line {
        let dashes = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
        let (own, rest) = arguments.split_at(dashes);
        let definition = GlobalArguments::augment_args(clap::Command::new("kvctl"));
        let mut names = Vec::new();
        for option in definition.get_arguments() {
            names.extend(option.get_long().map(|long| format!("--{long}")));
            names.extend(option.get_short().map(|short| format!("-{short}")));
        }
        // Without a certificate, the `--key` of an import means a column.
        if own.first().is_some_and(|word| word == "import") && !own.contains(&"--cert".into()) {
            names.retain(|name| name != "--key");
        }
        let is_global = |name: &str| names.iter().any(|it| it == name);

        let mut line = Line { words: Vec::new(), global: Vec::new(), rest: rest.to_vec() };
        let mut own = own.iter().cloned();
        while let Some(word) = own.next() {
            let text = word.to_string_lossy();
            if is_global(&text) {
                // Every global option takes a value.
                line.global.push(word);
                line.global.extend(own.next());
            } else if text.split_once('=').is_some_and(|(name, _)| is_global(name)) {
                line.global.push(word);
            } else {
                line.words.push(word);
            }
        }
        line
    }

    /// Returns the line with other words. They may contain global options and `--`.
    pub fn with_words(&self, words: &[OsString]) -> Line {
        let mut line = Line::new(words);
        line.global.extend(self.global.iter().cloned());
        line.rest.extend(self.rest.iter().cloned());
        line
    }

    /// Returns the line with the value of `option` as a word of its own.
    pub fn with_separate_value(&self, option: &str) -> Line {
        let mut words = Vec::new();
        for word in &self.words {
            let after = word.to_str().and_then(|word| word.strip_prefix(option));
            let is_short = !option.starts_with("--");
            let value =
                after.and_then(|after| after.strip_prefix('=').or(is_short.then_some(after)));
            match value.filter(|value| !value.is_empty()) {
                Some(value) => words.extend([option.into(), value.into()]),
                None => words.push(word.clone()),
            }
        }
        Line { words, ..self.clone() }
    }

    pub fn arguments(&self) -> Vec<OsString> {
        [&self.words[..], &self.global, &self.rest].concat()
    }
}

/// The line as a hint. Hints end up in logs, so it has no password; kvctl asks for one instead.
impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = self.clone();
        let mut follows_option = false;
        for word in &mut line.global {
            if follows_option || word.as_bytes().starts_with(b"--user=") {
                remove_password(word);
            }
            follows_option = word == "--user";
        }
        // etcdctl takes `user add NAME:PASSWORD`.
        if line.words.starts_with(&["user".into(), "add".into()]) {
            line.words.iter_mut().for_each(remove_password);
        }
        write!(f, "kvctl {}", quote(&line.arguments()))
    }
}

fn remove_password(login: &mut OsString) {
    let name = login.as_bytes().split(|byte| *byte == b':').next().unwrap_or_default();
    *login = OsStr::from_bytes(name).to_owned();
}

/// Joins the words so that a shell reads the same words again.
pub fn quote(words: &[OsString]) -> String {
    let quote_word =
        |word: &OsString| kvraft_text::advice::quote(&word.to_string_lossy()).into_owned();
    words.iter().map(quote_word).collect::<Vec<_>>().join(" ")
}
