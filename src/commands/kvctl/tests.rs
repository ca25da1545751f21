//! Tests of the command line as a contract: parsing, help texts and rejection of invalid input.

use clap::{CommandFactory, Parser};

use super::cluster::Cluster;
use super::{Arguments, Command, command_line};
use kvraft_chaos::NodeSelector;
use kvraft_cli::cluster::node::{Node, Nodes};
use kvraft_cli::output::Format;
use kvraft_types::NodeId;

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    Arguments::try_parse_from(line.split_whitespace())
}

#[test]
fn argument_definitions_are_consistent() {
    command_line().debug_assert();
}

/// Collects every command with its full name.
fn commands(command: &clap::Command, words: &str, found: &mut Vec<(String, clap::Command)>) {
    for sub in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
        let words = format!("{words} {}", sub.get_name());
        found.push((words.clone(), sub.clone()));
        commands(sub, &words, found);
    }
}

#[test]
fn every_command_has_a_description_and_examples() {
    let mut all = Vec::new();
    commands(&Arguments::command(), "kvctl", &mut all);
    assert!(all.len() >= 27, "{}", all.len());
    for (words, command) in all {
        assert!(command.get_about().is_some(), "{words} has no description");
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.starts_with("Examples:\n"), "{words} has no examples");
        let example = help.lines().any(|line| line.contains(&words));
        assert!(example, "{words} has no example that uses it");
        for argument in command.get_arguments() {
            assert!(
                argument.get_help().is_some(),
                "{words} {} is not explained",
                argument.get_id()
            );
        }
    }
}

#[test]
fn examples_in_the_help_parse() {
    let mut all = vec![("kvctl".to_owned(), Arguments::command())];
    commands(&Arguments::command(), "kvctl", &mut all);
    let mut seen = 0;
    for (_, command) in all {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for line in help.lines().filter(|line| line.starts_with("  kvctl ")) {
            // The command ends where its explanation or the rest of the shell line begins.
            let line = line.trim_start();
            let end = ["   ", " | ", " > ", " < "].iter().filter_map(|s| line.find(s)).min();
            let line = &line[..end.unwrap_or(line.len())];
            let words = shlex::split(line).unwrap_or_else(|| panic!("{line}: a quote is open"));
            let words: Vec<_> = words.into_iter().skip(1).map(Into::into).collect();
            let parsed = command_line::parse(&words);
            assert!(matches!(parsed, command_line::Parsed::Run(_)), "{line}: {parsed:?}");
            seen += 1;
        }
    }
    assert!(seen > 60, "{seen}");
}

#[test]
fn global_options_are_accepted_in_any_position() {
    for line in ["kvctl --name a -o json get k", "kvctl get k --name a -o json"] {
        let global =
            parse(line).unwrap().global.resolve(Some("b".into()), Some("h1".into())).unwrap();
        assert_eq!((global.name.as_str(), &global.remote.endpoints[..]), ("a", &[][..]));
        assert_eq!(global.output, Format::Json);
        assert_eq!(global.command("top").to_string(), "kvctl --name a top");
    }
}

#[test]
fn the_cluster_name_falls_back_to_the_environment_then_the_default() {
    let resolve = |name: Option<&str>| {
        parse("kvctl get k").unwrap().global.resolve(name.map(Into::into), None)
    };
    let global = resolve(Some("b")).unwrap();
    assert_eq!(global.name.as_str(), "b");
    for name in [None, Some("")] {
        let global = resolve(name).unwrap();
        assert_eq!(global.name.as_str(), "default");
        assert_eq!(global.command("top").to_string(), "kvctl top");
    }
    assert!(resolve(Some("../x")).unwrap_err().message.contains("KVRAFT_NAME"));
}

#[test]
fn nodes_are_named_by_ids_and_roles() {
    let node = |id| NodeSelector::Node(NodeId(id));
    for (text, who) in [
        ("leader", vec![NodeSelector::Leader]),
        ("3", vec![node(3)]),
        ("1,2", vec![node(1), node(2)]),
        ("all", vec![NodeSelector::All]),
    ] {
        let arguments = parse(&format!("kvctl node kill {text}")).unwrap();
        let Command::Node(Node::Kill(target)) = arguments.command else { panic!("{arguments:?}") };
        assert_eq!(target.targets, [Nodes(who)]);
    }
}

