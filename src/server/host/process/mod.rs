//! Processes: identity, state, signals and exit.
//!
//! Pids are reused. Suppose that a supervisor records the pid of a node, and that the node exits.
//! After a restart of the supervisor or the machine, the same pid may belong to another program. A
//! SIGKILL to the recorded pid would kill that program.
//!
//! # Design
//!
//! - A process is identified by boot, pid and start time together ([`Identity`]). `/proc` reports
//!   all three, and no two processes share them.
//! - Signals are sent through a pidfd, which refers to one process forever. It is opened first, and
//!   the identity is compared afterwards. So the process that was compared is the one that gets the
//!   signal.
//! - A pidfd becomes readable when its process exits, even if the process is not a child. No
//!   polling is needed.
//! - A zombie counts as dead. It holds nothing but its pid, and a container's init process may
//!   never reap it.
//!
//! # Limits
//!
//! Only a parent learns the exit status of a process. For an adopted process, the supervisor only
//! learns that it exited: [`Exit::Unknown`].

pub mod arguments;
pub mod cargo_run;
pub mod command_guard;
pub mod connections;
pub mod descendants;
pub mod guard;
pub mod inherited;
pub mod kernel;
pub mod lifecycle;
mod notifier;
pub mod path_search;
pub mod port_holder;
pub mod port_reservation;
pub mod program;
pub mod reaper;
pub mod spawn;
mod stop;

pub use notifier::Notifier;
pub use stop::stop;

use std::cell::RefCell;
use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Child;
use std::{fmt, fs, io};

use procfs::FromRead;
use procfs::process::Stat;
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Resource, Rlimit, getrlimit, pidfd_open, pidfd_send_signal, prlimit,
};
use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Unique identity of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The kernel's id of the current boot.
    pub boot: String,
    pub pid: u32,
    /// Start time in clock ticks since the boot: field 22 of `/proc/<pid>/stat`.
    pub start_time: u64,
}

/// Reads `/proc/<pid>/stat`. Returns `None` if there is no such process.
fn stat(pid: u32) -> io::Result<Option<Stat>> {
    match fs::read(format!("/proc/{pid}/stat")) {
        Ok(bytes) => Stat::from_read(&bytes[..]).map(Some).map_err(io::Error::other),
        Err(error) if is_gone(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::SRCH))
}

/// Returns the kernel's id of the current boot.
pub fn boot() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

impl Identity {
    /// Returns the identity of the living process `pid`.
    pub fn of(pid: u32) -> io::Result<Option<Identity>> {
        let boot = boot()?;
        let stat = stat(pid)?.filter(|stat| !matches!(stat.state, 'Z' | 'X' | 'x'));
        Ok(stat.map(|stat| Identity { boot, pid, start_time: stat.starttime }))
    }

    /// Returns the identity of this process.
    pub fn of_self() -> io::Result<Identity> {
        Identity::of(std::process::id())?
            .ok_or_else(|| io::Error::other("/proc does not show this process: is it mounted?"))
    }

    /// True if the process is alive.
    pub fn is_alive(&self) -> io::Result<bool> {
        Ok(Identity::of(self.pid)?.as_ref() == Some(self))
    }

    /// Sends SIGKILL, unless the process has exited. Must be called inside a tokio runtime.
    pub fn kill(&self) -> io::Result<()> {
        Process::of_identity(self)?.map_or(Ok(()), |process| process.send(Signal::Kill))
    }

    /// True if the process is alive and suspended, by SIGSTOP or a similar signal.
    pub fn is_stopped(&self) -> bool {
        let is_stopped = matches!(stat(self.pid), Ok(Some(Stat { state: 'T' | 't', .. })));
        is_stopped && self.is_alive().is_ok_and(|alive| alive)
    }
}

/// Process that is being watched.
#[derive(Debug)]
pub struct Process {
    pub identity: Identity,
    pidfd: AsyncFd<OwnedFd>,
    /// Set if the process is our own child, which must be reaped.
    child: RefCell<Option<Child>>,
}

