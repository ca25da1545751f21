//! Text from keys, values and programs cannot steer a terminal or break a report.

use crate::support::terminal::Terminal;
use crate::support::{Home, TestCluster};

/// Overrides the direction of the text after it.
const OVERRIDE: char = '\u{202e}';

#[test]
fn any_output_of_a_program_gives_a_well_formed_report() {
    let home = Home::new();
    let script = r"kvctl lock a -- true
        printf 'end \357\277\277\357\277\276\1\377\342\200\256.'; false";
    let arguments = ["chaos", "test", "-n", "1", "--junit", "out.xml", "--", "sh", "-c", script];
    let ended = home.in_directory(home.path()).run(&arguments);
    assert!(ended.out.contains(r"\u{202e}") && !ended.out.contains(OVERRIDE), "{}", ended.out);
    let xml = std::fs::read_to_string(home.path().join("out.xml")).unwrap();
    // The production `Char` of XML 1.0, section 2.2.
    let ranges = [' '..='\u{d7ff}', '\u{e000}'..='\u{fffd}', '\u{10000}'..=char::MAX];
    let is_allowed = |c| "\t\n\r".contains(c) || ranges.iter().any(|range| range.contains(&c));
    assert!(xml.contains(r"end \u{ffff}") && xml.chars().all(is_allowed), "{xml:?}");
}

#[test]
#[ignore = "needs tmux"]
fn a_terminal_gets_escapes_and_a_pipe_the_value() {
    let cluster = TestCluster::local(1);
    let value = format!("a{OVERRIDE}b\x1b[2Jc");
    cluster.ok(&["put", "key", &value]);
    assert_eq!(cluster.ok("get key --raw"), value);
    assert!(!cluster.ok("scan").contains(OVERRIDE));
    for command in ["get key", "get key -o json", "export"] {
        let terminal = Terminal::run(&cluster, command, "");
        let screen = terminal.until("the command does not end", |it| it.contains("ended with 0"));
        assert!(screen.contains(r"a\u202eb\u001b[2Jc"), "{screen}");
    }
}
