//! Checks whether this machine is fit for a cluster, and finds leftovers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};

use super::finding::DoctorCheck;
use super::{EXPIRY_WARN, cluster, disk, host};
use kvraft_config::{ClusterDirectory, ClusterName, Home, LayoutError};
use kvraft_control::SupervisorClient;
use kvraft_host::ca::{self as certificates, CertificateRow};
use kvraft_host::node_files::sandbox::{self, SANDBOX_VARIABLE, SandboxSupport};
use kvraft_host::process::kernel;
use kvraft_host::process::spawn::program;
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_supervisor::diagnosis::{Access, Diagnosis};
use kvraft_supervisor::{cluster_processes, leak_check};
use kvraft_text::advice::{Advice, Command, Kvctl};
use kvraft_text::units::short_duration;
use kvraft_text::unix_millis;

/// Number of open files that a node with many clients may need.
const MIN_OPEN_FILES: u64 = 1_024;
/// Maximum length of a Unix socket's path in the kernel.
const MAX_SOCKET_PATH_BYTES: usize = 107;

/// Checks the standalone node of this machine, and what the local cluster `name` needs.
pub async fn check_machine(
    name: &ClusterName,
    kvctl: &Kvctl,
    store: Store<'_>,
) -> Result<Vec<DoctorCheck>, LayoutError> {
    let home = Home::from_environment();
    let Some(data) = host::data_directory() else {
        return Ok(check_for_clusters(&home?, name, kvctl, store).await);
    };
    let mut checks = host::check(&data).await;
    // A host needs neither a supervisor nor a home, unless it has local clusters too.
    let has_clusters = |home: &Home| home.list().is_ok_and(|clusters| !clusters.is_empty());
    match home.ok().filter(has_clusters) {
        Some(home) => checks.extend(check_for_clusters(&home, name, kvctl, store).await),
        None => checks.push(check_sandbox()),
    }
    Ok(checks)
}

/// Checks what the clusters of `kvctl cluster up` need.
async fn check_for_clusters(
    home: &Home,
    name: &ClusterName,
    kvctl: &Kvctl,
    store: Store<'_>,
) -> Vec<DoctorCheck> {
    const MOVE: &str = "set KVRAFT_HOME to a directory on another disk";
    let mut checks = vec![check_programs(), check_open_files(), check_pidfd(), check_sandbox()];
    checks.push(check_home(home));
    match existing_ancestor(home.path()) {
        Some(dir) => checks.extend(disk::check(&dir, MOVE)),
        None => checks.push(DoctorCheck::fail(
            "disk",
            format!("no part of {} exists", home.path().display()),
            "set KVRAFT_HOME to a directory on a disk",
        )),
    }
    checks.push(check_socket_path(&home.cluster(name)));
    checks.extend(check_certificates(&home.cluster(name), kvctl));
    checks.extend(check_leftovers(home).await);
    checks.extend(check_running(&home.cluster(name), kvctl, store).await);
    checks
}

/// Checks the health of the selected cluster, if it runs.
async fn check_running(
    directory: &ClusterDirectory,
    kvctl: &Kvctl,
    store: Store<'_>,
) -> Option<DoctorCheck> {
    let supervisor = SupervisorClient::connect(&directory.supervisor_address()).await.ok()?;
    Some(match supervisor.status().await {
        Ok(status) => cluster::check(&Diagnosis::of(&status), kvctl, store, Access::Supervisor),
        Err(error) => DoctorCheck::warn(
            cluster::NAME,
            format!("not checked: {error}"),
            Advice::run("check the supervisor", kvctl.command("cluster status")),
        ),
    })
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
        Ok((soft, hard)) => {
            DoctorCheck::warn(NAME, format!("only {soft} per process"), raise_open_files(hard))
        }
        Err(error) => DoctorCheck::warn(
            NAME,
            format!("unknown: {error}"),
            Advice::run("check it", Command::new("ulimit -n")),
        ),
    }
}

fn raise_open_files(hard_limit: u64) -> Advice {
    if hard_limit < MIN_OPEN_FILES {
        return format!("only root can raise the hard limit of {hard_limit}: see limits.conf(5)")
            .into();
    }
    Advice::run("raise it", Command::new("ulimit -S -n").arg(MIN_OPEN_FILES))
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
            let advice = Advice::run("turn it on", Command::new("unset").arg(SANDBOX_VARIABLE));
            DoctorCheck::warn(NAME, "it is turned off", advice)
        }
    }
}

/// Checks the installed certificates of the selected cluster, if it has any.
fn check_certificates(directory: &ClusterDirectory, kvctl: &Kvctl) -> Option<DoctorCheck> {
    const NAME: &str = "certificates";
    let mut rows = match certificates::list(directory) {
        Ok(rows) => rows,
        Err(error) => {
            let advice = Advice::by_hand("repair that file").with_runbook("certificates");
            return Some(DoctorCheck::fail(NAME, error.to_string(), advice));
        }
    };
    rows.retain(|it| {
        it.status == "authority" || (it.directory.is_some() && it.status != "revoked")
    });
    if let Some((row, why)) = rows.iter().find_map(|it| Some((it, it.problem.as_ref()?))) {
        return Some(DoctorCheck::warn(NAME, format!("{}: {why}", row.name), renew(kvctl, row)));
    }
    let first = rows.iter().min_by_key(|it| it.expires_millis)?;
    let left = Duration::from_millis(first.expires_millis?.saturating_sub(unix_millis()));
    let finding = format!("the first to expire is {}, in {}", first.name, short_duration(left));
    if left < EXPIRY_WARN {
        return Some(DoctorCheck::warn(NAME, finding, renew(kvctl, first)));
    }
    Some(DoctorCheck::ok(NAME, finding))
}

fn renew(kvctl: &Kvctl, certificate: &CertificateRow) -> Advice {
    let advice = if certificate.status == "authority" {
        Advice::by_hand("replace the authority, in the order that keeps clients connected")
    } else {
        Advice::run("replace the certificates", kvctl.command("certs rotate"))
    };
    advice.with_runbook("certificates")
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
    let listed = home.list().unwrap_or_default().into_iter().map(|(name, _)| name);
    // A cluster whose directory was deleted is not listed, but may still have processes.
    let running = cluster_processes::clusters_in(home).unwrap_or_default();
    for name in BTreeSet::from_iter(listed.chain(running)) {
        let directory = home.cluster(&name);
        if SupervisorClient::connect(&directory.supervisor_address()).await.is_ok() {
            continue;
        }
        let advice = Advice::run("clean up", Kvctl::named(&name).command("cluster down"));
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
    use crate::doctor::CheckStatus;

    #[test]
    fn a_long_path_passes_if_proc_is_mounted() {
        let home = Home::at(format!("/{}", "x".repeat(200))).unwrap();
        let check = check_socket_path(&home.cluster(&Default::default()));
        assert_eq!(check.verdict, CheckStatus::Ok);
        assert!(check.finding.contains("/proc/self/fd"));
    }
}