impl Process {
    /// Watches a child of this process. Must be called inside a tokio runtime.
    pub fn of_child(child: Child) -> io::Result<Process> {
        let pid = child.id();
        // The child is not reaped yet. So the pid is certainly its own, and `stat` exists even if
        // the child has exited.
        let start_time = stat(pid)?.map_or(0, |stat| stat.starttime);
        let identity = Identity { boot: boot()?, pid, start_time };
        let pidfd = watch(open(pid)?)?;
        Ok(Process { identity, pidfd, child: RefCell::new(Some(child)) })
    }

    /// Watches any other process. Returns `None` if it has exited. Must be called inside a tokio
    /// runtime.
    pub fn of_identity(identity: &Identity) -> io::Result<Option<Process>> {
        let pidfd = match open(identity.pid) {
            Ok(pidfd) => pidfd,
            Err(error) if is_gone(&error) => return Ok(None),
            Err(error) => return Err(error),
        };
        if !identity.is_alive()? {
            return Ok(None);
        }
        let pidfd = watch(pidfd)?;
        Ok(Some(Process { identity: identity.clone(), pidfd, child: RefCell::new(None) }))
    }

    /// Returns the pid.
    pub fn pid(&self) -> u32 {
        self.identity.pid
    }

    /// Sends a signal. Succeeds if the process has exited: [`to_completion`](Process::ended)
    /// reports that.
    pub fn send(&self, signal: Signal) -> io::Result<()> {
        use rustix::process::Signal as Number;
        let number = match signal {
            Signal::Terminate => Number::TERM,
            Signal::Kill => Number::KILL,
            Signal::Pause => Number::STOP,
            Signal::Continue => Number::CONT,
        };
        match pidfd_send_signal(self.pidfd.get_ref().as_fd(), number).map_err(io::Error::from) {
            Err(error) if is_gone(&error) => Ok(()),
            other => other,
        }
    }

    /// Limits the size of the process's data (RLIMIT_DATA). The limit is soft, so it can be lifted
    /// again. `None` removes it.
    pub fn limit_memory(&self, bytes: Option<u64>) -> io::Result<()> {
        let pid = i32::try_from(self.identity.pid).ok().and_then(Pid::from_raw);
        // The process has inherited our hard limit. Only privileged processes may raise it.
        let maximum = getrlimit(Resource::Data).maximum;
        let current = [bytes, maximum].into_iter().flatten().min();
        prlimit(pid, Resource::Data, Rlimit { current, maximum })?;
        Ok(())
    }

    /// True if the process is suspended, by SIGSTOP or a similar signal.
    pub fn is_paused(&self) -> bool {
        matches!(stat(self.identity.pid), Ok(Some(Stat { state: 'T' | 't', .. })))
    }

    /// Waits for the process to exit. Every call returns the same status.
    pub async fn ended(&self) -> io::Result<Exit> {
        drop(self.pidfd.readable().await?);
        match &mut *self.child.borrow_mut() {
            None => Ok(Exit::Unknown),
            Some(child) => {
                // The process has exited, so this reaps it without waiting.
                let status = child.wait()?;
                Ok(match (status.code(), status.signal()) {
                    (Some(code), _) => Exit::Code(code),
                    (None, Some(signal)) => Exit::Signal(signal),
                    (None, None) => Exit::Unknown,
                })
            }
        }
    }
}

#[expect(unsafe_code, reason = "registers a descriptor with the runtime")]
fn watch(pidfd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the `AsyncFd` owns the descriptor. Nothing else can close or replace it, and it is
    // closed only after it was deregistered.
    Ok(unsafe { AsyncFd::register_with_interest(pidfd, Interest::READABLE) }?)
}

fn open(pid: u32) -> io::Result<OwnedFd> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{pid} is not a valid pid"))
    })?;
    pidfd_open(pid, PidfdFlags::empty()).map_err(|it| kernel::explain("pidfd_open", it.into()))
}

/// Returns the living processes of this user, except this one, that run `program` (compared by file
/// name) with the file `argument` among their arguments.
///
/// This finds processes that no file records: a supervisor may die after it spawned a node and
/// before it wrote the state file. Supervisors and nodes always have a unique path among their
/// arguments. The program's name is checked too, because an editor may have the same file open.
pub fn running(program: &str, argument: &Path) -> io::Result<Vec<Identity>> {
    ProcessList::read()?.running(program, argument)
}

/// Command lines of this user's other processes. One list serves several searches, because reading
/// it opens a file for every process of the machine.
pub struct ProcessList(Vec<(u32, Vec<OsString>)>);

