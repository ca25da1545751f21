//! Every command that needs a quorum explains its failure, in a terminal of 80 columns.

use std::collections::BTreeSet;

use clap::CommandFactory;

use crate::support::TestCluster;
use crate::support::terminal::Terminal;

const READS: &[&str] = &[
    "auth status",
    "auth token --user a:b",
    "du",
    "export",
    "get k",
    "lease ttl 1",
    "role get r",
    "role list",
    "scan",
    "snapshot save backup",
    "user get u",
    "user list",
];

/// Commands that must also say whether their change may take effect.
const WRITES: &[&str] = &[
    "auth disable",
    "auth enable",
    "cas k v --expect-absent",
    "compact 1",
    "del k",
    "import - <<<a/1,1",
    "lease grant 1m",
    "lease revoke 1",
    "put k v",
    "role add r",
    "role delete r",
    "role grant-permission r read k",
    "role revoke-permission r k",
    "txn - <<<$'success:\\nput k v'",
    "user add u --no-password",
    "user delete u",
    "user grant-role u r",
    "user revoke-role u r",
];

/// Commands that fail before they change anything, or that have several steps.
const OTHERS: &[&str] = &[
    "alarm disarm",
    "bench --duration 1s --clients 1",
    "cluster wait --ready",
    "elect e a",
    "leader transfer 2",
    "lease keep-alive 1",
    "lock l -- true",
    "member add",
    "member promote 2",
    "member remove 2",
    "verify",
];

/// Commands, and groups of them, that work without a quorum or wait for one by design.
const EXEMPT: &str = "alarm list, audit, certs, chaos, check, cluster, completions, config, \
    console, defrag, doctor, down, env, heal, help, learn, lease list, log, logs, member list, \
    member retain, node, ops, replay, sim, snapshot convert, snapshot inspect, snapshot now, \
    snapshot restore, status, top, up, user passwd, version, watch";

fn names(command: &clap::Command, parent: &str) -> BTreeSet<String> {
    let of_child = |child: &clap::Command| {
        let name = format!("{parent}{} ", child.get_name());
        if child.has_subcommands() { names(child, &name) } else { [name].into() }
    };
    command.get_subcommands().flat_map(of_child).collect()
}

#[test]
fn no_command_is_left_out() {
    let mut missing = names(&kvraft_kvctl::Arguments::command(), "");
    let lines = [READS, WRITES, OTHERS].concat();
    missing.retain(|name| !lines.iter().any(|line| format!("{line} ").starts_with(name)));
    missing.retain(|name| !EXEMPT.split(", ").any(|group| name.starts_with(&format!("{group} "))));
    assert!(missing.is_empty(), "{missing:?}");
}

/// Returns what is wrong with the output of `line`.
fn flaw(line: &str, printed: &str) -> Option<&'static str> {
    let words = Vec::from_iter(printed.split_whitespace()).join(" ");
    let outcomes = words.matches("no effect").count() + words.matches("take effect").count();
    if printed.lines().any(|it| it.trim_end().chars().count() > 80) {
        Some("a line is too long")
    } else if words.matches("nodes 2 and 3 are down").count() != 1 {
        Some("the diagnosis does not appear once")
    } else if !words.contains(" node start 2 3") {
        Some("the remedy is missing")
    } else if outcomes > 1 || outcomes == 0 && WRITES.contains(&line) {
        Some("the outcome does not appear once")
    } else {
        None
    }
}

#[test]
#[ignore = "needs tmux"]
fn each_failure_has_the_diagnosis_the_remedy_and_the_outcome_once() {
    let cluster = TestCluster::local(3);
    cluster.ok("node stop 2,3");
    let start = |line: &'static str| {
        let command = Vec::from_iter(line.split(' ').take(2).filter(|it| !it.starts_with('-')));
        let command = command.join(" ");
        let has_timeout = cluster.ok(&format!("{command} --help")).contains("--timeout <");
        let timeout = if has_timeout { "--timeout 2s" } else { "" };
        let (name, rest) = line.split_once(" -- ").unwrap_or((line, ""));
        let rest = if rest.is_empty() { String::new() } else { format!("-- {rest}") };
        let terminal = Terminal::shell(&cluster);
        terminal.type_line(&format!("clear; kvctl {name} {timeout} {rest}; echo ended with $?."));
        (line, terminal)
    };
    let terminals = Vec::from_iter([READS, WRITES, OTHERS].concat().into_iter().map(start));
    let mut flaws = Vec::new();
    for (line, terminal) in terminals {
        let has_failed =
            |it: &str| ["1", "3", "5"].iter().any(|code| it.contains(&format!("with {code}.")));
        terminal.until(line, has_failed);
        let printed = format!("\n{}", terminal.printed_lines());
        let printed = &printed[printed.find("\nerror:").expect(&printed)..];
        flaws
            .extend(flaw(line, printed).map(|it| format!("{line}: {it}:\n{}", printed.trim_end())));
    }
    assert!(flaws.is_empty(), "{}", flaws.join("\n\n"));
}
