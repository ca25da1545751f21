//! A process that runs beside a test, and is killed when dropped.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::caller::{CommandOutput, decode_output};
use super::wait::{COMMAND_TIMEOUT, wait_at_most, wait_for};

pub struct Background {
    child: Child,
    out: File,
    err: File,
    /// Bytes of the standard output that [`Background::line`] has returned.
    consumed: Cell<usize>,
}

impl Background {
    pub fn start(command: Command) -> Background {
        Background::start_with(command, tempfile::tempfile().unwrap())
    }

    /// Starts a server that appends its standard error to `log`.
    pub fn start_logging(command: Command, log: &Path) -> Background {
        Background::start_with(
            command,
            File::options().create(true).append(true).open(log).unwrap(),
        )
    }

    fn start_with(mut command: Command, err: File) -> Background {
        let out = tempfile::tempfile().unwrap();
        command.stdin(Stdio::piped());
        command.stdout(out.try_clone().unwrap()).stderr(err.try_clone().unwrap());
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Background { child, out, err, consumed: Cell::new(0) }
    }

    /// Returns the standard output so far, followed by the standard error.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&[read(&self.out), read(&self.err)].concat()).into_owned()
    }

    #[track_caller]
    pub fn wait_for_output(&self, text: &str) {
        wait_for(|| match self.output() {
            output if output.contains(text) => Ok(()),
            output => Err(format!("`{text}` is not in: {output}")),
        });
    }

    /// Waits for the next line of the standard output.
    #[track_caller]
    pub fn line(&self) -> String {
        wait_for(|| {
            let unread = self.unread();
            let Some(end) = unread.iter().position(|byte| *byte == b'\n') else {
                return Err(format!("no line follows: {}", self.output()));
            };
            self.consumed.update(|bytes| bytes + end + 1);
            Ok(String::from_utf8_lossy(&unread[..end]).into_owned())
        })
    }

    fn unread(&self) -> Vec<u8> {
        read(&self.out).split_off(self.consumed.get())
    }

    pub fn write_input(&mut self, text: &str) {
        self.child.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    pub fn close_input(&mut self) {
        self.child.stdin = None;
    }

    pub fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id() as i32)
    }

    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).unwrap();
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// The result omits the lines that [`Background::line`] has returned.
    #[track_caller]
    pub fn wait_for_exit(mut self) -> CommandOutput {
        let status = wait_at_most(COMMAND_TIMEOUT, || {
            let status = self.child.try_wait().unwrap();
            status.ok_or_else(|| format!("the process does not exit: {}", self.output()))
        });
        decode_output(Output {
            status: status.unwrap(),
            stdout: self.unread(),
            stderr: read(&self.err),
        })
    }

    /// Sends Ctrl-C, and waits for the exit.
    #[track_caller]
    pub fn interrupt(self) -> CommandOutput {
        self.signal(Signal::SIGINT);
        self.wait_for_exit()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Opens the file again, because the child shares the position of this descriptor.
fn read(file: &File) -> Vec<u8> {
    fs::read(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap()
}

/// Kills the process whose ID is in a field of kvctl's JSON.
pub fn kill_process(pid: &Value) {
    kill(Pid::from_raw(pid.as_i64().unwrap() as i32), Signal::SIGKILL).unwrap();
}
