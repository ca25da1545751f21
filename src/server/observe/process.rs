//! Statistics of a process, as the kernel reports them.
//!
//! They are read from `/proc/<pid>/{stat,fd,limits}`. So the same code works for this
//! process and for any other process of the same user, such as the nodes in a benchmark.

use std::io::ErrorKind::NotFound;
use std::path::PathBuf;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use procfs::process::{LimitValue, Process};
use procfs::{ProcError, ProcResult};

/// Statistics of a process at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProcessStats {
    /// User and system time of all threads, in steps of 10 ms.
    pub cpu_seconds: f64,
    /// Memory in RAM (`VmRSS`).
    pub resident_bytes: u64,
    /// Size of the address space (`VmSize`).
    pub virtual_bytes: u64,
    pub threads: u64,
    pub open_fds: u64,
    /// Soft limit of open files. `None` means unlimited.
    pub max_fds: Option<u64>,
    /// Unix time at which the process started.
    pub start_time_seconds: f64,
}

/// Error for a file under `/proc` that cannot be read or parsed.
#[derive(Debug, thiserror::Error)]
pub enum ProcessStatsError {
    #[error("cannot read {path}: {source} (is the process gone?)", path = path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{path} lacks {what}; is this Linux?", path = path.display())]
    Malformed { path: PathBuf, what: &'static str },
}

impl ProcessStatsError {
    /// Returns this process's limit of open files, if the read failed because it has reached it.
    pub(crate) fn reached_fd_limit(&self) -> Option<u64> {
        let ProcessStatsError::Read { source, .. } = self else { return None };
        let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
        (source.raw_os_error() == Some(Errno::EMFILE as i32)).then_some(limit)
    }
}

impl ProcessStats {
    /// Returns the statistics of this process.
    pub fn of_self() -> Result<ProcessStats, ProcessStatsError> {
        ProcessStats::read(PathBuf::from("/proc/self"))
    }

    /// Returns the statistics of process `pid`, which must belong to the current user.
    pub fn of_process(pid: u32) -> Result<ProcessStats, ProcessStatsError> {
        ProcessStats::read(PathBuf::from(format!("/proc/{pid}")))
    }

    fn read(path: PathBuf) -> Result<ProcessStats, ProcessStatsError> {
        let read = || -> ProcResult<ProcessStats> {
            let process = Process::new_with_root(path.clone())?;
            let stat = process.stat()?;
            let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
            Ok(ProcessStats {
                cpu_seconds: seconds(stat.utime + stat.stime),
                resident_bytes: stat.rss * procfs::page_size(),
                virtual_bytes: stat.vsize,
                threads: stat.num_threads as u64,
                // Our own directory is open, and is counted too.
                open_fds: (process.fd_count()? as u64)
                    .saturating_sub(path.ends_with("self").into()),
                max_fds: match process.limits()?.max_open_files.soft_limit {
                    LimitValue::Value(limit) => Some(limit),
                    LimitValue::Unlimited => None,
                },
                start_time_seconds: procfs::boot_time_secs()? as f64 + seconds(stat.starttime),
            })
        };
        read().map_err(|error| match error {
            ProcError::NotFound(_) => ProcessStatsError::Read { path, source: NotFound.into() },
            ProcError::Incomplete(_) => ProcessStatsError::Malformed { path, what: "a field" },
            ProcError::Io(source, _) => ProcessStatsError::Read { path, source },
            other => ProcessStatsError::Read { path, source: std::io::Error::other(other) },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_missing_process_is_an_error() {
        let gone = ProcessStats::of_process(u32::MAX).unwrap_err().to_string();
        assert!(gone.contains("gone"), "{gone}");
    }

    #[test]
    fn open_files_and_used_memory_are_counted() {
        let files: Vec<_> = (0..64).map(|_| fs::File::open("/proc/self/stat").unwrap()).collect();
        let memory = std::hint::black_box(vec![1u8; 64 << 20]);
        // Other tests free files and memory meanwhile, so a difference says nothing.
        let stats = ProcessStats::of_self().unwrap();
        assert!(stats.open_fds >= 64 && stats.resident_bytes >= 64 << 20, "{stats:?}");
        assert!(stats.virtual_bytes > stats.resident_bytes && stats.threads >= 1);
        drop((files, memory));
    }

    #[test]
    fn the_start_time_is_in_the_past_and_cpu_time_grows() {
        let first = ProcessStats::of_self().unwrap();
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .expect("after 1970")
            .as_secs_f64();
        let age = now - first.start_time_seconds;
        // The boot time is in whole seconds, so the start time may be off by a second.
        assert!((-1.5..86_400.0).contains(&age), "started {age} s ago");
        let mut sum = 0u64;
        while ProcessStats::of_self().unwrap().cpu_seconds < first.cpu_seconds + 0.02 {
            sum = sum.wrapping_add((0..100_000u64).sum());
        }
        assert!(sum > 0);
    }
}