#[test]
fn invalid_arguments_are_refused_with_a_reason() {
    for (line, says) in [
        ("kvctl node kill 0", "nodes are numbered from 1"),
        ("kvctl node kill boss", "write its number, or leader, follower, followers"),
        ("kvctl cluster up -n 0", "0 is not in"),
        ("kvctl cluster up -n 99", "99 is not in"),
        ("kvctl cluster up --transport pigeon", "pigeon"),
        ("kvctl cluster wait --timeout 5", "500ms"),
        ("kvctl cluster wait --leader --ready", "cannot be used with"),
        ("kvctl cluster run -n 3", "COMMAND"),
        ("kvctl cas k v", "--expect"),
        ("kvctl cas k v --expect a --expect-absent", "cannot be used with"),
        ("kvctl get", "<KEY>"),
        ("kvctl get k --hex --base64", "cannot be used with"),
        ("kvctl get k --node 0", "1 or greater"),
        ("kvctl scan a --start b", "cannot be used with"),
        ("kvctl scan --limit 0", "0 is not in"),
        ("kvctl import f --rate 0", "0 is not in"),
        ("kvctl import f --on-error explode", "explode"),
        ("kvctl bench --value-size big", "not a valid size"),
        ("kvctl bench --duration 0s", "greater than zero"),
        ("kvctl bench --op sleep", "stale-get"),
        ("kvctl get k --endpoints tcp:nowhere", "not a valid address"),
        ("kvctl get k --name ../x", "not a valid cluster name"),
        ("kvctl get k l --prefix", "cannot be used with"),
        ("kvctl get k --prefix --from-key", "cannot be used with"),
        ("kvctl get k --raw --count-only", "cannot be used with"),
        ("kvctl get k --sort-by size", "modify"),
        ("kvctl get k --rev 0", "0 is not in"),
        ("kvctl put k", "<VALUE>"),
        ("kvctl put k v --ignore-value", "cannot be used with"),
        ("kvctl put k v --lease nine", "hexadecimal"),
        ("kvctl put k v --lease 1 --ignore-lease", "cannot be used with"),
        ("kvctl compact now", "invalid digit"),
        ("kvctl lease grant 1500ms", "whole seconds"),
        ("kvctl lease revoke 0", "0 is not a valid lease ID"),
        ("kvctl lock", "<NAME>"),
        ("kvctl elect n", "<VALUE>"),
        ("kvctl elect n v --listen", "cannot be used with"),
        ("kvctl frobnicate", "frobnicate"),
        ("kvctl get k --frobnicate", "--frobnicate"),
    ] {
        let error = parse(line).expect_err(line);
        assert_eq!(error.exit_code(), 2, "{line}");
        assert!(error.to_string().contains(says), "{line}: {error}");
    }
}

#[test]
fn a_value_may_look_like_an_option() {
    assert!(parse("kvctl put k -5").is_ok());
    assert!(parse("kvctl cas k -5 --expect -6").is_ok());
    assert!(parse("kvctl put k --ignore-value").is_ok());
}

#[test]
fn arguments_after_two_dashes_are_passed_through() {
    let arguments = parse("kvctl cluster run -n 3 -- cmd --name x -o json").unwrap();
    let Command::Cluster(Cluster::Run(run)) = arguments.command else { panic!("{arguments:?}") };
    assert_eq!(run.command, ["cmd", "--name", "x", "-o", "json"]);
    assert_eq!(arguments.global.name, None);
}

/// Compares the complete help with one file, so that a review shows every change to it. To accept a
/// change, run `UPDATE_GOLDENFILES=1 cargo test -p kvraft-kvctl tests::help`.
#[test]
fn help_matches_the_golden_file() {
    let mut text = command_line().term_width(100).render_help().to_string();
    let mut root = command_line().term_width(100);
    root.build();
    let mut built = Vec::new();
    commands(&root, "kvctl", &mut built);
    for (words, mut command) in built {
        let help = command.render_help();
        text.push_str(&format!("\n──── {words} ────\n\n{help}"));
    }
    let text: String = text.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/kvctl-help.txt");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap_or_default();
    let differs = text.lines().zip(golden.lines()).find(|(now, then)| now != then);
    assert!(text == golden, "the help has changed: {differs:?} (actual, expected)");
}
