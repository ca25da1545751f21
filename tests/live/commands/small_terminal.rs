//! The commands of a demonstration in a terminal of 80 columns and 24 rows.

use crate::support::node_limit;
use crate::support::terminal::Terminal;
use crate::support::wait::wait_for;
use crate::support::{Home, TestCluster};

fn last_screen(terminal: &Terminal) -> String {
    terminal.until("the command does not end", |it| it.contains("ended with 0"))
}

/// Returns the lines from the one that begins with `title`.
fn lines_from<'s>(screen: &'s str, title: &str) -> Vec<&'s str> {
    let lines = Vec::from_iter(screen.lines().skip_while(|line| !line.starts_with(title)));
    assert!(!lines.is_empty(), "no line begins with {title}:\n{screen}");
    lines
}

#[test]
#[ignore = "needs tmux"]
fn each_row_of_a_table_takes_one_line_and_a_pipe_gets_every_column() {
    node_limit::reserve(5);
    let home = Home::new();
    // The cluster ends with this terminal.
    let terminal = Terminal::run(&home, "cluster up -n 5", "");
    let screen = last_screen(&terminal);
    let table = lines_from(&screen, "NODE");
    for (node, row) in (1..).zip(&table[1..=5]) {
        assert!(row.starts_with(&format!("{node}     running")), "{screen}");
    }
    assert!(table[0].contains("COMMIT") && !table[0].contains("ENDPOINT"), "{screen}");
    assert!(home.ok("cluster status").contains("RESTARTS  ENDPOINT\n"));

    let screen = last_screen(&Terminal::run(&home, "member list", ""));
    assert!(lines_from(&screen, "ID")[5].starts_with("5 "), "{screen}");
}

#[test]
#[ignore = "needs tmux"]
fn top_shows_every_link_of_seven_nodes_and_the_end_of_an_event() {
    let cluster = TestCluster::local(7);
    cluster.ok(&["chaos", "partition", "1,2,3|4,5,6,7", "--by", "the last word"]);
    let terminal = Terminal::run(&cluster, "top", "");
    terminal.until("the event is cut", |it| it.contains("word") && it.contains("write 0/s"));
    terminal.press("Tab");
    terminal.until("a link is missing", |it| it.contains("→ 7") && it.matches("CUT").count() == 24);
}

#[test]
#[ignore = "needs tmux"]
fn the_timeline_every_guarantee_and_the_verdict_stay_on_the_screen() {
    let cluster = TestCluster::local(3);
    let verify = "verify --duration 3s --rate 100 --faults none 2>/dev/null";
    let screen = last_screen(&Terminal::run(&cluster, verify, ""));
    assert!(lines_from(&screen, "valid: ")[1].contains("ended with"), "{screen}");
    let timeline = lines_from(&screen, "faults");
    assert_eq!(timeline[0], format!("faults  {}", "·".repeat(72)));
    assert!(timeline[1].ends_with(&cluster.leader().to_string()), "{screen}");
    assert!(timeline[2].contains('█') && screen.contains("report: "), "{screen}");
    for text in ["linearizability    no read was stale", "not tested         read at a cut-off"] {
        assert!(screen.contains(text), "{screen}");
    }
}

#[test]
#[ignore = "needs tmux"]
fn a_violation_stays_on_the_screen_from_its_timeline_to_its_reason() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos isolate minority");
    let verify = "verify --duration 3s --rate 100 --faults none --reads stale 2>/dev/null";
    let terminal = Terminal::run(&cluster, verify, "");
    let screen = terminal.until("the command does not end", |text| text.contains("ended with 4"));
    for text in ["█ fault", "VIOLATED", "is violated:", "report: ", "violation: "] {
        assert!(screen.contains(text), "{screen}");
    }
}

#[test]
#[ignore = "needs tmux"]
fn long_help_goes_to_the_pager_with_its_prose_wrapped() {
    let home = Home::new();
    let pager = "PAGER='cat >$KVRAFT_HOME/paged'";
    let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
    let is_wide_prose = |line: &str| !line.starts_with(' ') && line.chars().count() > 80;
    for command in ["help runbook two-leaders", "du --help"] {
        last_screen(&Terminal::run(&home, command, &format!("NO_COLOR=1 {pager}")));
        let paged = std::fs::read_to_string(home.path().join("paged")).unwrap();
        let piped = home.ok(command);
        assert!(piped.lines().any(is_wide_prose) && !paged.lines().any(is_wide_prose), "{paged}");
        assert_eq!(words(&paged), words(&piped));
    }
}

#[test]
#[ignore = "needs tmux"]
fn top_shows_the_diagnosis_its_remedy_and_the_failures_of_one_client() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos isolate 1");
    let _client = Terminal::start(&cluster, "while :; do kvctl get a --node 1 --timeout 1s; done");
    let texts = ["node 1 is cut off; writes continue", "kvctl chaos heal", "fail 0."];
    let terminal = Terminal::run(&cluster, "top", "");
    terminal.until("a part is missing", |it| texts.iter().all(|text| it.contains(text)));
}

#[test]
#[ignore = "needs tmux"]
fn a_search_leaves_no_progress_line() {
    node_limit::reserve(3);
    let home = Home::new();
    let test = "kvctl put a 1; until [ -e $GATE ]; do sleep 0.05; done";
    let search = format!("chaos test --runs 1 --faults delay -- sh -c '{test}'");
    let terminal = Terminal::run(&home, &search, "GATE=$KVRAFT_HOME/gate");
    let has_progress = |screen: &str| {
        ["without faults (", "run 1 of 1 ("].iter().any(|text| screen.contains(text))
    };
    terminal.until("no progress is shown", has_progress);
    std::fs::write(home.path().join("gate"), "").unwrap();
    let screen = terminal.until("the search does not end", |it| it.contains("ended with"));
    assert!(screen.contains("without faults: passed") && !has_progress(&screen), "{screen}");
}

#[test]
#[ignore = "needs tmux and Prometheus"]
fn an_alert_keeps_its_runbook_when_that_column_does_not_fit() {
    let cluster = TestCluster::local(3);
    cluster.ok("ops up --no-grafana --windows short");
    cluster.ok("chaos kill 2");
    wait_for(|| {
        let status = cluster.ok("ops status");
        status.contains("KvraftMemberDown").then_some(()).ok_or(status)
    });
    let screen = last_screen(&Terminal::run(&cluster, "ops status", ""));
    assert!(screen.contains("next: kvctl help runbook member-down\n"), "{screen}");
}
