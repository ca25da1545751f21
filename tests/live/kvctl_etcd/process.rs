//! Command that runs in the background of a test.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

/// Longer than any step of these tests takes.
const DEADLINE: Duration = Duration::from_secs(30);

pub struct BackgroundCommand {
    child: Child,
    lines: Receiver<String>,
    stdin: Option<ChildStdin>,
    errors: Option<JoinHandle<String>>,
}

/// Result of a command.
#[derive(Debug)]
pub struct BackgroundOutput {
    pub code: Option<i32>,
    /// Lines that the test had not read.
    pub rest: Vec<String>,
    pub err: String,
}

impl BackgroundCommand {
    pub fn start(mut command: Command) -> BackgroundCommand {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (sender, lines) = channel();
        let out = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            out.lines()
                .map_while(Result::ok)
                .take_while(|line| sender.send(line.clone()).is_ok())
                .count()
        });
        let mut err = child.stderr.take().unwrap();
        let errors = std::thread::spawn(move || {
            let mut text = String::new();
            err.read_to_string(&mut text).unwrap();
            text
        });
        let stdin = child.stdin.take();
        BackgroundCommand { child, lines, stdin, errors: Some(errors) }
    }

    /// Returns the next line that the command prints.
    pub fn line(&self) -> String {
        self.lines.recv_timeout(DEADLINE).expect("a line")
    }

    pub fn write_input(&mut self, text: &str) {
        self.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Closes the command's standard input.
    pub fn close_input(&mut self) {
        self.stdin = None;
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for the command to exit.
    pub fn wait_for_exit(mut self) -> BackgroundOutput {
        let mut rest = Vec::new();
        loop {
            match self.lines.recv_timeout(DEADLINE) {
                Ok(line) => rest.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("the process does not exit: {rest:?}"),
            }
        }
        let code = self.child.wait().unwrap().code();
        let err = self.errors.take().unwrap().join().unwrap();
        BackgroundOutput { code, rest, err }
    }

    pub fn interrupt(self) -> BackgroundOutput {
        self.signal(Signal::INT);
        self.wait_for_exit()
    }
}

impl Drop for BackgroundCommand {
    fn drop(&mut self) {
        // Only a failed test still has a running process here; others have waited for it.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
