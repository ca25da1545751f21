//! Parsing of the command line, including lines that were written with the habits of other tools.
//!
//! A valid line runs as it is. Any other line is [corrected](correction) with the table of
//! [synonyms]. It runs only if every correction is harmless. Otherwise the error names the
//! corrected command, and the user decides.

mod correction;
mod help;
mod line;
mod manual;
mod pattern;
mod similar;
mod synonyms;

#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::Arguments;
use crate::manual::{Book, Page};
use correction::Corrector;
use kvraft_cli::failure::{Exit, Failure};
use kvraft_config::Home;
use line::Line;
pub use line::quote;
use manual::Help;

/// Meaning of a command line.
#[derive(Debug)]
pub enum Parsed {
    Run(Box<Arguments>),
    /// Page of `kvctl help` that belongs to no command.
    Topic(String),
    /// Request for a runbook or a page of the documentation.
    Manual(Box<Help>),
    /// Help, version or error, in clap's words.
    Message(clap::Error),
    /// Error for which the right command is known.
    Mistake {
        error: clap::Error,
        meant: String,
    },
}

/// Parses the arguments that follow the name of the program.
pub fn parse(words: &[OsString]) -> Parsed {
    parse_with(words, &local_clusters)
}

/// Parses a command line. `clusters` returns the names of the clusters that exist.
fn parse_with(words: &[OsString], clusters: &dyn Fn() -> Vec<String>) -> Parsed {
    // A valid line should not wait for the help to be laid out.
    let error = match correction::try_parse(&mut Arguments::command(), words) {
        Ok(arguments) => return Parsed::Run(Box::new(arguments)),
        Err(error) => error,
    };
    if let Some(ContextValue::String(command)) = error.get(ContextKind::Custom) {
        return parse_with(&[command.into(), "--help".into()], clusters);
    }
    let line = Line::new(words);
    if let Some(text) = help::topic(&line) {
        return Parsed::Topic(text);
    }
    if let Some(help) = Help::of_book(&line) {
        return help.into();
    }
    let parsed = match Corrector::new(with_help(), clusters()).correct(words) {
        Parsed::Message(error) => Parsed::Message(without_tips(error)),
        parsed => parsed,
    };
    match manual::asked_name(&line) {
        Some(name) => or_page(parsed, &line, name),
        None => parsed,
    }
}

/// Returns the meaning of `help NAME`. The help of a command comes before a page of that name.
fn or_page(parsed: Parsed, line: &Line, name: &str) -> Parsed {
    match (parsed, Page::find(name)) {
        (Parsed::Message(help), Some(page)) if !help.use_stderr() => match page.book {
            Book::Runbooks => Parsed::Topic(format!("{help}\nSee also: {}", page.command())),
            Book::Docs => Parsed::Message(help),
        },
        (_, Some(page)) if line.words.len() == 2 => Help::of_page(line, page).into(),
        (Parsed::Message(error), None) if error.use_stderr() => {
            match Page::similar_to(name).first().filter(|_| line.words.len() == 2) {
                Some(page) => Parsed::Mistake { error, meant: page.command() },
                None => Parsed::Message(error),
            }
        }
        (parsed, _) => parsed,
    }
}

impl From<Result<Help, clap::Error>> for Parsed {
    fn from(parsed: Result<Help, clap::Error>) -> Parsed {
        parsed.map_or_else(Parsed::Message, |help| Parsed::Manual(Box::new(help)))
    }
}

/// Returns the definition of all commands, with the help that users see.
pub fn with_help() -> clap::Command {
    help::lay_out(Arguments::command())
}

/// Returns the definition of all commands and their short forms, for shell completions.
pub fn with_short_forms() -> clap::Command {
    let root = Arguments::command();
    let short_forms: Vec<_> = help::short_forms(&root).collect();
    root.subcommands(short_forms)
}

/// Adds a hint to the failure of a valid command that means something else in another tool.
pub fn add_other_meaning(words: &[OsString], failure: Failure) -> Failure {
    if !matches!(failure.exit, Exit::Failed | Exit::Usage) {
        return failure;
    }
    match correction::other_meaning(&Line::new(words)) {
        Some(meant) => failure.next(format!("did you mean: {meant}")),
        None => failure,
    }
}

/// Returns the failure for a line whose right command is known.
pub fn mistake(error: &clap::Error, meant: &str) -> Failure {
    let message = match error.kind() {
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => "a subcommand is missing".to_owned(),
        _ => first_paragraph(error),
    };
    Failure::usage(message).next(format!("did you mean: {meant}"))
}

/// Returns clap's message without the usage and the tips.
fn first_paragraph(error: &clap::Error) -> String {
    let text = error.to_string();
    let paragraph = text.split("\n\n").next().unwrap_or_default();
    paragraph.trim_start_matches("error: ").trim_end().to_owned()
}

/// Removes clap's tips. They compare letters and not meanings, so they offer `del` for `heal`.
fn without_tips(mut error: clap::Error) -> clap::Error {
    // The tip to write `--` before a value is right for a negative number.
    let is_number = matches!(
        error.get(ContextKind::InvalidArg),
        Some(ContextValue::String(word)) if word.parse::<f64>().is_ok()
    );
    if !is_number {
        error.remove(ContextKind::Suggested);
    }
    error.remove(ContextKind::SuggestedSubcommand);
    if error.remove(ContextKind::SuggestedArg).is_some() {
        // The usage shows the suggested option as well.
        error.remove(ContextKind::Usage);
    }
    error
}

fn local_clusters() -> Vec<String> {
    let listed = Home::from_environment().and_then(|home| home.list()).unwrap_or_default();
    listed.into_iter().map(|(name, _)| name.to_string()).collect()
}
