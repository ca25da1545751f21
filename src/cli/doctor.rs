//! `kvctl doctor`: checks whether this machine is fit for a cluster, and finds leftovers.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit};
use nix::sys::statvfs::statvfs;
use serde::Serialize;

use super::Global;
use super::failure::{CommandResult, Exit, Failure};
use super::output::{self, Format, Progress};
use super::units::{short_duration, short_size, unix_millis};
use kvraft_ca as certificates;
use kvraft_config::{ClusterDirectory, Home};
use kvraft_control::SupervisorClient;
use kvraft_node::sandbox::{self, SANDBOX_VARIABLE, SandboxSupport};
use kvraft_process::kernel;
use kvraft_process::spawn::program;
use kvraft_supervisor::leak_check;

/// Number of open files that a node with many clients may need.
const MIN_OPEN_FILES: u64 = 1_024;
/// Free space for the first segments of five nodes, twice. With less, a new cluster may fill the
/// disk at once.
const FREE_WARN: u64 = 1 << 30;
const FREE_FAIL: u64 = 350 << 20;
/// Number of synced writes to measure.
const SYNC_SAMPLES: usize = 20;
/// Median sync time above which every write of the cluster is slow.
const SYNC_WARN: Duration = Duration::from_millis(20);
/// Remaining validity below which a certificate is reported, as in the alert.
const EXPIRY_WARN: Duration = Duration::from_hours(14 * 24);
/// Maximum length of a Unix socket's path in the kernel.
const MAX_SOCKET_PATH_BYTES: usize = 107;
/// Magic numbers of `tmpfs` and `ramfs` in statfs.
const MEMORY_FILE_SYSTEMS: [i64; 2] = [0x0102_1994, 0x8584_58f6];

/// Check this machine: limits, disk, fsync, sockets, kernel, programs, certificates, leftovers
///
/// Exits with 1 if a check fails, but not for warnings.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl doctor
  kvctl doctor -o json | jq '.checks[] | select(.verdict != \"ok\")'

JSON fields: schema_version, checks: name, verdict (ok, warn, fail), finding, advice (null if ok)")]
pub struct Doctor {}

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum CheckStatus {
    Ok,
    Warn,
    Fail,
}

/// Finding of a check.
#[derive(Debug, Serialize)]
struct DoctorCheck {
    name: &'static str,
    verdict: CheckStatus,
    finding: String,
    advice: Option<String>,
}

impl DoctorCheck {
    fn ok(name: &'static str, finding: impl Into<String>) -> DoctorCheck {
        DoctorCheck { name, verdict: CheckStatus::Ok, finding: finding.into(), advice: None }
    }

    fn warn(
        name: &'static str,
        finding: impl Into<String>,
        advice: impl Into<String>,
    ) -> DoctorCheck {
        let advice = Some(advice.into());
        DoctorCheck { name, verdict: CheckStatus::Warn, finding: finding.into(), advice }
    }

    fn fail(
        name: &'static str,
        finding: impl Into<String>,
        advice: impl Into<String>,
    ) -> DoctorCheck {
        DoctorCheck { verdict: CheckStatus::Fail, ..DoctorCheck::warn(name, finding, advice) }
    }
}

/// JSON output of the command.
#[derive(Serialize)]
struct DoctorOutput {
    checks: Vec<DoctorCheck>,
}

pub async fn run(global: &Global, _: &Doctor) -> CommandResult {
    let home = Home::from_environment()?;
    let progress = Progress::spinner("running checks");
    let mut checks = vec![check_programs(), check_open_files(), check_pidfd(), check_sandbox()];
    checks.push(check_home(&home));
    match existing_ancestor(home.path()) {
        Some(dir) => {
            checks.push(check_free_space(&dir));
            checks.push(check_fsync(&dir));
        }
        None => checks.push(DoctorCheck::fail(
            "disk",
            format!("no part of {} exists", home.path().display()),
            "set KVRAFT_HOME to a directory on a disk",
        )),
    }
    checks.push(check_socket_path(&home.cluster(&global.name)));
    checks.extend(check_certificates(global, &home.cluster(&global.name)));
    checks.extend(check_leftovers(&home).await);
    drop(progress);
    let failed = checks.iter().filter(|check| check.verdict == CheckStatus::Fail).count();
    match global.output {
        Format::Json => output::json(&DoctorOutput { checks })?,
        Format::Name => checks
            .iter()
            .filter(|check| check.verdict != CheckStatus::Ok)
            .try_for_each(|check| output::line(check.name))?,
        Format::Table => checks.iter().try_for_each(print)?,
    }
    match failed {
        0 => Ok(0),
        _ => Err(Failure::new(Exit::Failed, format!("{failed} checks failed"))),
    }
}

