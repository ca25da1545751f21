//! Statistics of a process, as the kernel reports them.
//!
//! They are read from `/proc/<pid>/{stat,fd,limits}`. So the same code works for this
//! process and for any other process of the same user, such as the nodes in a benchmark.

use procfs::ProcResult;
use procfs::process::{LimitValue, Process};

/// Statistics of a process at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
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

impl ProcessStats {
    /// Returns the statistics of this process.
    pub fn of_self() -> ProcResult<ProcessStats> {
        let stats = ProcessStats::read(&Process::myself()?)?;
        // Our own directory is open, and is counted too.
        Ok(ProcessStats { open_fds: stats.open_fds.saturating_sub(1), ..stats })
    }

    /// Returns the statistics of process `pid`, which must belong to the current user.
    pub fn of_process(pid: u32) -> ProcResult<ProcessStats> {
        ProcessStats::read(&Process::new(pid.cast_signed())?)
    }

    fn read(process: &Process) -> ProcResult<ProcessStats> {
        let stat = process.stat()?;
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        Ok(ProcessStats {
            cpu_seconds: seconds(stat.utime + stat.stime),
            resident_bytes: stat.rss * procfs::page_size(),
            virtual_bytes: stat.vsize,
            threads: stat.num_threads as u64,
            open_fds: process.fd_count()? as u64,
            max_fds: match process.limits()?.max_open_files.soft_limit {
                LimitValue::Value(limit) => Some(limit),
                LimitValue::Unlimited => None,
            },
            start_time_seconds: procfs::boot_time_secs()? as f64 + seconds(stat.starttime),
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
        assert!(gone.contains("not found"), "{gone}");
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
