//! The cluster's processes, as `/proc` shows them.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::model::Process;
use super::step::Node;

/// Together, the samples cover more than the 100 ms in which a slowed node stops and continues.
const SAMPLES: usize = 12;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

pub struct Running {
    pub pid: u32,
    pub arguments: Vec<String>,
}

/// Returns the processes that have a path below `home` among their arguments.
pub fn below(home: &Path) -> Vec<Running> {
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
        Some(Running { pid, arguments: line.split('\0').map(str::to_owned).collect() })
    };
    let all = fs::read_dir("/proc").unwrap().flatten().filter_map(read);
    all.filter(|it| it.arguments.iter().any(|it| Path::new(it).starts_with(home))).collect()
}

/// Returns the main process of a node. That of an etcd begins as `kvnode`, and may be paused before
/// it becomes etcd and leaves a `kvnode` beside it.
pub fn pid_of(all: &[Running], node: Node) -> Option<u32> {
    let directory = format!("/default/nodes/{node}/");
    let of_node = all.iter().filter(|it| it.arguments.iter().any(|it| it.contains(&directory)));
    of_node.min_by_key(|it| it.arguments[0].ends_with("/kvnode")).map(|it| it.pid)
}

fn is_suspended(pid: u32) -> Option<bool> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit_once(") ")?.1.starts_with('T'))
}

/// Watches the processes for a moment, and returns the state of each.
pub fn observe(pids: &[Option<u32>]) -> Vec<Process> {
    let mut samples = vec![Vec::new(); pids.len()];
    for _ in 0..SAMPLES {
        for (pid, samples) in pids.iter().zip(&mut samples) {
            samples.push(pid.and_then(is_suspended));
        }
        thread::sleep(SAMPLE_INTERVAL);
    }
    let state = |samples: &Vec<Option<bool>>| {
        let always = |value| samples.iter().all(|sample| *sample == value);
        if always(None) {
            Process::Absent
        } else if always(Some(true)) {
            Process::Paused
        } else if always(Some(false)) {
            Process::Running
        } else if samples.contains(&None) {
            Process::Unsteady
        } else {
            Process::Slowed
        }
    };
    samples.iter().map(state).collect()
}

/// True if the process has a segment open that is no longer in its log's directory.
pub fn holds_replaced_segment(pid: u32) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let mut files = descriptors.filter_map(|it| fs::read_link(it.path()).ok());
    files.any(|it| it.extension().is_some_and(|it| it == "seg (deleted)" || it == "wal (deleted)"))
}

/// Returns the limit on the size of a process's data, if it has one.
pub fn memory_limit(pid: u32) -> Option<u64> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max data size"))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}
