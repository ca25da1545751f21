//! Guard of a command: a process that ends a user's command if `kvctl` is killed.
//!
//! The command would otherwise continue without the cluster or the lock that `kvctl` provided. The
//! guard runs beside the command and not around it, so the command keeps its parent, its terminal
//! and its signals. The guard exits with the command.
//!
//! A process whose parent has exited is no longer a descendant of the command. So the command also
//! gets a mark in its environment, which such orphans have inherited.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, io};

use serde::{Deserialize, Serialize};

use crate::process::inherited::MARKS_VARIABLE;
use crate::process::spawn::program;
use crate::process::stop::{send, wait};
use crate::process::{Identity, Process, Signal, descendants, inherited};

/// Time between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(2);

/// Maximum number of searches for processes to kill, which may fork meanwhile.
const KILL_ROUNDS: usize = 10;

/// Wait for the processes of one round. Those of another user never end.
const KILL_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
struct Guarded {
    owner: Identity,
    command: Identity,
}

fn mark_of(owner: &Identity) -> String {
    format!("{}-{}", owner.pid, owner.start_time)
}

/// Marks `command` and all its processes as belonging to this process.
pub fn mark(command: &mut Command) -> io::Result<()> {
    let own = mark_of(&Identity::of_self()?);
    let marks = Vec::from_iter(env::var(MARKS_VARIABLE).into_iter().chain([own]));
    command.env(MARKS_VARIABLE, marks.join(" "));
    Ok(())
}

/// Starts a guard for the child `pid` of this process. Must be called inside a tokio runtime.
pub fn start(pid: u32) -> io::Result<()> {
    let Some(command) = Identity::of(pid)? else { return Ok(()) };
    let guarded = serde_json::to_string(&Guarded { owner: Identity::of_self()?, command })?;
    let mut guard = Command::new(program("kvsupd").map_err(io::Error::other)?);
    inherited::clean(&mut guard)?.args(["--guard-command", &guarded]);
    guard.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // tokio collects the guard when it exits.
    tokio::process::Command::from(guard).spawn().map(drop)
}

/// Main function of a guard.
pub async fn run(guarded: &str) -> io::Result<()> {
    let Guarded { owner, command } = serde_json::from_str(guarded)?;
    let Some(command) = Process::of_identity(&command)? else { return Ok(()) };
    if let Some(owner) = Process::of_identity(&owner)? {
        tokio::select! {
            biased;
            ended = command.ended() => return ended.map(drop),
            ended = owner.ended() => drop(ended?),
        }
    }
    end(&owner, Some(command.identity), GRACE).await
}

/// Ends every process of the command that `owner` has started, with SIGKILL after `grace`.
pub async fn end(owner: &Identity, command: Option<Identity>, grace: Duration) -> io::Result<()> {
    // The descendants are listed before their parents exit, because some may lack the mark.
    let mut processes = find(owner, command.iter())?;
    send(&processes, Signal::Terminate);
    let _ = wait(&processes, grace).await;
    for _ in 0..KILL_ROUNDS {
        processes = find(owner, processes.iter().map(|process| &process.identity))?;
        if processes.is_empty() {
            return Ok(());
        }
        send(&processes, Signal::Kill);
        let _ = wait(&processes, KILL_TIMEOUT).await;
    }
    let pids = Vec::from_iter(processes.iter().map(|process| process.pid().to_string()));
    Err(io::Error::other(format!("these processes still run: {}", pids.join(", "))))
}

/// Returns the living processes that are `known` or have the mark of `owner`, with their
/// descendants.
fn find<'a>(
    owner: &Identity,
    known: impl Iterator<Item = &'a Identity>,
) -> io::Result<Vec<Process>> {
    // The pid of a process that has exited may belong to another one.
    let living = known.filter(|identity| identity.is_alive().unwrap_or(false));
    let mut ancestors = Vec::from_iter(living.map(|identity| identity.pid.cast_signed()));
    let mark = mark_of(owner);
    for process in procfs::process::all_processes().map_err(io::Error::other)?.flatten() {
        let variables = process.environ().unwrap_or_default();
        let marks = variables.get(OsStr::new(MARKS_VARIABLE)).and_then(|marks| marks.to_str());
        if marks.is_some_and(|marks| marks.split(' ').any(|word| word == mark)) {
            ancestors.push(process.pid);
        }
    }
    let mut pids = BTreeSet::new();
    for ancestor in ancestors {
        if pids.insert(ancestor) {
            pids.extend(descendants::of(ancestor)?);
        }
    }
    let mut processes = Vec::new();
    for pid in pids {
        if let Some(identity) = Identity::of(pid.cast_unsigned())? {
            processes.extend(Process::of_identity(&identity)?);
        }
    }
    Ok(processes)
}
