//! Processes of the program under test.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, timeout};

use crate::search::record::RunRecord;
use kvraft_host::process::spawn::program;
use kvraft_host::process::{Exit, Identity, Process, Signal, connections, reaper};

/// Time for the last output to arrive after a program has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_LINE_BYTES: u64 = 2_000;

/// Command line and additional environment.
#[derive(Clone)]
pub struct Program {
    pub words: Vec<OsString>,
    pub variables: Vec<(String, OsString)>,
}

impl Program {
    pub(crate) fn new(words: Vec<OsString>) -> Program {
        Program { words, variables: Vec::new() }
    }

    pub(crate) fn with(mut self, variables: Vec<(&str, OsString)>) -> Program {
        self.variables.extend(variables.into_iter().map(|(name, value)| (name.to_owned(), value)));
        self
    }

    /// Runs the program alone, for at most `limit`. Returns its exit code and its output. Must run
    /// on a `LocalSet`.
    pub async fn run(&self, limit: Duration) -> io::Result<RunRecord> {
        let record = Rc::new(RefCell::new(RunRecord::default()));
        let began = Instant::now();
        let running = self.start(None, &record)?;
        let exit_code = timeout(limit, running.ended()).await.ok().transpose()?;
        let lasted = began.elapsed();
        running.stop().await?;
        Ok(RunRecord { exit_code, lasted, ..record.take() })
    }

    /// Starts the program under a [reaper]. Its lines go to `record`, with the name of the service
    /// if it is one. Must run on a `LocalSet`.
    pub(crate) fn start(
        &self,
        service: Option<&str>,
        record: &Rc<RefCell<RunRecord>>,
    ) -> io::Result<RunningProgram> {
        let (reader, writer) = io::pipe()?;
        let mut command = Command::new(program("kvsupd").map_err(io::Error::other)?);
        // The user's own value names another cluster.
        command.env_remove("ETCDCTL_ENDPOINTS");
        kvraft_host::process::inherited::as_given(&mut command);
        command.arg("--reap").args(&self.words).envs(self.variables.iter().cloned());
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).process_group(0);
        let reaper = Process::of_child(command.spawn()?)?;
        let pipe = pipe::Receiver::from_owned_fd(reader.into())?;
        let output = spawn_local(read_lines(pipe, service.map(str::to_owned), record.clone()));
        Ok(RunningProgram { reaper, output })
    }
}

pub struct RunningProgram {
    reaper: Process,
    output: JoinHandle<()>,
}

impl RunningProgram {
    /// Waits for the exit code.
    pub async fn ended(&self) -> io::Result<i32> {
        Ok(if let Exit::Code(code) = self.reaper.ended().await? { code } else { 1 })
    }

    /// Returns each of the program's processes that has connections, with their remote ports.
    pub fn remote_ports(&self) -> io::Result<Vec<(Identity, BTreeSet<u16>)>> {
        connections::remote_ports(&self.reaper)
    }

    /// Sends a signal to each of the program's processes.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        reaper::signal_command(&self.reaper, signal)
    }

    /// Ends all of the program's processes, and reads the rest of their output.
    pub async fn stop(mut self) -> io::Result<()> {
        self.reaper.send(Signal::Terminate)?;
        self.ended().await?;
        let _ = timeout(DRAIN_TIMEOUT, &mut self.output).await;
        Ok(())
    }
}

impl Drop for RunningProgram {
    fn drop(&mut self) {
        self.output.abort();
        // The reaper has usually exited, and otherwise ends with this process at the latest.
        let _ = self.reaper.send(Signal::Terminate);
    }
}

async fn read_lines(pipe: pipe::Receiver, service: Option<String>, record: Rc<RefCell<RunRecord>>) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut pipe).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await {
        let text =
            anstream::adapter::strip_str(String::from_utf8_lossy(&line).trim_end()).to_string();
        record.borrow_mut().add_line(service.clone(), text);
        line.clear();
        // A flood of output must not delay the steps or the time limit.
        tokio::task::coop::consume_budget().await;
    }
}
