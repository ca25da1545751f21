//! `kvctl chaos test` as a gate in CI: suites, known failures, saved scenarios and evidence.

use std::fs;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::words;
use crate::support::wait::wait_until;
use crate::support::{CommandOutput, Home, decode_output};

const HEAD: &str = "name = 't'\nteaches = 't'\nnodes = 1\nlasts = '1m'\nclients = ['app', 'a']\n";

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

/// Returns the lines under a label of the results, without the first one.
fn printed_file(output: &str, label: &str) -> String {
    let lines = output.lines().skip_while(|line| !line.starts_with(label)).skip(1);
    let own = lines.take_while(|line| !line.starts_with(char::is_alphabetic));
    own.map(|line| format!("{}\n", line.trim())).collect()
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
    assert_eq!(fs::read_to_string(saved.path()).unwrap(), printed_file(&found, "saved:"));

    let entry = printed_file(&found, "accept:");
    write(&home, "known.toml", &entry);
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
fn a_missing_stale_or_broken_file_of_results_is_named() {
    let home = Home::new();
    for (script, text) in [
        ("true", "did not write r.xml"),
        ("echo '<testsuite><testcase' >r.xml", "r.xml is not JUnit XML"),
        ("true", "r.xml is from before this run"),
    ] {
        let script = format!("kvctl lease grant 60; {script}");
        let result = run_json(&home, 1, "-n 1 --results r.xml -- sh -c", &[&script]);
        assert!(result["summary"].as_str().unwrap().contains(text), "{result}");
    }
}

#[test]
fn a_failure_is_not_blamed_on_a_fault_that_never_fired() {
    let home = Home::new();
    let script = "echo >>runs; [ $(wc -l <runs) != 2 ] && kvctl lease grant 60";
    let result = run_json(&home, 5, "-n 1 --runs 1 --faults lose-response -- sh -c", &[script]);
    assert_eq!(result["unconfirmed"][0]["remark"], "its fault never fired");
}

#[test]
#[ignore = "slow"]
fn a_service_that_crashes_is_reported_and_gets_time_to_catch_up() {
    let home = Home::new();
    let step = "[[step]]\ndo = 'client lose-request a --reset --method LeaseGrant'";
    write(&home, "s.toml", &format!("{HEAD}{step}"));
    // After its crash, the service starts again only when the command has ended.
    let service = "a=cd $KVRAFT_HOME; kvctl put state old
        kvctl lease grant 60 --timeout 1s || { echo panic; touch done; exit 139; }
        kvctl put state new; touch done; exec sleep 300";
    let script = "until [ -e $KVRAFT_HOME/done ]; do sleep 0.05; done";
    let more = ["--service", service, "--", "sh", "-c", script];
    let result = run_json(&home, 0, "--scenario s.toml --fail-on-findings", &more);
    let exit = &result["service_exits"][0]["text"];
    assert_eq!(exit, "a exited with code 139 after `panic`, and was started again");
}

#[test]
fn a_pause_finds_the_process_of_a_client() {
    let home = Home::new();
    let step = "[[step]]\nwhen = '1 Watch call by a'\ndo = 'service pause a'\nfor = '1m'";
    write(&home, "s.toml", &format!("{HEAD}{step}"));
    let script = r#"eval "$(kvctl env --client a)"; kvctl watch k & watcher=$!
        [ -e second ] || { touch second; kvctl lease grant 60; exit; }
        until grep -q 'State:.T' /proc/$watcher/status; do sleep 0.05; done"#;
    let result = run_json(&home, 0, "--scenario s.toml --timeout 30s -- sh -c", &[script]);
    assert_eq!(result["runs"][1]["faults"], json!([{ "what": "service pause a", "fired": true }]));
}

#[test]
#[ignore = "slow"]
fn a_first_run_without_calls_shows_its_output() {
    let home = Home::new();
    let errors = home.path().join("errors");
    let mut command = home.command("chaos test -n 1 -- sh -c");
    command.arg("echo cannot connect; exec sleep 300").current_dir(home.path());
    let mut child =
        command.stdout(Stdio::null()).stderr(fs::File::create(&errors).unwrap()).spawn().unwrap();
    wait_until("the output is not shown", || {
        fs::read_to_string(&errors).unwrap().contains("cannot connect")
    });
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
}

#[test]
fn the_report_is_written_if_a_signal_arrives_twice_as_under_timeout() {
    let home = Home::new();
    let script = "kvctl lease grant 60; [ -e first ] && touch second && sleep 300; touch first";
    let mut command = home.command("chaos test -n 1 --faults delay --report r.html -- sh -c");
    let mut child = command.arg(script).current_dir(home.path()).spawn().unwrap();
    wait_until("the second run does not begin", || home.path().join("second").exists());
    for _ in 0..2 {
        kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
        // The kernel merges two signals that arrive together.
        wait_until("the signal stays pending", || {
            let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
            status.contains("ShdPnd:\t0000000000000000")
        });
    }
    child.wait().unwrap();
    assert!(fs::read_to_string(home.path().join("r.html")).unwrap().contains("did not finish"));
}
