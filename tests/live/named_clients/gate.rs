//! `kvctl chaos test` as a gate in CI: suites, known failures, saved scenarios and evidence.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{CommandOutput, Home, decode_output, wait_until};

/// Name that a shell would split and run.
const ODD_NAME: &str = "counts $(touch injected) 'once'";

/// Runner with three tests. Its arguments are the file for the results, and the name of one test.
const RUNNER: &str = r#"
counts="counts \$(touch injected) 'once'"
run() {
    printf '<testcase name="%s">' "$1"
    case $1 in
    "$counts")
        until kvctl lease grant 60 --timeout 1s >&2; do :; done
        leases=$(kvctl lease list -o name | wc -l)
        [ -e fixed ] || [ "$leases" = 1 ] || echo "<failure message='$leases leases'/>" ;;
    broken) echo '<failure/>' ;;
    esac
    echo '</testcase>'
}
{
    echo '<testsuite>'
    for name in "$counts" idle broken; do [ "${2:-$name}" != "$name" ] || run "$name"; done
    echo '</testsuite>'
} >"$1"
"#;

fn run(home: &Home, code: i32, options: &str, more: &[&str]) -> CommandOutput {
    let mut command = home.command(&format!("chaos test {options}"));
    let output = decode_output(command.args(more).current_dir(home.path()).output().unwrap());
    assert_eq!(output.code, code, "{}{}", output.out, output.err);
    output
}

fn run_json(home: &Home, code: i32, options: &str, more: &[&str]) -> Value {
    serde_json::from_str(&run(home, code, &format!("-o json {options}"), more).out).unwrap()
}

fn write(home: &Home, name: &str, text: &str) {
    fs::write(home.path().join(name), text).unwrap();
}

#[test]
fn a_failure_of_one_test_is_found_saved_accepted_and_guarded() {
    let home = Home::new();
    write(&home, "runner", RUNNER);
    let suite = ["--each-test", "sh runner {results} {name}", "--", "sh", "runner", "{results}"];
    let search = "-n 1 --seed 1 --repeat 0 --faults lose-response";
    let found = run(&home, 4, &format!("{search} --runs 1 --save saved/"), &suite).out;
    assert!(found.contains(&format!("test:    {ODD_NAME}")), "{found}");
    assert!(found.contains("message: 2 leases") && found.contains("response withheld"), "{found}");
    assert!(!home.path().join("injected").exists());
    let saved = fs::read_dir(home.path().join("saved")).unwrap().next().unwrap().unwrap();
    let (_, results) = found.rsplit_once("\n\n").unwrap();
    assert!(results.lines().count() <= 10 && results.contains("--scenario saved/"), "{found}");

    let repeated = run_json(&home, 4, "--scenario saved --repeat 0", &suite);
    let entry = repeated["bugs"][0]["accept"].as_str().unwrap();
    assert!(fs::read_to_string(repeated["report"].as_str().unwrap()).unwrap().contains(entry));
    write(&home, "known.toml", entry);
    let gate = "--scenario saved --repeat 0 --accept known.toml";
    assert!(run(&home, 2, gate, &suite).err.contains("needs a `reason`"));
    write(&home, "known.toml", &entry.replace(r#"reason = """#, "reason = 'issue 7'"));
    assert_eq!(run_json(&home, 0, gate, &suite)["accepted"][0]["remark"], "issue 7");
    write(&home, "runner", &RUNNER.replace("$leases leases", "another failure"));
    assert_eq!(run_json(&home, 4, gate, &suite)["test"], ODD_NAME);

    write(&home, "fixed", "");
    assert!(run(&home, 0, gate, &suite).out.contains("unseen:  known failure 1: issue 7"));
    let text = fs::read_to_string(saved.path()).unwrap();
    write(&home, "saved/renamed.toml", &text.replace("counts", "counted"));
    let stale = run(&home, 5, gate, &suite).out;
    assert!(stale.contains("no such test") && stale.contains("saved/renamed.toml"), "{stale}");
}

#[test]
#[ignore = "slow"]
fn tests_that_make_no_call_or_fail_by_themselves_are_skipped() {
    let home = Home::new();
    write(&home, "runner", RUNNER);
    write(&home, "fixed", "");
    let suite = ["--each-test", "sh runner r.xml {name}", "--", "sh", "runner", "r.xml"];
    let result = run_json(&home, 0, "-n 1 --faults error --results r.xml", &suite);
    let tests = result["tests"].as_array().unwrap();
    let skipped = |name: &str| &tests.iter().find(|it| it["test"] == name).unwrap()["skipped"];
    assert_eq!(skipped("idle"), "no-call");
    assert_eq!(skipped("broken"), "fails-without-faults");
    assert!(skipped(ODD_NAME).is_null(), "{result}");
}

#[test]
#[ignore = "slow"]
fn a_first_run_without_calls_shows_its_output() {
    let home = Home::new();
    let line = "chaos test -n 1 -- sh -c 'echo cannot connect; exec sleep 300'";
    let child = home.in_directory(home.path()).spawn(line);
    child.wait_for_output("cannot connect");
    let ended = child.interrupt();
    assert!(ended.code == 130 && ended.err.contains("cannot connect"), "{ended:?}");
}

#[test]
fn the_report_is_written_if_a_signal_arrives_twice_as_under_timeout() {
    let home = Home::new();
    let script = "kvctl lease grant 60; [ -e first ] && touch second && sleep 300; touch first";
    let line = format!("chaos test -n 1 --faults delay --report r.html -- sh -c '{script}'");
    let child = home.in_directory(home.path()).spawn(&line);
    wait_until("the second run does not begin", || home.path().join("second").exists());
    for _ in 0..2 {
        child.signal(Signal::SIGINT);
        // The kernel merges two signals that arrive together.
        wait_until("the signal stays pending", || {
            let status = fs::read_to_string(format!("/proc/{}/status", child.pid())).unwrap();
            status.contains("ShdPnd:\t0000000000000000")
        });
    }
    child.wait_for_exit();
    assert!(fs::read_to_string(home.path().join("r.html")).unwrap().contains("did not finish"));
}
