//! `kvctl chaos test`, with shell scripts as the programs. `tests/application` has real ones.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::words;
use crate::support::wait::wait_until;
use crate::support::{Home, decode_output};
use kvraft_process::Identity;

const HEAD: &str = "name = 't'\nteaches = 't'\nnodes = 1\nlasts = '1m'\nclients = ['app']\n";

/// Writes one key through etcd's API, which kvctl uses for a lock.
const WRITE: &str = "kvctl lock '<b>' -- true";

fn test(home: &Home, code: i32, options: &str, script: &str) -> Value {
    let line = format!("chaos test -o json --repeat 1 {options} -- sh -c");
    let output = home.command(&words(&line)).arg(script).current_dir(home.path()).output();
    let output = decode_output(output.unwrap());
    assert_eq!(output.code, code, "{}{}", output.out, output.err);
    serde_json::from_str(&output.out).unwrap()
}

fn read(result: &Value, file: &str) -> String {
    fs::read_to_string(result[file].as_str().unwrap()).unwrap()
}

#[test]
#[ignore = "slow"]
fn a_failure_is_reduced_saved_and_reported() {
    let home = Home::new();
    let needed = "client lose-response app --method LeaseGrant --reset --count all";
    let steps = ["client delay app 1ms", needed, "client rate app 1MB"];
    let steps = steps.map(|it| format!("[[step]]\ndo = '{it}'\nfor = '1m'\n")).concat();
    fs::write(home.path().join("s.toml"), format!("{HEAD}{steps}")).unwrap();
    let script = "echo '<script>'; kvctl lease grant 60 --timeout 1s";
    let result = test(&home, 4, "--scenario s.toml", script);
    assert_eq!(result["faults"], json!([needed]));
    assert_eq!(result["reproduced"], json!({ "failures": 1, "runs": 1 }));
    assert!(
        home.ok(&["chaos", "lint", result["scenario"].as_str().unwrap()])
            .contains("no named clients")
    );
    assert!(read(&result, "junit").contains("<failure"));
    let report = read(&result, "report");
    assert!(report.contains("response withheld") && report.contains("<td>&lt;script>"));
    assert!(!report.contains("<script"));
}

#[test]
fn the_setup_comes_first_and_its_failure_is_shown() {
    let home = Home::new();
    let arguments = |setup| ["chaos", "test", "-n", "1", "--setup", setup, "--", "false"];
    let error = home.fails(1, &arguments("kvctl put a 1 && kvctl get a -o json && exit 3"));
    assert!(error.contains("--setup failed with exit code 3") && error.contains('}'), "{error}");
    let output = home.run(&arguments("true"));
    assert!(output.out.contains("Without any fault, the command failed"), "{}", output.out);
}

