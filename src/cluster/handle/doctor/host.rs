//! Checks of the standalone node on this machine.

use std::path::{Path, PathBuf};
use std::time::Duration;

use procfs::ProcResult;
use procfs::process::{LimitValue, Process};

use super::disk;
use super::finding::DoctorCheck;
use kvraft_control::{NodeClient, NodeStatus};
use kvraft_host::node_files::DataDirectory;
use kvraft_text::advice::Advice;
use kvraft_types::NodeId;

/// Variable from which kvnode takes its directory.
pub const DATA_VARIABLE: &str = "KVRAFT_DATA";

/// Time limit for the node to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Share of the open files above which they are reported, as in the alert.
const OPEN_FILES_WARN_PERCENT: u64 = 80;

const READ_THE_LOG: &str = "read its log: journalctl --unit=kvraft, or kubectl logs";

/// Returns the directory of this machine's node, if it has one that this user can see.
pub fn data_directory() -> Option<PathBuf> {
    let named = std::env::var_os(DATA_VARIABLE).filter(|path| !path.is_empty());
    // The package creates the directory even where no node ever runs.
    let default = Path::new(DataDirectory::DEFAULT);
    named.map(PathBuf::from).or_else(|| default.join("host.json").exists().then(|| default.into()))
}

pub async fn check(data: &Path) -> Vec<DoctorCheck> {
    let mut checks = match ask_node(data).await {
        Some(status) => vec![check_node(&status), check_open_files(status.pid)],
        None => {
            let finding = format!(
                "none answers in {}: it is stopped, or waits for the other hosts",
                data.display()
            );
            vec![DoctorCheck::fail("node", finding, READ_THE_LOG)]
        }
    };
    checks.extend(disk::check(data, "give the node another volume"));
    checks
}

async fn ask_node(data: &Path) -> Option<NodeStatus> {
    let directory = DataDirectory::at(data).ok()?;
    let node = directory.identity().ok().flatten().map_or(NodeId(0), |identity| identity.node);
    let client = NodeClient::connect(node, &directory.control_socket()).await.ok()?;
    client.status(TIMEOUT).await.ok()
}

fn check_node(status: &NodeStatus) -> DoctorCheck {
    const NAME: &str = "node";
    if status.ready {
        return DoctorCheck::ok(NAME, format!("node {} is ready", status.node));
    }
    let reason = status.condition.as_ref().and_then(|condition| condition.not_ready.as_deref());
    let reason = reason.map_or_else(String::new, |reason| format!(": {}", reason.trim_end()));
    let finding = format!("node {} is not ready{reason}", status.node);
    if status.leader.is_none() {
        DoctorCheck::fail(NAME, finding, Advice::by_hand(READ_THE_LOG).with_runbook("no-leader"))
    } else {
        DoctorCheck::warn(NAME, finding, READ_THE_LOG)
    }
}

/// Checks the node's own limit, which is the unit's and not that of this shell.
fn check_open_files(pid: u32) -> DoctorCheck {
    const NAME: &str = "open-files";
    match open_files(pid) {
        Ok(Some((open, limit))) => {
            let finding = format!("the node uses {open} of {limit}");
            if open.saturating_mul(100) <= limit.saturating_mul(OPEN_FILES_WARN_PERCENT) {
                return DoctorCheck::ok(NAME, finding);
            }
            let advice = Advice::by_hand("raise its limit, or close connections of clients");
            DoctorCheck::warn(NAME, finding, advice.with_runbook("file-descriptors"))
        }
        Ok(None) | Err(_) => DoctorCheck::warn(
            NAME,
            format!("unknown: the node's process {pid} is not visible from here"),
            "see the metrics process_open_fds and process_max_fds",
        ),
    }
}

/// Returns the number of open files and its limit, or `None` if `pid` is not the node.
fn open_files(pid: u32) -> ProcResult<Option<(u64, u64)>> {
    let process = Process::new(pid.cast_signed())?;
    // A node in a container reports an ID that means another process outside.
    if process.stat()?.comm != "kvnode" {
        return Ok(None);
    }
    let limit = match process.limits()?.max_open_files.soft_limit {
        LimitValue::Value(limit) => limit,
        LimitValue::Unlimited => u64::MAX,
    };
    Ok(Some((process.fd_count()? as u64, limit)))
}
