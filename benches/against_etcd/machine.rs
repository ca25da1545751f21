//! Description of the machine, and the resources that a round used.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use kvraft_host::observe::ProcessStats;
use serde::Serialize;

/// Hardware and software needed to interpret the results.
#[derive(Clone, Debug, Serialize)]
pub struct Machine {
    pub cores: usize,
    pub processor: String,
    pub kernel: String,
    pub file_system: String,
}

impl Machine {
    /// Describes this machine, and the file system that holds the given directory.
    pub fn describe(directory: &Path) -> Result<Machine> {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo")?;
        let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name"));
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
        let kind = Command::new("df").arg("--output=fstype").arg(directory).output();
        Ok(Machine {
            cores: std::thread::available_parallelism()?.get(),
            processor: model.map_or("unknown", |m| m.trim_start_matches([':', '\t', ' '])).into(),
            kernel: kernel.trim().to_owned(),
            file_system: kind.map_or("unknown".to_owned(), |output| {
                // The first line is a heading.
                let text = String::from_utf8_lossy(&output.stdout);
                text.lines().last().unwrap_or("unknown").trim().to_owned()
            }),
        })
    }

    /// Reads the CPU times of the machine and of the processes `pids`.
    pub fn now(pids: &[u32]) -> Result<Reading> {
        let stat = fs::read_to_string("/proc/stat").context("/proc/stat")?;
        let line = stat.lines().next().context("/proc/stat is empty")?;
        let ticks: Vec<u64> =
            line.split_ascii_whitespace().skip(1).map_while(|field| field.parse().ok()).collect();
        // Fields: user nice system idle iowait irq softirq steal. Later ones are included in user.
        let mut cpu_seconds = 0.0;
        let mut resident_bytes = 0;
        for pid in pids {
            let stats = ProcessStats::of_process(*pid)?;
            cpu_seconds += stats.cpu_seconds;
            resident_bytes += stats.resident_bytes;
        }
        let total = ticks.iter().take(8).sum();
        let idle: u64 = ticks.iter().skip(3).take(2).sum();
        let steal = *ticks.get(7).context("/proc/stat has no steal field")?;
        Ok(Reading {
            total,
            busy: total - idle - steal,
            steal,
            cpu_seconds,
            own_seconds: ProcessStats::of_self()?.cpu_seconds,
            resident_bytes,
        })
    }
}

pub struct Reading {
    // In the kernel's ticks of 10 ms, over all cores.
    total: u64,
    busy: u64,
    steal: u64,
    cpu_seconds: f64,
    /// CPU time of the benchmark itself.
    own_seconds: f64,
    resident_bytes: u64,
}

/// Resource usage between two readings.
#[derive(Clone, Copy, Debug)]
pub struct ResourceUsage {
    /// Total CPU time of the processes.
    pub cpu_seconds: f64,
    /// Total resident memory of the processes at the end.
    pub resident_bytes: u64,
    /// Share of CPU time that the host gave to other guests, from 0 to 1.
    pub steal: f64,
    /// Share of CPU time used by other local processes, including the idle cluster, from 0 to 1.
    pub others: f64,
}

impl Reading {
    /// Returns the CPU time of the whole machine between two readings.
    pub fn busy_seconds_until(&self, later: &Reading) -> f64 {
        later.busy.saturating_sub(self.busy) as f64 / 100.0
    }

    pub fn until(&self, later: &Reading) -> ResourceUsage {
        let total = later.total.saturating_sub(self.total).max(1);
        let cpu_seconds = later.cpu_seconds - self.cpu_seconds;
        let ours = (cpu_seconds + later.own_seconds - self.own_seconds) * 100.0;
        let busy = later.busy.saturating_sub(self.busy) as f64;
        ResourceUsage {
            cpu_seconds,
            resident_bytes: later.resident_bytes,
            steal: later.steal.saturating_sub(self.steal) as f64 / total as f64,
            others: (busy - ours).max(0.0) / total as f64,
        }
    }
}

/// CPU time of each thread, for each of some processes.
pub struct ThreadTimes(Vec<BTreeMap<PathBuf, Duration>>);

impl ThreadTimes {
    pub fn now(pids: &[u32]) -> Result<ThreadTimes> {
        // A thread may end at any moment.
        let read = |thread: PathBuf| {
            let text = fs::read_to_string(thread.join("schedstat")).ok()?;
            Some((thread, Duration::from_nanos(text.split(' ').next()?.parse().ok()?)))
        };
        let mut processes = Vec::new();
        for pid in pids {
            let threads = fs::read_dir(format!("/proc/{pid}/task"))?;
            processes.push(threads.flatten().filter_map(|it| read(it.path())).collect());
        }
        Ok(ThreadTimes(processes))
    }

    pub fn since(mut self, earlier: &ThreadTimes) -> ThreadTimes {
        for (threads, earlier) in self.0.iter_mut().zip(&earlier.0) {
            for (thread, time) in threads {
                *time = time.saturating_sub(earlier.get(thread).copied().unwrap_or_default());
            }
        }
        self
    }

    pub fn busiest_process(&self) -> Duration {
        self.0.iter().map(|threads| threads.values().sum()).max().unwrap_or_default()
    }

    pub fn busiest_thread(&self) -> Duration {
        self.0.iter().flat_map(BTreeMap::values).copied().max().unwrap_or_default()
    }
}