fn print(check: &DoctorCheck) -> Result<(), Failure> {
    use anstyle::{AnsiColor, Style};
    let (word, colour) = match check.verdict {
        CheckStatus::Ok => ("ok  ", AnsiColor::Green),
        CheckStatus::Warn => ("warn", AnsiColor::Yellow),
        CheckStatus::Fail => ("FAIL", AnsiColor::Red),
    };
    let style = Style::new().fg_color(Some(colour.into()));
    let finding = output::escaped(&check.finding);
    output::styled_line(format!("{style}{word}{style:#}  {:<12} {finding}", check.name))?;
    match &check.advice {
        Some(advice) => output::line(format!("                    → {advice}")),
        None => Ok(()),
    }
}

fn check_programs() -> DoctorCheck {
    const NAME: &str = "programs";
    let missing: Vec<String> = ["kvsupd", "kvnode"]
        .iter()
        .filter_map(|name| program(name).err())
        .map(|error| error.to_string())
        .collect();
    match missing.is_empty() {
        true => DoctorCheck::ok(NAME, "found kvsupd and kvnode"),
        false => DoctorCheck::fail(
            NAME,
            missing.join("; "),
            "install all three programs in one directory, or point KVRAFT_BIN_DIR to them",
        ),
    }
}

fn check_open_files() -> DoctorCheck {
    const NAME: &str = "open-files";
    match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((soft, _)) if soft >= MIN_OPEN_FILES => {
            DoctorCheck::ok(NAME, format!("up to {soft} per process"))
        }
        Ok((soft, hard)) => DoctorCheck::warn(
            NAME,
            format!("only {soft} per process"),
            format!("raise it: ulimit -n {}", MIN_OPEN_FILES.min(hard)),
        ),
        Err(error) => DoctorCheck::warn(NAME, format!("unknown: {error}"), "check it: ulimit -n"),
    }
}

fn check_pidfd() -> DoctorCheck {
    const NAME: &str = "kernel";
    match kernel::check() {
        Ok(()) => DoctorCheck::ok(NAME, format!("Linux {}, with pidfd", kernel::release())),
        Err(error) => DoctorCheck::fail(
            NAME,
            error.to_string(),
            "upgrade the kernel, or the container runtime whose filter refuses the call",
        ),
    }
}

fn check_sandbox() -> DoctorCheck {
    const NAME: &str = "sandbox";
    match sandbox::support() {
        SandboxSupport::Full => {
            DoctorCheck::ok(NAME, "Landlock restricts files, ports and signals")
        }
        SandboxSupport::Partial => {
            DoctorCheck::ok(NAME, "Landlock restricts files; the rest needs Linux 6.12")
        }
        SandboxSupport::Unavailable => DoctorCheck::warn(
            NAME,
            "nodes can reach all your files, because Landlock is not available",
            "use Linux 5.13 or later, with landlock in the boot parameter lsm=",
        ),
        SandboxSupport::TurnedOff => {
            DoctorCheck::warn(NAME, "it is turned off", format!("unset {SANDBOX_VARIABLE}"))
        }
    }
}

/// Checks the installed certificates of the selected cluster, if it has any.
fn check_certificates(global: &Global, directory: &ClusterDirectory) -> Option<DoctorCheck> {
    const NAME: &str = "certificates";
    let advice = format!("see kvctl{0} certs list, and kvctl{0} certs rotate", global.flag());
    let mut rows = match certificates::list(directory) {
        Ok(rows) => rows,
        Err(error) => return Some(DoctorCheck::fail(NAME, error.to_string(), advice)),
    };
    rows.retain(|it| {
        it.status == "authority" || (it.directory.is_some() && it.status != "revoked")
    });
    if let Some((name, why)) = rows.iter().find_map(|it| Some((&it.name, it.problem.as_ref()?))) {
        return Some(DoctorCheck::warn(NAME, format!("{name}: {why}"), advice));
    }
    let first = rows.iter().min_by_key(|it| it.expires_millis)?;
    let left = Duration::from_millis(first.expires_millis?.saturating_sub(unix_millis()));
    let finding = format!("the first to expire is {}, in {}", first.name, short_duration(left));
    Some(match left < EXPIRY_WARN {
        true => DoctorCheck::warn(NAME, finding, advice),
        false => DoctorCheck::ok(NAME, finding),
    })
}

fn check_home(home: &Home) -> DoctorCheck {
    const NAME: &str = "home";
    let path = home.path().display();
    let advice = "set KVRAFT_HOME to a directory of your own";
    let clusters = match home.list() {
        Ok(clusters) => clusters,
        Err(error) => return DoctorCheck::fail(NAME, error.to_string(), advice),
    };
    match clusters.iter().find_map(|(_, directory)| directory.check_owner().err()) {
        Some(error) => DoctorCheck::warn(NAME, error.to_string(), advice),
        None if clusters.len() == 1 => DoctorCheck::ok(NAME, format!("{path}, 1 cluster")),
        None => DoctorCheck::ok(NAME, format!("{path}, {} clusters", clusters.len())),
    }
}

/// Returns the deepest part of `path` that exists.
fn existing_ancestor(path: &Path) -> Option<PathBuf> {
    path.ancestors().find(|part| part.is_dir()).map(Path::to_owned)
}

