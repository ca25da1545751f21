//! Commands that kvctl suggests in its output.
//!
//! Every test that runs kvctl also checks that these commands parse.

use std::ffi::OsString;
use std::sync::LazyLock;

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use regex::Regex;

/// Beginnings of the lines that give advice.
const MARKS: [&str; 4] = ["next: ", "warning: ", "→ ", "for more: "];

/// Returns the suggested commands of an output, each as the line that a user would copy.
pub fn commands_in(output: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    // A line that ends with a colon is followed by commands on lines of their own.
    let mut is_in_list = false;
    for line in output.lines().map(str::trim) {
        let advice = MARKS.iter().find_map(|mark| line.strip_prefix(mark));
        is_in_list &= line.starts_with("kvctl ");
        match advice {
            Some(advice) if advice.starts_with("kvctl ") => commands.push(advice),
            Some(advice) => commands.extend(advice.find(": kvctl ").map(|at| &advice[at + 2..])),
            None if is_in_list => commands.push(line),
            None => {}
        }
        is_in_list |= advice.is_some() && line.ends_with(':');
    }
    commands
}

/// Completeness that a command must have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A user runs it, after filling in its placeholders.
    Whole,
    /// A sentence names it, possibly without its arguments.
    Mention,
}

/// Returns the reason why kvctl would refuse one of its calls in a line of shell code.
pub fn parse_error(line: &str, form: Form) -> Option<String> {
    static SUBSTITUTION: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$\([^()]*\)").unwrap());
    let line = SUBSTITUTION.replace_all(line, "$$result");
    let Some(words) = shlex::split(&line) else { return Some("a quote is open".to_owned()) };
    let is_operator = |word: &String| {
        ["&&", "||", "|", ";", "&"].contains(&word.as_str())
            || word.trim_start_matches('2').starts_with(['<', '>'])
    };
    let calls =
        words.split(is_operator).filter_map(|call| call.strip_prefix(&["kvctl".to_owned()]));
    calls.into_iter().find_map(|arguments| error_of(arguments, form))
}

fn error_of(arguments: &[String], form: Form) -> Option<String> {
    // The search for a correction is slow, and an incomplete mention needs none.
    let words = ["kvctl"].into_iter().chain(arguments.iter().map(String::as_str));
    if form == Form::Mention
        && kvraft_kvctl::Arguments::try_parse_from(words).err().is_none_or(|it| is_incomplete(&it))
    {
        return None;
    }
    let error = kvraft_kvctl::parse_error(&Vec::from_iter(arguments.iter().map(OsString::from)))?;
    let value =
        [ContextKind::InvalidValue, ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let value = value.into_iter().find_map(|kind| match error.get(kind) {
        Some(ContextValue::String(value)) => Some(value.as_str()),
        _ => None,
    });
    let is_acceptable = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        _ if is_incomplete(&error) => form == Form::Mention,
        // An option lacks its value.
        ErrorKind::InvalidValue if value == Some("") => form == Form::Mention,
        // The catalog of faults reports a wrong value only as text.
        ErrorKind::ValueValidation if value.is_none() => {
            error.to_string().split('`').nth(1).is_some_and(is_placeholder)
        }
        _ => value.is_some_and(is_placeholder),
    };
    (!is_acceptable).then(|| error.to_string())
}

fn is_incomplete(error: &clap::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

/// True for words such as `ID`, `$node` or `…`.
fn is_placeholder(word: &str) -> bool {
    let is_upper_case = word.contains(char::is_uppercase) && !word.contains(char::is_lowercase);
    (is_upper_case && !word.starts_with('-')) || word.contains(['$', '…'])
}

/// Fails if an output suggests a command that kvctl would refuse.
pub fn assert_all_parse(output: &str) {
    // The correction of a mistake repeats what the user has typed, which may be incomplete.
    let form = if output.contains("did you mean: ") { Form::Mention } else { Form::Whole };
    for command in commands_in(output) {
        if let Some(error) = parse_error(command, form) {
            panic!("kvctl refuses its own suggestion `{command}`: {error}\n{output}");
        }
    }
}
