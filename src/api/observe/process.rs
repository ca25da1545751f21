//! Statistics of a process, as the kernel reports them.
//!
//! They are read from `/proc/<pid>/{stat,status,fd,limits}`. So the same code works for this
//! process and for any other process of the same user, such as the nodes in a benchmark.

use std::fs;
use std::path::PathBuf;

/// Clock ticks per second in `/proc/<pid>/stat`: the kernel's USER_HZ. It is part of the kernel's
/// interface, and 100 on every architecture that Rust supports on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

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

impl ProcessStats {
    /// Returns the statistics of this process.
    pub fn of_self() -> Result<ProcessStats, ProcessStatsError> {
        ProcessStats::read(PathBuf::from("/proc/self"))
    }

    /// Returns the statistics of process `pid`, which must belong to the current user.
    pub fn of_process(pid: u32) -> Result<ProcessStats, ProcessStatsError> {
        ProcessStats::read(PathBuf::from(format!("/proc/{pid}")))
    }

    fn read(directory: PathBuf) -> Result<ProcessStats, ProcessStatsError> {
        let stat = ProcFile::read(directory.join("stat"))?;
        let status = ProcFile::read(directory.join("status"))?;
        let limits = ProcFile::read(directory.join("limits"))?;
        let system = ProcFile::read(PathBuf::from("/proc/stat"))?;
        let fds = directory.join("fd");
        let own = directory.as_os_str() == "/proc/self";
        let open_fds = fs::read_dir(&fds)
            .map_err(|source| ProcessStatsError::Read { path: fds, source })?
            .count() as u64;

        // Positions as in proc(5), which counts from 1.
        let cpu_ticks = stat.field(14, "utime")? + stat.field(15, "stime")?;
        let started = stat.field(22, "starttime")? / TICKS_PER_SECOND;
        Ok(ProcessStats {
            cpu_seconds: cpu_ticks / TICKS_PER_SECOND,
            resident_bytes: status.line("VmRSS:")? * 1024,
            virtual_bytes: status.line("VmSize:")? * 1024,
            threads: status.line("Threads:")?,
            // Listing our own directory opens a descriptor, which is counted too.
            open_fds: open_fds.saturating_sub(u64::from(own)),
            max_fds: limits.line("Max open files").ok(),
            start_time_seconds: system.line("btime")? as f64 + started,
        })
    }
}

/// Text file of the kernel, with its path for errors.
struct ProcFile {
    path: PathBuf,
    text: String,
}

impl ProcFile {
    fn read(path: PathBuf) -> Result<ProcFile, ProcessStatsError> {
        match fs::read(&path) {
            // A program's name may contain any bytes.
            Ok(bytes) => Ok(ProcFile { path, text: String::from_utf8_lossy(&bytes).into_owned() }),
            Err(source) => Err(ProcessStatsError::Read { path, source }),
        }
    }

    /// Returns the number at `position` of `/proc/<pid>/stat`. The second field is the program's
    /// name in parentheses. It may itself contain spaces and parentheses, so fields are counted
    /// from the last closing parenthesis.
    fn field(&self, position: usize, what: &'static str) -> Result<f64, ProcessStatsError> {
        self.text
            .rfind(')')
            .and_then(|end| self.text[end + 1..].split_ascii_whitespace().nth(position - 3))
            .and_then(|field| field.parse().ok())
            .ok_or_else(|| self.malformed(what))
    }

    /// Returns the first number on the line that begins with `name`.
    fn line(&self, name: &'static str) -> Result<u64, ProcessStatsError> {
        self.text
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .and_then(|rest| rest.split_ascii_whitespace().next())
            .and_then(|number| number.parse().ok())
            .ok_or_else(|| self.malformed(name))
    }

    fn malformed(&self, what: &'static str) -> ProcessStatsError {
        ProcessStatsError::Malformed { path: self.path.clone(), what }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proc_file(text: &str) -> ProcFile {
        ProcFile { path: PathBuf::from("/proc/1/stat"), text: text.to_owned() }
    }

    #[test]
    fn a_name_with_parentheses_and_spaces_does_not_shift_the_fields() {
        let stat =
            proc_file("7 (a ) b) c) S 1 7 7 0 -1 4194304 99 0 0 0 250 50 0 0 20 0 3 0 1234 4096");
        assert_eq!(stat.field(14, "utime").unwrap(), 250.0);
        assert_eq!(stat.field(15, "stime").unwrap(), 50.0);
        assert_eq!(stat.field(22, "starttime").unwrap(), 1234.0);
    }

    #[test]
    fn errors_name_the_missing_field_and_its_file() {
        let message = proc_file("7 (x) S 1").field(14, "utime").unwrap_err().to_string();
        assert!(message.contains("/proc/1/stat") && message.contains("utime"), "{message}");
        assert!(proc_file("Threads:\tmany").line("Threads:").is_err());
        let gone = ProcessStats::of_process(u32::MAX).unwrap_err().to_string();
        assert!(gone.contains("gone"), "{gone}");
    }

    #[test]
    fn open_files_and_used_memory_are_counted() {
        let before = ProcessStats::of_self().unwrap();
        let files: Vec<_> =
            (0..64).map(|_| fs::File::open("/proc/self/stat").expect("it was just read")).collect();
        let memory = vec![1u8; 64 << 20];
        let after = ProcessStats::of_self().unwrap();
        // Other tests in this process may open and close a few files meanwhile, but not dozens.
        assert!(after.open_fds >= before.open_fds + 16, "{before:?} {after:?}");
        assert!(after.resident_bytes >= before.resident_bytes + (32 << 20), "{after:?}");
        assert!(after.virtual_bytes > after.resident_bytes && after.threads >= 1);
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
