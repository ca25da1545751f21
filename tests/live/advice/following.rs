//! Provokes advice, and copies the suggested commands into a shell.

use serde_json::Value;

use crate::support::suggestions::commands_in;
use crate::support::{Caller, CommandOutput, wait_for, wait_until};

pub fn put_large(user: &Caller) -> CommandOutput {
    user.run_with("put large -", &[0; 100_000])
}

/// Overwrites one key until the store refuses that. Returns the refusal.
pub fn fill(user: &Caller) -> String {
    wait_for(|| {
        let mut puts = std::iter::repeat_with(|| put_large(user));
        let said = puts.find(|ended| ended.code != 0).unwrap().err;
        if said.contains("space exceeded") { Ok(said) } else { Err(said) }
    })
}

/// Runs the commands that `output` suggests, each once.
#[track_caller]
pub fn follow(user: &Caller, output: &str) {
    run_once(user, &commands_in(output), output);
}

/// Runs the commands of one of the doctor's findings, each once.
#[track_caller]
pub fn follow_check(user: &Caller, check: &Value) {
    let commands = check["commands"].as_array().unwrap().iter().filter_map(Value::as_str);
    run_once(user, &Vec::from_iter(commands), &check.to_string());
}

#[track_caller]
fn run_once(user: &Caller, commands: &[&str], source: &str) {
    assert!(!commands.is_empty(), "there is no command in: {source}");
    for command in commands {
        let ended = user.shell(command);
        assert_eq!(ended.code, 0, "$ {command}\n{}{}\nfrom: {source}", ended.out, ended.err);
    }
}

/// Checks that the store accepts writes, and that it goes on doing so.
#[track_caller]
pub fn assert_accepts_puts(user: &Caller) {
    for _ in 0..3 {
        // Only an election may delay the put. A full store refuses it with exit code 1.
        wait_until("no put is answered", || {
            let ended = put_large(user);
            assert!(!ended.err.contains("space exceeded"), "{}", ended.err);
            ended.code == 0
        });
    }
    assert_eq!(user.ok("alarm list"), "");
}

/// Runs the doctor once, and returns its exit code and its checks.
pub fn doctor(user: &Caller) -> (i32, Vec<Value>) {
    let ended = user.run("doctor -o json");
    let output: Value = serde_json::from_str(&ended.out).expect(&ended.err);
    (ended.code, output["checks"].as_array().unwrap().clone())
}

/// Runs the doctor until the check `name` has the `verdict`, and returns that check.
pub fn finding(user: &Caller, name: &str, verdict: &str) -> Value {
    wait_for(|| {
        let (code, checks) = doctor(user);
        let found = checks.iter().find(|it| it["name"] == name && it["verdict"] == verdict);
        assert_eq!(code == 1, checks.iter().any(|it| it["verdict"] == "fail"));
        found.cloned().ok_or_else(|| format!("{name} is not {verdict}: {checks:#?}"))
    })
}