#[test]
fn a_run_that_tests_nothing_is_no_pass() {
    let home = Home::new();
    let step = "[[step]]\ndo = 'client lose-response app --key typo'";
    fs::write(home.path().join("s.toml"), format!("{HEAD}{step}").replace("1m", "1s")).unwrap();
    for (code, options, script, text) in [
        (1, "-n 1", "exit 7", "Without any fault, the command failed with exit code 7"),
        (1, "-n 1 --timeout 200ms", "exec yes", "hung"),
        (5, "-n 1", "true", "never connected"),
        (5, "-n 1 --faults compact-watch", WRITE, "None of the faults applies"),
        (5, "--scenario s.toml", WRITE, "a fault never fired"),
    ] {
        let result = test(&home, code, options, script);
        assert!(result["summary"].as_str().unwrap().contains(text), "{result}");
        assert!(!read(&result, "junit").contains(r#"failures="0" errors="0""#), "{script}");
        assert!(!read(&result, "report").contains(">Passed<"), "{script}");
    }
    let file = home.path().join("s.toml");
    let run = home.run(&["chaos", "run", "--up", file.to_str().unwrap()]);
    assert!(run.code == 5 && run.out.contains("never fired"), "{}", run.out);
}

#[test]
#[ignore = "needs curl"]
fn values_are_recorded_only_on_request() {
    let home = Home::new();
    let script = r#"until curl -s $ETCDCTL_ENDPOINTS/v3/kv/put \
        -fd '{"key":"aw==","value":"c2VjcmV0"}'
        do :; done"#;
    for (option, is_shown) in [("", false), ("--values", true)] {
        let result = test(&home, 0, &format!("-n 1 --runs 1 --faults error {option}"), script);
        assert_eq!(read(&result, "report").contains("secret"), is_shown);
    }
}

#[test]
fn a_fault_is_not_blamed_for_what_an_earlier_run_has_left() {
    let home = Home::new();
    let script = format!("until {WRITE}; do :; done; mkdir results");
    let result = test(&home, 1, "-n 1 --faults error", &script);
    assert_eq!(result["verdict"], "fails-without-faults");
    assert!(result["summary"].as_str().unwrap().contains("no fault is to blame"), "{result}");
}

#[test]
#[ignore = "slow"]
fn giving_up_at_an_error_does_not_end_the_search() {
    let home = Home::new();
    let options = "-n 1 --runs 2 --jobs 2 --faults lose-request";
    let script = "kvctl lease grant 60 --timeout 3s";
    let result = test(&home, 4, options, script);
    assert_eq!(result["failure"], "gave-up", "{result}");
    assert_eq!(result["failures"][0]["runs"], 2, "{result}");
    let allowed = test(&home, 0, &format!("{options} --allow-giving-up"), script);
    assert_eq!(allowed["coverage"]["phases"][0]["tried"], 2, "{allowed}");
}

#[test]
#[ignore = "needs curl"]
fn a_finding_is_reported_if_the_command_passes_and_can_fail_it() {
    let home = Home::new();
    let script = r#"until curl -s $ETCDCTL_ENDPOINTS/v3/kv/put -fd '{"key":"aw=="}'; do :; done"#;
    let passed = test(&home, 0, "-n 1 --runs 1", script);
    assert_eq!(passed["suspicious"][0]["kind"], "applied-twice", "{passed}");
    let failed = test(&home, 4, "-n 1 --runs 1 --fail-on-findings", script);
    assert!(read(&failed, "junit").contains("<failure"));
    assert!(read(&failed, "scenario").contains("lose-response"));
}

#[test]
fn a_call_triggers_the_fault_of_a_service_which_ends_before_the_final_check() {
    let home = Home::new();
    let step = "[[step]]\nwhen = '1 LeaseGrant call by app'\ndo = 'service kill a'\nfor = '1m'";
    fs::write(home.path().join("s.toml"), format!("{HEAD}{step}")).unwrap();
    // Each run has its own home. The first one finds no file `second`, and expects no fault.
    let service =
        "a=echo $$ >$KVRAFT_HOME/new; mv $KVRAFT_HOME/new $KVRAFT_HOME/pid; exec sleep 300";
    let script = "until pid=$(cat $KVRAFT_HOME/pid); do sleep 0.05; done; kvctl lease grant 60
        if [ -e second ]; then while kill -0 $pid; do sleep 0.05; done; fi; touch second";
    let check = "until kill -0 $(cat $KVRAFT_HOME/pid); do sleep 0.05; done; echo converged";
    let mut command = home.command("chaos test -o json --scenario s.toml --timeout 30s");
    command.args(["--service", service, "--final-check", check, "--", "sh", "-c", script]);
    let output = decode_output(command.current_dir(home.path()).output().unwrap());
    assert_eq!(output.code, 0, "{}{}", output.out, output.err);
    let result: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!(result["runs"][1]["faults"], json!([{ "what": "service kill a", "fired": true }]));
    assert!(read(&result, "report").contains("<td>converged"));

    let file = home.path().join("s.toml");
    let file = file.to_str().unwrap();
    for line in ["chaos run --up", "sim --scenario"] {
        let error = home.fails(2, &[&words(line)[..], &[file]].concat());
        assert!(error.contains("kvctl chaos test --scenario"), "{error}");
    }
    let error = home.fails(2, &["chaos", "test", "--scenario", file, "--", "true"]);
    assert!(error.contains("there is no service `a`"), "{error}");
}

#[test]
fn a_service_that_exits_and_a_taken_port_are_reported_as_that() {
    let home = Home::new();
    let result = test(&home, 1, "-n 1 --service a=false", "sleep 300");
    assert!(
        result["summary"].as_str().unwrap().contains("service a exited with code 1"),
        "{result}"
    );

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let line = format!("chaos test -n 1 --client-port {port} -- true");
    let error = home.fails(1, &words(&line));
    assert!(error.contains(&format!("127.0.0.1:{port} is taken")), "{error}");
}

#[test]
fn no_service_stays_paused_after_an_interrupted_or_killed_test() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let home = Home::new();
        let step = "[[step]]\nwhen = '1 LeaseGrant call by a'\ndo = 'service pause a'\nfor = '1m'";
        fs::write(home.path().join("s.toml"), format!("{HEAD}{step}")).unwrap();
        let service = "a=echo $$ >new; mv new pid; kvctl lease grant 60; exec sleep 300";
        let script = "if [ -e second ]; then sleep 300; fi; kvctl lease grant 60; touch second";
        let mut command = home.command("chaos test --scenario s.toml --junit out.xml");
        command.args(["--service", service, "--", "sh", "-c", script]).current_dir(home.path());
        let mut child = command.spawn().unwrap();
        let service = || {
            let pid = fs::read_to_string(home.path().join("pid")).ok()?;
            Identity::of(pid.trim().parse().unwrap()).unwrap()
        };
        wait_until("the service is not paused", || service().is_some_and(|it| it.is_stopped()));
        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        child.wait().unwrap();
        wait_until("the service is left", || service().is_none());
        let junit = fs::read_to_string(home.path().join("out.xml")).unwrap();
        assert_eq!(junit.contains("without faults"), signal == Signal::SIGINT);
    }
}

