//! A user who types commands into a shell, and copies those that kvctl suggests.

use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::suggestions::commands_in;
use crate::support::wait::{wait_for, wait_until};
use crate::support::{CommandOutput, Home, decode_output};

pub struct User<'a> {
    home: &'a Home,
    /// Options of each call, as shell code.
    options: String,
    /// Shell code that runs before each line.
    profile: String,
}

impl<'a> User<'a> {
    pub fn new(home: &'a Home, options: &str) -> User<'a> {
        User { home, options: options.to_owned(), profile: String::new() }
    }

    pub fn with_profile(self, profile: &str) -> User<'a> {
        User { profile: profile.to_owned(), ..self }
    }

    /// Runs a line of shell code in the home directory.
    pub fn shell(&self, line: &str) -> CommandOutput {
        let mut shell = Command::new("bash");
        for (name, value) in self.home.command(&[]).get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        let programs = Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap().display();
        shell.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
        shell.args(["-c", &format!("{}\n{line}", self.profile)]).current_dir(self.home.path());
        decode_output(shell.stdin(Stdio::null()).output().unwrap())
    }

    /// Runs kvctl with the user's options.
    pub fn run(&self, arguments: &str) -> CommandOutput {
        self.shell(&format!("kvctl {} {arguments}", self.options))
    }

    #[track_caller]
    pub fn ok(&self, arguments: &str) -> String {
        let ended = self.run(arguments);
        assert_eq!(ended.code, 0, "{arguments}: {}{}", ended.out, ended.err);
        ended.out
    }

    /// Repeats a step that prepares a test. An election may leave its outcome unknown.
    pub fn insist(&self, arguments: &str) {
        wait_for(|| {
            let ended = self.run(arguments);
            if ended.code == 0 { Ok(()) } else { Err(format!("{arguments}: {}", ended.err)) }
        });
    }

    pub fn status(&self) -> Value {
        serde_json::from_str(&self.run("cluster status -o json").out).unwrap_or_default()
    }

    pub fn put_large(&self) -> CommandOutput {
        self.shell(&format!("head -c 100000 /dev/zero | kvctl {} put large -", self.options))
    }

    /// Overwrites one key until the store refuses that. Returns the refusal.
    pub fn fill(&self) -> String {
        let put = format!("head -c 100000 /dev/zero | kvctl {} put large -", self.options);
        wait_for(|| {
            let said =
                self.shell(&format!("while {put} >/dev/null 2>refusal; do :; done; cat refusal"));
            if said.out.contains("space exceeded") { Ok(said.out) } else { Err(said.out) }
        })
    }

    /// Runs the commands that `output` suggests, each once.
    #[track_caller]
    pub fn follow(&self, output: &str) {
        self.run_once(&commands_in(output), output);
    }

    /// Runs the commands of one of the doctor's findings, each once.
    #[track_caller]
    pub fn follow_check(&self, check: &Value) {
        let commands = check["commands"].as_array().unwrap().iter().filter_map(Value::as_str);
        self.run_once(&Vec::from_iter(commands), &check.to_string());
    }

    #[track_caller]
    fn run_once(&self, commands: &[&str], source: &str) {
        assert!(!commands.is_empty(), "there is no command in: {source}");
        for command in commands {
            let ended = self.shell(command);
            assert_eq!(ended.code, 0, "$ {command}\n{}{}\nfrom: {source}", ended.out, ended.err);
        }
    }

    /// Checks that the store accepts writes, and that it goes on doing so.
    #[track_caller]
    pub fn assert_accepts_puts(&self) {
        for _ in 0..3 {
            // Only an election may delay the put. A full store refuses it with exit code 1.
            wait_until("no put is answered", || {
                let ended = self.put_large();
                assert!(!ended.err.contains("space exceeded"), "{}", ended.err);
                ended.code == 0
            });
        }
        assert_eq!(self.ok("alarm list"), "");
    }

    /// Runs the doctor once, and returns its exit code and its checks.
    pub fn doctor(&self) -> (i32, Vec<Value>) {
        let ended = self.run("doctor -o json");
        let output: Value = serde_json::from_str(&ended.out).expect(&ended.err);
        (ended.code, output["checks"].as_array().unwrap().clone())
    }

    /// Runs the doctor until the check `name` has the `verdict`, and returns that check.
    pub fn finding(&self, name: &str, verdict: &str) -> Value {
        wait_for(|| {
            let (code, checks) = self.doctor();
            let found = checks.iter().find(|it| it["name"] == name && it["verdict"] == verdict);
            assert_eq!(code == 1, checks.iter().any(|it| it["verdict"] == "fail"));
            found.cloned().ok_or_else(|| format!("{name} is not {verdict}: {checks:#?}"))
        })
    }
}