impl ProcessList {
    pub fn read() -> io::Result<ProcessList> {
        let user = nix::unistd::geteuid().as_raw();
        let mut processes = Vec::new();
        // Processes may exit while they are listed. Those that cannot be read are skipped.
        for entry in fs::read_dir("/proc")?.flatten() {
            let pid = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok());
            let Some(pid) = pid.filter(|pid| *pid != std::process::id()) else { continue };
            if !entry.metadata().is_ok_and(|metadata| metadata.uid() == user) {
                continue;
            }
            let Ok(line) = fs::read(entry.path().join("cmdline")) else { continue };
            let arguments = line.split(|byte| *byte == 0).map(OsStr::from_bytes);
            processes.push((pid, arguments.map(OsStr::to_owned).collect()));
        }
        Ok(ProcessList(processes))
    }

    /// Searches this list as [`running`] does.
    pub fn running(&self, program: &str, argument: &Path) -> io::Result<Vec<Identity>> {
        let mut found = Vec::new();
        for (pid, arguments) in &self.0 {
            let parts = || arguments.iter().map(Path::new);
            if parts().any(|part| part.file_name() == Some(OsStr::new(program)))
                && has_file_argument(Path::new(&format!("/proc/{pid}")), parts(), argument)
            {
                found.extend(Identity::of(*pid)?);
            }
        }
        Ok(found)
    }
}

/// True if one of the arguments `parts` of `process` refers to the file `argument`.
///
/// Comparing paths is not enough. A cluster can be reached through a symbolic link, and its
/// directory can be renamed or replaced by a copy while its nodes run. So files are compared by
/// device and inode. A node's working directory is its own directory, and the kernel tracks it by
/// inode. So the `node.toml` in that directory is the node's, whatever its path was when the node
/// started.
fn has_file_argument<'a>(
    process: &Path,
    mut parts: impl Iterator<Item = &'a Path>,
    argument: &Path,
) -> bool {
    let wanted = inode(argument);
    let name = argument.file_name();
    let beside = name.and_then(|name| inode(&process.join("cwd").join(name)));
    parts.any(|part| match beside {
        Some(beside) if part.file_name() == name => wanted == Some(beside),
        _ => part == argument || (part.is_absolute() && wanted.is_some() && inode(part) == wanted),
    })
}

/// Returns device and inode of the file at `path`, or `None` if it does not exist.
pub fn inode(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Signal that the supervisor sends to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Terminate,
    Kill,
    Pause,
    Continue,
}

/// Exit status of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    Signal(i32),
    /// The process was not a child of this supervisor, so its status is unknown.
    Unknown,
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Code(code) => write!(f, "exit code {code}"),
            Exit::Signal(number) => match nix::sys::signal::Signal::try_from(*number) {
                Ok(signal) => write!(f, "signal {number} ({signal})"),
                Err(_) => write!(f, "signal {number}"),
            },
            Exit::Unknown => f.write_str("unknown"),
        }
    }
}

