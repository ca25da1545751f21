//! `kvctl top` in a terminal of 80 columns and 24 lines, driven by its keys.

use crate::support::terminal::Terminal;
use crate::support::{Kind, TestCluster};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Returns a node's line on the screen.
fn line(screen: &str, node: u64) -> &str {
    let is = |line: &&str| line.trim_start_matches(['>', ' ']).starts_with(&format!("{node} "));
    screen.lines().find(is).unwrap_or_default()
}

#[test]
#[ignore = "needs tmux"]
fn the_leader_is_paused_by_a_key_and_another_one_leads() {
    let cluster = TestCluster::local(3);
    let leader = cluster.leader();
    let terminal = Terminal::run(&cluster, "top", "");
    let leads = format!("node {leader} leads");
    let screen = terminal.until("no node leads", |it| it.contains(&leads) && it.contains("ready"));
    assert!(line(&screen, leader).contains("leader"), "{screen}");
    assert!(screen.lines().all(|line| line.chars().count() <= 80), "{screen}");
    for word in ["no active faults", "BELIEVES", "LINKS", "EVENTS", "q quit"] {
        assert!(screen.contains(word), "no {word}:\n{screen}");
    }

    terminal.press(&leader.to_string());
    terminal.press("p");
    terminal.until("the node is not paused", |it| line(it, leader).contains("paused"));
    terminal.until("no other node leads", |it| {
        let others = (1..=3).filter(|id| *id != leader);
        others.into_iter().any(|id| it.contains(&format!("node {id} leads")))
    });
    terminal.until("the cluster is not degraded", |it| it.contains("degraded: 2 of 3"));
    terminal.press("r");
    terminal.until("the node does not resume", |it| line(it, leader).contains("running"));
    // The screen shows a fault, and a summary after it is healed.
    terminal.press("i");
    terminal.until("no fault is seen", |it| it.contains("FAULTS") && it.contains("CUT"));
    terminal.press("h");
    terminal.until("there is no receipt", |it| it.contains("committed, "));
    terminal.until("the fault is still there", |it| it.contains("no active faults"));
    terminal.press("p");
    terminal.until("the node is not paused", |it| line(it, leader).contains("paused"));
    terminal.press("h");
    terminal
        .until("the node is not resumed", |it| it.contains(&format!("the pause of node {leader}")));
    terminal.press("?");
    terminal.until("no keys are shown", |it| it.contains("transfer leadership to it"));
    terminal.press("Escape");
    // A key that is read together with Escape counts as one key with Alt.
    terminal.until("the help stays open", |it| !it.contains("transfer leadership to it"));
    terminal.press("q");
    terminal.until("the process does not exit", |it| it.contains("ended with 0"));
}

#[test]
#[ignore = "needs tmux and etcd"]
fn the_header_names_the_engine_etcd() {
    let cluster = TestCluster::start(Kind::Etcd, 1);
    let terminal = Terminal::run(&cluster, "top", "");
    terminal.until("the engine is not named", |it| it.starts_with("default (etcd) node 1 leads"));
}

#[test]
#[ignore = "needs tmux"]
fn the_last_two_minutes_are_shown_from_the_start() {
    let cluster = TestCluster::local(1);
    cluster.ok("bench --duration 2s --clients 4");
    let terminal = Terminal::run(&cluster, "top", "");
    let has_history = |line: &str| line.contains("2 min") && line.contains('█');
    let screen = terminal.until("the past is empty", |it| it.lines().any(has_history));
    assert!(screen.lines().all(|line| line.chars().count() <= 80), "{screen}");
    terminal.press("q");
}

#[test]
#[ignore = "needs tmux"]
fn ascii_mode_without_colours_shows_the_same_information() {
    let cluster = TestCluster::local(1);
    let terminal = Terminal::run(&cluster, "top --ascii", "NO_COLOR=1 TERM=vt100");
    let screen = terminal.until("no node leads", |it| it.contains("node 1 leads"));
    assert!(screen.is_ascii(), "{screen}");
    cluster.ok("cluster down");
    terminal.until("the screen still shows a healthy cluster", |it| {
        it.contains("UNKNOWN: no supervisor")
    });
    terminal.press("C-c");
    terminal.until("the process does not exit", |it| it.contains("ended with 0"));
}

#[test]
#[ignore = "needs tmux"]
fn an_unresponsive_supervisor_is_reported_and_keys_still_work() {
    let cluster = TestCluster::local(1);
    let pid = cluster.json("cluster status")["supervisor_pid"].as_i64().unwrap();
    let signal = |signal| kill(Pid::from_raw(pid as i32), signal).unwrap();
    let terminal = Terminal::run(&cluster, "top", "");
    terminal.until("no node leads", |it| it.contains("node 1 leads") && it.contains("ready"));
    signal(Signal::SIGSTOP);
    terminal.press("?");
    terminal.until("keys have no effect", |it| it.contains("transfer leadership to it"));
    terminal.press("Escape");
    terminal.until("the screen still shows a healthy cluster", |it| {
        it.contains("UNKNOWN: no supervisor")
    });
    signal(Signal::SIGCONT);
    terminal.until("the screen does not show a healthy cluster", |it| {
        it.contains("ready") && !it.contains("UNKNOWN") && it.contains("node 1 leads")
    });
    terminal.press("q");
    terminal.until("the process does not exit", |it| it.contains("ended with 0"));
}

#[test]
#[ignore = "needs tmux"]
fn only_refusals_by_the_quorum_guard_can_be_overridden() {
    let cluster = TestCluster::builder(Kind::Local, 1).setting("protected = true").start();
    let terminal = Terminal::run(&cluster, "top", "");
    terminal.until("no node leads", |it| it.contains("node 1 leads") && it.contains("ready"));
    terminal.press("s");
    terminal.until("no guard", |it| it.contains("stop node 1: ") && it.contains("(y: do it"));
    terminal.press("y");
    terminal.until("the node is not stopped", |it| line(it, 1).contains("stopped"));
    terminal.press("k");
    let screen = terminal.until("it is killed", |it| it.contains("no process to kill"));
    assert!(!screen.contains("(y:"), "{screen}");
    terminal.press("q");
    terminal.until("the process does not exit", |it| it.contains("ended with 0"));
}
