//! `kvctl console` on a machine with a desktop.

use std::fs;
use std::path::Path;

use crate::console::http::Console;
use crate::support::TestCluster;
use crate::support::programs::write_executable;
use crate::support::terminal::Terminal;
use crate::support::test_directory::TestDirectory;
use crate::support::wait::wait_until;

/// Writes an `xdg-open` into `directory` that saves its arguments and then runs `then`. Returns the
/// environment that selects it.
fn opener(directory: &Path, then: &str) -> String {
    let at = directory.display();
    let script = format!("#!/bin/sh\necho \"$@\" >{at}/arguments\n{then}\n");
    write_executable(&directory.join("xdg-open"), &script);
    format!("PATH={at}:$PATH DISPLAY=:7")
}

#[test]
#[ignore = "needs tmux and curl"]
fn the_page_is_opened_without_the_token_in_process_arguments() {
    let cluster = TestCluster::local(1);
    let console = Console::of(&cluster);
    let directory = TestDirectory::new();
    // The command does not wait for a browser that keeps running.
    let browser = r#"curl -si --noproxy '*' "$1" >"$0.response"; touch "$0.done"; sleep 600"#;
    let terminal = Terminal::run(&cluster, "console", &opener(directory.path(), browser));
    let screen = terminal.until("the process does not exit", |it| it.contains("ended with 0"));
    assert!(screen.contains(&console.address) && !screen.contains("cannot"), "{screen}");
    let read = |name| fs::read_to_string(directory.path().join(name)).unwrap();
    wait_until("nothing is opened", || directory.path().join("xdg-open.done").exists());
    let response = read("xdg-open.response");
    let location = format!("location: http://{}/console#token={}", console.address, console.token);
    assert!(response.contains(&location), "{response}");
    let arguments = read("arguments");
    assert!(!arguments.contains(&console.token), "{arguments}");
}

#[test]
#[ignore = "needs tmux"]
fn a_failure_to_open_the_browser_is_reported_with_a_hint() {
    let cluster = TestCluster::local(1);
    let directory = TestDirectory::new();
    let terminal = Terminal::run(&cluster, "console", &opener(directory.path(), "exit 4"));
    let screen = terminal.until("the process does not exit", |it| it.contains("ended with 0"));
    let words = "xdg-open: exit status: 4): open the address yourself";
    assert!(screen.replace('\n', " ").contains(words), "{screen}");
}