fn check_free_space(dir: &Path) -> DoctorCheck {
    const NAME: &str = "disk";
    let free = match statvfs(dir) {
        Ok(disk) => disk.blocks_available() * disk.fragment_size(),
        Err(error) => {
            let advice = "set KVRAFT_HOME to a readable directory";
            return DoctorCheck::fail(NAME, format!("{}: {error}", dir.display()), advice);
        }
    };
    let finding = format!("{} free at {}", short_size(free), dir.display());
    let advice = "free up space, or set KVRAFT_HOME to another disk: each node preallocates 64 MiB";
    match free {
        FREE_WARN.. => DoctorCheck::ok(NAME, finding),
        FREE_FAIL..FREE_WARN => DoctorCheck::warn(NAME, finding, advice),
        _ => DoctorCheck::fail(NAME, finding, advice),
    }
}

fn check_fsync(dir: &Path) -> DoctorCheck {
    const NAME: &str = "fsync";
    let in_memory = nix::sys::statfs::statfs(dir)
        .is_ok_and(|disk| MEMORY_FILE_SYSTEMS.contains(&disk.filesystem_type().0));
    match time_syncs(dir) {
        Err(error) => DoctorCheck::fail(
            NAME,
            format!("cannot write in {}: {error}", dir.display()),
            "set KVRAFT_HOME to a writable directory",
        ),
        Ok(times) if in_memory => DoctorCheck::warn(
            NAME,
            format!("{}, but {} is in memory", describe(&times), dir.display()),
            "a power cut loses everything there: set KVRAFT_HOME to a directory on a disk",
        ),
        Ok(times) if times[times.len() / 2] > SYNC_WARN => DoctorCheck::warn(
            NAME,
            describe(&times),
            "every write waits for this: a faster disk makes a faster cluster",
        ),
        Ok(times) => DoctorCheck::ok(NAME, describe(&times)),
    }
}

fn describe(times: &[Duration]) -> String {
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    format!("syncing 4 KiB takes {} (worst {})", short_duration(median), short_duration(worst))
}

/// Measures synced writes, and returns their times in ascending order.
fn time_syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let path = dir.join(format!(".kvraft-doctor-{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let times = time_syncs_of(&file);
    fs::remove_file(&path)?;
    times
}

fn time_syncs_of(mut file: &File) -> io::Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(SYNC_SAMPLES);
    for _ in 0..SYNC_SAMPLES {
        let began = Instant::now();
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

fn check_socket_path(directory: &ClusterDirectory) -> DoctorCheck {
    const NAME: &str = "sockets";
    let longest = directory.path().join("nodes/31/control.sock");
    let length = longest.as_os_str().len();
    match length > MAX_SOCKET_PATH_BYTES {
        false => {
            DoctorCheck::ok(NAME, format!("paths use {length} of {MAX_SOCKET_PATH_BYTES} bytes"))
        }
        true if Path::new("/proc/self/fd").is_dir() => DoctorCheck::ok(
            NAME,
            format!("paths use {length} bytes, reached through /proc/self/fd"),
        ),
        true => DoctorCheck::fail(
            NAME,
            format!("paths use {length} bytes, and /proc is not mounted"),
            "mount /proc, or set KVRAFT_HOME to a shorter path",
        ),
    }
}

/// Finds clusters that have no supervisor but still have processes, sockets, ports or locks.
async fn check_leftovers(home: &Home) -> Vec<DoctorCheck> {
    const NAME: &str = "leftovers";
    let mut found = Vec::new();
    for (name, directory) in home.list().unwrap_or_default() {
        if SupervisorClient::connect(&directory.supervisor_address()).await.is_ok() {
            continue;
        }
        let advice = format!("clean up: kvctl --name {name} cluster down");
        match leak_check::find_leaks(&directory) {
            Ok(left) if left.is_clean() => {}
            Ok(left) => found.push(DoctorCheck::warn(
                NAME,
                format!(
                    "cluster `{name}` has no supervisor, but left behind: processes {}, \
                     sockets {}, ports {}, locks {}",
                    left.processes.len(),
                    left.sockets.len(),
                    left.ports.len(),
                    left.locks.len()
                ),
                advice,
            )),
            Err(error) => {
                found.push(DoctorCheck::warn(NAME, format!("cluster `{name}`: {error}"), advice));
            }
        }
    }
    if found.is_empty() {
        found.push(DoctorCheck::ok(NAME, "none"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_can_be_written_passes_and_is_left_clean() {
        let dir = tempfile::tempdir().unwrap();
        assert_ne!(check_fsync(dir.path()).verdict, CheckStatus::Fail);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(check_fsync(&dir.path().join("missing")).verdict, CheckStatus::Fail);
    }

    #[test]
    fn a_long_path_passes_if_proc_is_mounted() {
        let home = Home::at(format!("/{}", "x".repeat(200))).unwrap();
        let check = check_socket_path(&home.cluster(&Default::default()));
        assert_eq!(check.verdict, CheckStatus::Ok);
        assert!(check.finding.contains("/proc/self/fd"));
    }
}
