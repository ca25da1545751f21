//! Log of the node for operators: `node.log`, written and rotated by the node itself.
//!
//! # Why the log is no pipe
//!
//! If a supervisor read the node's standard error, the node would die with the supervisor
//! (SIGPIPE), or would stop when the supervisor does not read (a full pipe blocks). So each node
//! writes a file, which supervisors and operators read.
//!
//! # The rule
//!
//! Each line goes to the file in one write. Before the file grows beyond [`MAX_BYTES`], it becomes
//! `node.log.1`, the old `node.log.1` becomes `node.log.2`, and the oldest file is deleted. There
//! are at most three files, so even a node that logs errors for a year does not fill the disk.
//! Lines that cannot be written, for example on a full disk, are counted, and their number precedes
//! the next line. The log must never harm the node.

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use tracing_subscriber::fmt::MakeWriter;

use super::rotating_file::RotatingFile;
use kvraft_config::LogFormat;

/// Maximum size of a file in bytes.
const MAX_BYTES: u64 = 8 << 20;

/// Number of files, including the current one.
const FILES: usize = 3;

/// Log file that is rotated. Clones write to the same file.
#[derive(Clone, Debug)]
pub struct LogFile {
    inner: Arc<Mutex<LineLog>>,
}

#[derive(Debug)]
struct LineLog {
    file: RotatingFile,
    format: LogFormat,
    lost: u64,
}

impl LogFile {
    /// Opens the file at `path` for appending lines in the given format.
    pub fn open(path: &Path, format: LogFormat) -> io::Result<LogFile> {
        LogFile::with_size(path, MAX_BYTES, format)
    }

    fn with_size(path: &Path, max: u64, format: LogFormat) -> io::Result<LogFile> {
        let log = LineLog { file: RotatingFile::open(path, max, FILES)?, format, lost: 0 };
        Ok(LogFile { inner: Arc::new(Mutex::new(log)) })
    }

    /// Continues at `path`, unless the file there is this log's own.
    pub fn reopen(&self, path: &Path) -> Option<io::Result<()>> {
        let mut log = self.inner.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        log.file.is_lost_at(path).then(|| log.file.reopen(path))
    }
}

impl LineLog {
    fn write_line(&mut self, line: &[u8]) {
        if self.try_write_line(line).is_err() {
            self.lost += 1;
        }
    }

    fn try_write_line(&mut self, line: &[u8]) -> io::Result<()> {
        if self.lost > 0 {
            let note = format!("{} lines could not be written here", self.lost);
            let note = match self.format {
                LogFormat::Text => format!("({note})\n"),
                LogFormat::Json => format!("{{\"level\":\"WARN\",\"message\":\"{note}\"}}\n"),
            };
            self.file.append(note.as_bytes())?;
            self.lost = 0;
        }
        self.file.append(line)
    }
}

/// Writer for one line. The subscriber passes a whole line at once.
pub struct LineWriter<'a>(MutexGuard<'a, LineLog>);

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_line(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogFile {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        // A thread that panicked while it wrote a line has left half a line at worst.
        LineWriter(self.inner.lock().unwrap_or_else(|poisoned| poisoned.into_inner()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;
    use crate::rotating_file::{append_to, numbered};

    fn log_line(log: &LogFile, line: &str) {
        log.make_writer().write_all(format!("{line}\n").as_bytes()).unwrap();
    }

    #[test]
    fn it_keeps_three_files_and_the_newest_lines() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.log");
        let log = LogFile::with_size(&path, 100, LogFormat::Text).unwrap();
        for number in 0..100 {
            log_line(&log, &format!("line {number:04}"));
        }
        let mut files: Vec<_> = std::fs::read_dir(directory.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        files.sort();
        assert_eq!(files, ["node.log", "node.log.1", "node.log.2"]);
        assert!(files.iter().all(|f| directory.path().join(f).metadata().unwrap().len() <= 100));
        assert!(std::fs::read_to_string(&path).unwrap().ends_with("line 0099\n"));
        assert!(std::fs::read_to_string(numbered(&path, 1)).unwrap().contains("line 0089"));
    }

    #[test]
    fn a_restart_appends() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.log");
        log_line(&LogFile::open(&path, LogFormat::Text).unwrap(), "first run");
        log_line(&LogFile::open(&path, LogFormat::Text).unwrap(), "second run");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "first run\nsecond run\n");
    }

    #[test]
    fn lost_lines_are_reported() {
        for (format, note) in [
            (LogFormat::Text, "(2 lines could not be written here)"),
            (LogFormat::Json, r#"{"level":"WARN","message":"2 lines could not be written here"}"#),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("node.log");
            let log = LogFile::open(&path, format).unwrap();
            // The file is read-only, so every write fails.
            log.inner.lock().unwrap().file.file = File::open(&path).unwrap();
            log_line(&log, "lost");
            log_line(&log, "lost too");
            log.inner.lock().unwrap().file.file = append_to(&path).unwrap();
            log_line(&log, "kept");
            let text = std::fs::read_to_string(&path).unwrap();
            assert_eq!(text, format!("{note}\nkept\n"));
        }
    }
}
