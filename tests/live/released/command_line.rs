//! The command line: every command, flag and example of the released version is accepted.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_kvctl::command_line;
use serde::Deserialize;

use crate::released::{LATEST_RELEASE, fixture};
use crate::support::Home;

/// Commands that also work without their noun. kvctl adds the noun before clap sees the line.
const SHORT_FORMS: [(&str, &str); 5] = [
    ("cluster", "up"),
    ("cluster", "down"),
    ("cluster", "status"),
    ("cluster", "logs"),
    ("chaos", "heal"),
];

#[derive(Deserialize)]
struct Released {
    flags: BTreeSet<String>,
    /// Usage line as `--help` prints it: `kvctl cas [OPTIONS] <KEY> <NEW>`.
    usage: String,
}

/// Arguments that a usage line requires and accepts.
#[derive(Debug, Default)]
struct Usage {
    required: usize,
    /// Maximum number of positional arguments; `None` if unlimited.
    positionals: Option<usize>,
    /// Flags that the usage line names: the only ones that may be required.
    flags: BTreeSet<String>,
}

#[test]
fn every_released_command_still_takes_its_flags_and_arguments() {
    let released: BTreeMap<String, Released> =
        serde_json::from_str(&fixture(LATEST_RELEASE, "commands.json")).unwrap();
    assert!(released.len() > 100, "{}", released.len());
    let mut root = command_line();
    root.build();
    for (words, Released { flags, usage }) in &released {
        let words = &expand_short_form(words);
        let mut command = &root;
        for word in words.split_whitespace() {
            command =
                command.find_subcommand(word).unwrap_or_else(|| panic!("`kvctl {words}` is gone"));
        }
        let known = flags_of(command);
        let gone: Vec<_> = flags.difference(&known).collect();
        assert!(gone.is_empty(), "`kvctl {words}` no longer takes {gone:?}");

        if command.has_subcommands() {
            continue;
        }
        let usage = read_usage(words, usage);
        let required: Vec<_> = command.get_arguments().filter(|it| it.is_required_set()).collect();
        let positionals = command.get_positionals().count();
        let required_positionals = required.iter().filter(|it| it.is_positional()).count();
        assert!(
            required_positionals <= usage.required,
            "`kvctl {words}` asks for more arguments than it did: {usage:?}"
        );
        let takes_many = command.get_positionals().any(|it| {
            it.get_num_args().is_some_and(|count| count.max_values() > 1)
                || matches!(it.get_action(), clap::ArgAction::Append)
        });
        let takes_all = usage.positionals.is_some_and(|count| positionals >= count) || takes_many;
        assert!(takes_all, "`kvctl {words}` takes fewer arguments than it did: {usage:?}");
        for flag in required.iter().filter_map(|it| it.get_long()) {
            let flag = format!("--{flag}");
            assert!(usage.flags.contains(&flag), "`kvctl {words}` now requires {flag}");
        }
    }
}

fn expand_short_form(line: &str) -> String {
    match SHORT_FORMS.iter().find(|(_, verb)| line.split(' ').next() == Some(verb)) {
        Some((noun, _)) => format!("{noun} {line}"),
        None => line.to_owned(),
    }
}

#[test]
fn every_released_short_form_keeps_its_meaning() {
    let home = Home::new();
    for (noun, verb) in SHORT_FORMS {
        assert_eq!(home.ok(&[verb, "--help"]), home.ok(&[noun, verb, "--help"]));
    }
}

/// Returns all flags of a command, including hidden ones and aliases.
fn flags_of(command: &clap::Command) -> BTreeSet<String> {
    let long = command.get_arguments().flat_map(|argument| {
        let aliases = argument.get_all_aliases().unwrap_or_default();
        argument.get_long().into_iter().chain(aliases)
    });
    long.map(|flag| format!("--{flag}")).collect()
}

/// Reads the part of a usage line after the command's own words.
fn read_usage(words: &str, usage: &str) -> Usage {
    let rest = usage.strip_prefix("kvctl").unwrap().trim_start();
    let rest = rest.strip_prefix(words).unwrap().trim_start();
    let rest = rest.strip_prefix("[OPTIONS]").unwrap_or(rest);
    let mut read = Usage { positionals: Some(0), ..Usage::default() };
    let mut is_value = false;
    for token in tokens(rest) {
        if token.starts_with("--") || token.starts_with("<--") {
            let named = token.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
            read.flags.extend(named.filter(|it| it.len() > 2).map(str::to_owned));
            is_value = token.starts_with("--") && token.len() > 2;
        } else if std::mem::take(&mut is_value) {
            // This token is the value of the previous flag.
        } else {
            read.required += usize::from(token.starts_with('<'));
            let many = token.ends_with("...");
            read.positionals = read.positionals.filter(|_| !many).map(|count| count + 1);
        }
    }
    read
}

/// Splits at spaces outside of brackets.
fn tokens(text: &str) -> Vec<String> {
    let mut tokens = vec![String::new()];
    let mut depth = 0;
    for c in text.chars() {
        match c {
            '<' | '[' => depth += 1,
            '>' | ']' => depth -= 1,
            ' ' if depth == 0 => {
                tokens.push(String::new());
                continue;
            }
            _ => {}
        }
        tokens.last_mut().unwrap().push(c);
    }
    tokens.retain(|token| !token.is_empty());
    tokens
}

#[test]
fn every_released_example_is_accepted() {
    let examples = fixture(LATEST_RELEASE, "examples.txt");
    assert!(examples.lines().count() > 200);
    let mut kvctl = command_line();
    let refused: Vec<_> = BTreeSet::from_iter(examples.lines())
        .into_iter()
        .filter_map(|line| {
            let line = format!("kvctl {}", expand_short_form(line.trim_start_matches("kvctl ")));
            let error = kvctl.try_get_matches_from_mut(line.split_whitespace()).err()?;
            Some(format!("{line}\n{error}"))
        })
        .collect();
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}