/// Returns the `recorded` process if it is alive, or else one of `programs` that has `argument`.
/// A supervisor may have died between spawning a process and recording it.
pub fn find(
    recorded: Option<&Identity>,
    programs: &[&str],
    argument: &Path,
) -> io::Result<Option<Process>> {
    let mut found = recorded.map_or(Ok(None), Process::of_identity)?;
    for program in programs {
        if found.is_none() {
            let running = running(program, argument)?;
            found =
                running.iter().find_map(|it| Process::of_identity(it).transpose()).transpose()?;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::process::{Command, Stdio};

    use super::*;

    fn sleeper() -> Child {
        let mut command = Command::new("sleep");
        command.arg("1000").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().unwrap()
    }

    #[tokio::test]
    async fn a_child_is_watched_signalled_and_reaped() {
        let process = Process::of_child(sleeper()).unwrap();
        assert!(process.identity.is_alive().unwrap());
        process.send(Signal::Pause).unwrap();
        while !process.is_paused() {
            tokio::task::yield_now().await;
        }
        process.send(Signal::Kill).unwrap();
        assert_eq!(process.ended().await.unwrap(), Exit::Signal(9));
        assert!(!process.identity.is_alive().unwrap());
        process.send(Signal::Kill).unwrap();
    }

    #[tokio::test]
    async fn an_adopted_process_has_an_unknown_exit_status_and_its_zombie_counts_as_dead() {
        let mut child = sleeper();
        let identity = Identity::of(child.id()).unwrap().unwrap();
        let process = Process::of_identity(&identity).unwrap().unwrap();
        process.send(Signal::Terminate).unwrap();
        assert_eq!(process.ended().await.unwrap(), Exit::Unknown);
        // The zombie has not been reaped yet.
        assert!(Path::new(&format!("/proc/{}", child.id())).exists());
        assert!(!identity.is_alive().unwrap());
        assert!(Process::of_identity(&identity).unwrap().is_none());
        child.wait().unwrap();
    }

    #[tokio::test]
    async fn a_reused_pid_is_a_different_process() {
        let mut child = sleeper();
        let mut identity = Identity::of(child.id()).unwrap().unwrap();
        identity.start_time -= 1;
        assert!(!identity.is_alive().unwrap());
        assert!(Process::of_identity(&identity).unwrap().is_none());
        identity.start_time += 1;
        identity.boot = "an earlier one".into();
        assert!(Process::of_identity(&identity).unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn processes_are_found_by_program_and_argument() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("node.toml");
        let start = |name: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-c", "read line", name]).arg(&path).stdin(Stdio::piped());
            shell.spawn().unwrap()
        };
        let (mut node, mut editor) = (start("/somewhere/kvnode"), start("/usr/bin/editor"));
        // `/proc` shows the shell's arguments only after exec has replaced the forked test process.
        let found = loop {
            let found = running("kvnode", &path).unwrap();
            if !found.is_empty() && !running("editor", &path).unwrap().is_empty() {
                break found;
            }
            std::thread::yield_now();
        };
        assert_eq!(found.iter().map(|it| it.pid).collect::<Vec<_>>(), [node.id()]);
        for child in [&mut node, &mut editor] {
            child.kill().unwrap();
            child.wait().unwrap();
        }
        assert!(running("kvnode", &path).unwrap().is_empty());
    }

    /// Starts a stand-in for a node that runs in `directory` with the `node.toml` there.
    fn node_in(directory: &Path) -> Child {
        fs::create_dir_all(directory).unwrap();
        let path = directory.join("node.toml");
        fs::write(&path, "").unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", "read line", "/bin/kvnode"]).arg(&path).current_dir(directory);
        let child = shell.stdin(Stdio::piped()).spawn().unwrap();
        while running("kvnode", &path).unwrap().is_empty() {
            std::thread::yield_now();
        }
        child
    }

    #[test]
    fn a_node_is_identified_by_inode_and_not_by_path() {
        let temporary = tempfile::tempdir().unwrap();
        let at = |name: &str| temporary.path().join(name);
        let mut node = node_in(&at("a/1"));
        let finds = |path: PathBuf| running("kvnode", &path.join("node.toml")).unwrap().len();
        std::os::unix::fs::symlink(at("a"), at("link")).unwrap();
        assert_eq!((finds(at("a/1")), finds(at("link/1"))), (1, 1));
        // Rename the directory and put a copy in its old place.
        fs::rename(at("a"), at("b")).unwrap();
        fs::create_dir_all(at("a/1")).unwrap();
        fs::copy(at("b/1/node.toml"), at("a/1/node.toml")).unwrap();
        assert_eq!((finds(at("b/1")), finds(at("a/1"))), (1, 0));
        node.kill().unwrap();
        node.wait().unwrap();
    }

    /// The kernel keeps the first 15 bytes of a program's name, even if they are invalid UTF-8.
    #[test]
    fn a_process_name_may_be_invalid_utf8() {
        let temporary = tempfile::tempdir().unwrap();
        let program = temporary.path().join(OsStr::from_bytes(b"\xff\xfe) S"));
        // A copy could not run while another test's child has inherited its open file.
        std::os::unix::fs::symlink("/bin/sleep", &program).unwrap();
        let mut child = Command::new(&program).arg("1000").spawn().unwrap();
        assert!(Identity::of(child.id()).unwrap().unwrap().is_alive().unwrap());
        child.kill().unwrap();
        child.wait().unwrap();
    }
}
