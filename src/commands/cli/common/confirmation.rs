//! Confirmation of commands that can damage an etcd that somebody else runs.
//!
//! Only a person who has typed the command is asked. A script must never wait for an answer, even
//! if it was started from a terminal.

use std::io::{self, IsTerminal};

use nix::sys::signal::Signal;
use procfs::ProcResult;
use procfs::process::Process;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::failure::Failure;
use crate::{Global, output};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// For an etcd at --endpoints: do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Confirmation {
    /// Describes the `risk` and waits for a yes, if the cluster is an etcd at `--endpoints`.
    pub async fn ask(self, global: &Global, risk: &str) -> Result<(), Failure> {
        if self.yes || !is_typed_by_a_person() {
            return Ok(());
        }
        let Some(endpoint) = global.cluster().endpoint_to_confirm().await else { return Ok(()) };
        output::note(format!("{risk}\nContinue on the etcd at {endpoint}? [y/N]"));
        read_answer(|answer| matches!(answer.to_lowercase().as_str(), "y" | "yes")).await
    }
}

/// Reads one line, and fails unless it `agrees`.
pub async fn read_answer(agrees: impl Fn(&str) -> bool) -> Result<(), Failure> {
    match BufReader::new(tokio::io::stdin()).lines().next_line().await {
        Ok(Some(answer)) if agrees(answer.trim()) => Ok(()),
        _ => Err(Failure::failed("not confirmed: nothing was changed")),
    }
}

/// Returns true if an interactive shell runs this process as its foreground job.
///
/// A terminal on standard input proves nothing, because scripts inherit it, and `ssh -t` or
/// `docker run -t` create one. Only a shell with job control gives each command its own process
/// group, and POSIX requires an interactive one to ignore SIGTSTP.
pub fn is_typed_by_a_person() -> bool {
    let is_foreground_job_of_a_shell = || -> ProcResult<bool> {
        let own = Process::myself()?.stat()?;
        let parent = Process::new(own.ppid)?.stat()?;
        let ignores_stop = parent.sigignore & (1 << (Signal::SIGTSTP as u32 - 1)) != 0;
        Ok(own.tpgid == own.pid && own.session == parent.session && ignores_stop)
    };
    io::stdin().is_terminal() && is_foreground_job_of_a_shell().unwrap_or(false)
}
