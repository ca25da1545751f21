//! Tests of the corrections, and of the layout of the help.

use std::ffi::OsString;

use clap::CommandFactory;

use super::synonyms::{SYNONYMS, Synonym, Treatment};
use super::*;

fn words(line: &str) -> Vec<OsString> {
    shlex::split(line).unwrap().into_iter().map(Into::into).collect()
}

fn parse(line: &str) -> Parsed {
    parse_with(&words(line), &|| vec!["staging".to_owned()])
}

/// Returns the arguments of a line that runs.
fn arguments(line: &str) -> String {
    match parse(line) {
        Parsed::Run(arguments) => {
            // A fault keeps clap's matches, which contain the positions of the words.
            let text = format!("{arguments:?}");
            text.split("matches: ArgMatches").next().unwrap().to_owned()
        }
        other => panic!("{line}: {other:?}"),
    }
}

fn message(line: &str) -> String {
    match parse(line) {
        Parsed::Message(message) => message.to_string(),
        Parsed::Topic(page) => page,
        other => panic!("{line}: {other:?}"),
    }
}

/// Each row of the file has a guess, what happens to it, and the command that it means.
#[test]
fn guesses_run_or_name_the_right_command() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/data/guesses.tsv");
    let rows = std::fs::read_to_string(path).unwrap();
    let mut wrong = Vec::new();
    for row in rows.lines().filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let [guess, outcome, right] = row.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{row}")
        };
        let named = format!("kvctl {right}");
        let parsed = parse(guess);
        let is_right = match (outcome, &parsed) {
            ("runs", Parsed::Run(_)) => arguments(guess) == arguments(right),
            ("names", Parsed::Mistake { meant, .. }) => *meant == named,
            ("mentions", Parsed::Run(_)) => {
                let failure = add_other_meaning(&words(guess), Failure::failed("failed"));
                failure.hints == [format!("did you mean: {named}").into()]
            }
            ("no tip", Parsed::Message(error)) => {
                let text = error.to_string();
                !text.contains("tip:") && text.contains(right)
            }
            _ => false,
        };
        if !is_right {
            let got = match parsed {
                Parsed::Run(_) => "runs".to_owned(),
                Parsed::Mistake { meant, .. } => meant,
                Parsed::Message(error) => error.to_string(),
                Parsed::Topic(page) => page,
                Parsed::Manual(help) => format!("{help:?}"),
            };
            wrong.push(format!("{row}\n    {got}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_accepted_synonym_introduces_a_command_that_deletes_or_breaks() {
    let harmless = ["..", "put", "cluster", "list", "chaos", "status", "verify", "bench", "table"];
    for Synonym(_, from, to) in SYNONYMS.iter().filter(|row| row.0 == Treatment::Accept) {
        for word in to.split(' ').filter(|word| !word.starts_with(['-', '<'])) {
            assert!(harmless.contains(&word) || word == "json", "{from} runs {to}");
        }
    }
}

#[test]
fn every_replacement_uses_only_what_its_pattern_captures() {
    for Synonym(_, from, to) in SYNONYMS {
        for token in to.split([' ', '-']).filter(|token| token.starts_with('<') || *token == "..") {
            let count = |text: &str| text.split([' ', '-']).filter(|it| *it == token).count();
            assert!(count(to) <= count(from), "{from} has no {token} for {to}");
        }
    }
}

#[test]
fn values_are_never_corrected() {
    assert_eq!(arguments("set node2 -5"), arguments("put node2 -5"));
    assert_eq!(arguments("set ls set -w json"), arguments("put ls set -o json"));
    assert_eq!(
        arguments("lock a -w json -- ls -w json --duration 1s"),
        arguments("lock a -o json -- ls -w json --duration 1s")
    );
}

#[test]
fn a_long_line_is_corrected() {
    let keys = "key ".repeat(20_000);
    let Parsed::Mistake { meant, .. } = parse(&format!("delete {keys}")) else { panic!() };
    assert_eq!(meant, format!("kvctl del {}", keys.trim_end()));
}

#[test]
fn the_first_help_fits_on_one_screen_and_names_every_command() {
    let help = message("--help");
    assert!(help.lines().count() <= 35, "{help}");
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    let listed = help.split_once("Start here:").unwrap().1.split_once("Examples:").unwrap().0;
    let names: Vec<_> = listed.split([' ', ',', '\n']).collect();
    for command in with_short_forms().get_subcommands().map(clap::Command::get_name) {
        assert!(names.contains(&command), "the help omits {command}");
        assert!(message("help commands").contains(&format!("\n  {command} ")), "{command}");
    }
}

#[test]
fn the_help_of_chaos_lists_every_subcommand() {
    let help = message("chaos --help");
    let root = Arguments::command();
    for command in root.find_subcommand("chaos").unwrap().get_subcommands() {
        assert!(help.contains(&format!("\n  {} ", command.get_name())), "{help}");
    }
}

#[test]
fn global_options_take_one_line_and_have_their_own_page() {
    for line in ["put --help", "up -h", "help up", "help cluster up", "chaos disk full --help"] {
        let help = message(line);
        assert_eq!(help.matches("--endpoints").count(), 1, "{help}");
        assert!(help.find("Examples:") < help.find("Usage:"), "{help}");
    }
    let options = message("help options");
    for option in ["--name", "--output", "--endpoints", "--ssh", "--exec", "--user", "--cacert"] {
        assert!(options.contains(option), "{options}");
    }
    assert!(message("help exit-codes").contains("130  interrupted"));
}