#[test]
fn no_descendant_outlives_an_interrupted_or_killed_test() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let home = Home::new();
        let daemon = "trap '' TERM; echo $$ $KVRAFT_HOME >new; mv new started; exec sleep 300";
        let mut command = home.command("chaos test -n 1 -- sh -c");
        command.args(["(setsid sh -c \"$0\" &); sleep 300", daemon]).current_dir(home.path());
        let (mut child, file) = (command.spawn().unwrap(), home.path().join("started"));
        wait_until("the command does not start", || file.exists());
        let text = fs::read_to_string(file).unwrap();
        let (pid, directory) = text.trim().split_once(' ').unwrap();
        let is_clean = || {
            Identity::of(pid.parse().unwrap()).unwrap().is_none() && !fs::exists(directory).unwrap()
        };
        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        let code = child.wait().unwrap().code();
        assert!(signal == Signal::SIGKILL || (code == Some(130) && is_clean()));
        wait_until("something is left", is_clean);
    }
}

#[test]
fn the_patroni_scenario_is_valid_and_needs_its_list_of_clients() {
    let home = Home::new();
    let shipped = concat!(env!("CARGO_MANIFEST_DIR"), "/ops/scenarios/applications/patroni.toml");
    home.ok(&["chaos", "lint", shipped]);
    let file = home.path().join("s.toml");
    fs::write(&file, fs::read_to_string(shipped).unwrap().replace("cut pg-a", "cut pg-c")).unwrap();
    let output = home.run(&["chaos", "lint", file.to_str().unwrap()]).out;
    assert!(output.contains("`pg-c` is not a node or a client"), "{output}");
}
