//! Corrections that follow from the definition of the commands: a missing word, or a typing error.

use std::ffi::OsString;

use clap::Command;

use super::synonyms::SHORT_FORMS;

/// Commands whose subcommands users try without them.
const OFTEN_OMITTED: [&str; 3] = ["cluster", "chaos", "node"];

/// Returns the command that the first words name, and the number of these words.
pub fn named_command<'c>(root: &'c Command, words: &[OsString]) -> (&'c Command, usize) {
    let mut command = root;
    for (depth, word) in words.iter().enumerate() {
        match command.find_subcommand(word) {
            Some(subcommand) => command = subcommand,
            None => return (command, depth),
        }
    }
    (command, words.len())
}

/// Inserts the missing command before a subcommand, as in `partition 1,2`, or removes one that is
/// too many, as in `cluster verify`.
pub fn with_right_parent(root: &Command, words: &[OsString]) -> Option<Vec<OsString>> {
    let (command, depth) = named_command(root, words);
    let unknown = words.get(depth)?;
    let is_omitted = depth == 0;
    let is_misplaced = depth == 1 && command.get_name() == "cluster";
    if !is_omitted && !is_misplaced {
        return None;
    }
    let mut parents = OFTEN_OMITTED.into_iter().filter(|parent| {
        root.find_subcommand(parent).is_some_and(|it| it.find_subcommand(unknown).is_some())
    });
    let parent = match root.find_subcommand(unknown) {
        Some(_) => None,
        None => Some(only(&mut parents)?),
    };
    Some(parent.map(OsString::from).into_iter().chain(words[depth..].iter().cloned()).collect())
}

/// Replaces `unknown` with the one subcommand or option that is spelled almost like it.
pub fn with_right_spelling(
    root: &Command,
    words: &[OsString],
    unknown: &str,
) -> Option<Vec<OsString>> {
    let (command, depth) = named_command(root, words);
    let right = match unknown.strip_prefix("--") {
        Some(typed) => {
            let options = command.get_arguments().filter_map(|option| option.get_long());
            format!("--{}", only(&mut options.filter(|name| is_misspelling(typed, name)))?)
        }
        None => {
            let short_forms = SHORT_FORMS.into_iter().map(|[_, name]| name).filter(|_| depth == 0);
            let names = command.get_subcommands().map(Command::get_name).chain(short_forms);
            only(&mut names.filter(|name| is_misspelling(unknown, name)))?.to_owned()
        }
    };
    let mut words = words.to_vec();
    *words.iter_mut().find(|word| *word == unknown)? = right.into();
    Some(words)
}

/// Returns true if `typed` is the beginning of `name`, or differs from it by one keystroke.
///
/// Short words, and words with another first letter, are mostly other words: `stop` is not `top`.
fn is_misspelling(typed: &str, name: &str) -> bool {
    const MIN_LENGTH: usize = 4;
    let typed = typed.to_lowercase();
    if typed.len() >= MIN_LENGTH && name.starts_with(&typed) || typed == name {
        return true;
    }
    if typed.chars().next() != name.chars().next() {
        return false;
    }
    let is_one_keystroke = strsim::osa_distance(&typed, name) == 1;
    let is_swap = strsim::levenshtein(&typed, name) == 2;
    is_one_keystroke && (is_swap || name.len() >= MIN_LENGTH)
}

fn only<T>(items: &mut impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}
