//! One bash that runs all commands of a transcript, and so keeps their variables and jobs.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::pattern::Variables;
use crate::support::programs::in_own_session;
use crate::support::wait::COMMAND_TIMEOUT;
use crate::support::{Caller, CommandOutput, Home, suggestions};

pub struct Shell {
    bash: Child,
    exit_codes: Receiver<i32>,
    /// Directory of the current command and its results.
    files: PathBuf,
}

impl Shell {
    pub fn start(home: &Home, caller: &Caller) -> Shell {
        let files = home.path().join(".shell");
        fs::create_dir(&files).unwrap();
        let mut bash = caller.prepare(in_own_session("bash"));
        bash.env("OUTPUT", files.join("previous")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut bash = bash.stderr(Stdio::null()).spawn().unwrap();
        let (sender, exit_codes) = mpsc::channel();
        let lines = BufReader::new(bash.stdout.take().unwrap()).lines();
        let mut codes = lines.map_while(|line| line.ok()?.parse().ok());
        thread::spawn(move || codes.try_for_each(|code| sender.send(code)));
        let mut shell = Shell { bash, exit_codes, files };
        // With the trap, the shell outlives a Ctrl-C.
        shell.send("set -o allexport -o pipefail; trap : INT");
        shell
    }

    /// Runs code that prints nothing, such as definitions.
    pub fn send(&mut self, code: &str) {
        writeln!(self.bash.stdin.as_mut().unwrap(), "{code}").unwrap();
    }

    pub fn begin(&mut self, command: &str) {
        fs::write(self.files.join("command"), format!("{command}\n")).unwrap();
        // A job of an earlier command may still write to the old files.
        for name in ["out", "err"] {
            let _ = fs::remove_file(self.files.join(name));
        }
        let files = self.files.display();
        self.send(&format!(
            ". '{files}/command' </dev/null >'{files}/out' 2>'{files}/err'\n\
             exit_code=$?; /usr/bin/env -0 >'{files}/variables'; echo $exit_code"
        ));
    }

    /// Returns what the command has printed so far, with `code` as its exit code.
    pub fn output(&self, code: i32) -> CommandOutput {
        CommandOutput { code, out: self.read("out"), err: self.read("err") }
    }

    pub fn interrupt(&self) {
        self.signal(Signal::SIGINT);
    }

    /// Waits for the end of the command.
    pub fn finish(&mut self) -> CommandOutput {
        let command = self.read("command");
        let code = self.exit_codes.recv_timeout(COMMAND_TIMEOUT);
        let code = code.unwrap_or_else(|error| panic!("$ {command}{error}: {:?}", self.output(-1)));
        let ended = self.output(code);
        suggestions::assert_all_parse(&ended.out);
        suggestions::assert_all_parse(&ended.err);
        if !command.contains("$OUTPUT") {
            fs::write(self.files.join("previous"), format!("{}{}", ended.out, ended.err)).unwrap();
        }
        ended
    }

    /// Returns the variables after the last finished command.
    pub fn variables(&self) -> Variables {
        let text = self.read("variables");
        let entries = text.split('\0').filter_map(|entry| entry.split_once('='));
        entries.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.files.join(name)).unwrap_or_default()).into_owned()
    }

    fn signal(&self, signal: Signal) {
        let _ = killpg(Pid::from_raw(self.bash.id() as i32), signal);
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
        let _ = self.bash.wait();
    }
}
