//! History of a cluster's events.
//!
//! Each event is one line of JSON in `events.jsonl`. When the file is full, it is renamed to
//! `events.1.jsonl` and a new one begins, so the size of the history is bounded. After a restart of
//! the supervisor, sequence numbers continue from the last readable line.
//!
//! A power cut may tear the last line or lose the last few. Unreadable lines are skipped. If an
//! event cannot be written, for example because the disk is full, it is kept in memory only. The
//! supervisor continues, because nothing depends on the history.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;

use kvraft_config::ClusterDirectory;
use kvraft_control::{Event, EventKind};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Number of events kept in memory.
const MAX_RECENT_EVENTS: usize = 4096;

/// Size of a file after which the next one begins.
const FILE_BYTES: u64 = 1 << 20;

/// Maximum size of an event's detail, which may contain a node's output.
const DETAIL_BYTES: usize = 2048;

/// Returns an event of `node`, or of the whole cluster, that happens now. No program may depend on
/// the words of `detail`.
pub(crate) fn new_event(node: Option<NodeId>, kind: EventKind, detail: impl ToString) -> Event {
    let mut event = Event::new(unix_millis(), kind);
    event.node = node;
    event.detail = detail.to_string();
    event
}

/// History of a cluster.
#[derive(Debug)]
pub struct EventLog {
    path: PathBuf,
    older: PathBuf,
    file: Option<File>,
    bytes: u64,
    recent: VecDeque<Event>,
    last: u64,
    rotate_at: u64,
}

impl EventLog {
    /// Opens the history of the cluster in `directory`, or creates it.
    pub fn open(directory: &ClusterDirectory) -> io::Result<EventLog> {
        let mut log = EventLog {
            path: directory.events(),
            older: directory.older_events(),
            file: None,
            bytes: 0,
            recent: VecDeque::new(),
            last: 0,
            rotate_at: FILE_BYTES,
        };
        for path in [log.older.clone(), log.path.clone()] {
            let text = match fs::read(&path) {
                Ok(text) => text,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            for line in text.split(|byte| *byte == b'\n') {
                if let Ok(event) = Event::from_line(line) {
                    log.last = log.last.max(event.sequence);
                    log.push_recent(event);
                }
            }
            log.bytes = text.len() as u64;
        }
        log.reopen()?;
        if log.bytes > 0 {
            // End a line that a power cut may have torn, so that it does not damage the next event.
            log.append(b"\n");
        }
        Ok(log)
    }

    fn reopen(&mut self) -> io::Result<()> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?;
        self.bytes = file.metadata()?.len();
        self.file = Some(file);
        Ok(())
    }

    /// True if the open file is no longer the one at the history's path.
    pub(crate) fn is_file_lost(&self) -> bool {
        let open = self.file.as_ref().and_then(|file| file.metadata().ok());
        open.is_some_and(|open| {
            kvraft_host::process::inode(&self.path) != Some((open.dev(), open.ino()))
        })
    }

    /// Opens the file at the history's path. If that is empty, it gets the events in memory.
    pub(crate) fn restore_file(&mut self) -> io::Result<()> {
        self.reopen()?;
        if self.bytes == 0 {
            // The older file would repeat some of them.
            let older = fs::read(&self.older).unwrap_or_default();
            let parse = |line| Event::from_line(line).ok();
            let last = older.rsplit(|byte| *byte == b'\n').find_map(parse).map(|it| it.sequence);
            let mut lines = Vec::new();
            for event in self.recent.iter().filter(|event| Some(event.sequence) > last) {
                lines.extend(event.to_line()?);
                lines.push(b'\n');
            }
            self.append(&lines);
        }
        Ok(())
    }

    fn push_recent(&mut self, event: Event) {
        if self.recent.len() == MAX_RECENT_EVENTS {
            self.recent.pop_front();
        }
        self.recent.push_back(event);
    }

    fn append(&mut self, line: &[u8]) {
        let Some(file) = &mut self.file else { return };
        match file.write_all(line) {
            Ok(()) => self.bytes += line.len() as u64,
            Err(error) => {
                tracing::warn!(%error, path = %self.path.display(), "cannot write the history");
            }
        }
    }

    /// Appends an event, and gives it the next sequence number.
    pub fn push(&mut self, mut event: Event) {
        self.last += 1;
        event.sequence = self.last;
        event.detail.truncate(event.detail.floor_char_boundary(DETAIL_BYTES));
        if self.bytes >= self.rotate_at {
            let rotated = fs::rename(&self.path, &self.older).and_then(|()| self.reopen());
            if let Err(error) = rotated {
                tracing::warn!(%error, path = %self.path.display(), "cannot rotate the history");
            }
        }
        if let Ok(mut line) = event.to_line() {
            line.push(b'\n');
            self.append(&line);
        }
        self.push_recent(event);
    }

    /// Returns the first `limit` events after `after`, or the latest ones if `after` is 0.
    pub fn after(&self, after: u64, limit: usize) -> Vec<Event> {
        let skipped = match after {
            0 => self.recent.len().saturating_sub(limit),
            _ => self.recent.partition_point(|event| event.sequence <= after),
        };
        self.recent.iter().skip(skipped).take(limit).cloned().collect()
    }

    /// Returns the last `limit` events before sequence number `before`.
    pub fn before(&self, before: u64, limit: usize) -> Vec<Event> {
        let end = self.recent.partition_point(|event| event.sequence < before);
        self.recent.range(end.saturating_sub(limit)..end).cloned().collect()
    }

    /// Returns a handle to sync the file on another thread.
    pub fn to_sync(&self) -> Option<File> {
        self.file.as_ref().and_then(|file| file.try_clone().ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequences(events: &[Event]) -> Vec<u64> {
        events.iter().map(|event| event.sequence).collect()
    }

    #[test]
    fn the_history_continues_after_a_restart_and_a_torn_line() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path()).unwrap();
        let mut log = EventLog::open(&directory).unwrap();
        for n in 1..=3 {
            log.push(new_event(Some(NodeId(n)), EventKind::SnapshotTaken, "é".repeat(2000)));
        }
        drop(log);
        let mut text = fs::read(directory.events()).unwrap();
        text.truncate(text.len() - 20);
        fs::write(directory.events(), text).unwrap();
        let mut log = EventLog::open(&directory).unwrap();
        assert_eq!(log.last, 2, "the third was torn");
        log.push(Event::new(4, EventKind::ClusterDown));
        drop(log);
        let log = EventLog::open(&directory).unwrap();
        assert_eq!(sequences(&log.after(0, 100)), [1, 2, 3]);
        assert_eq!(log.after(0, 100)[2].kind, EventKind::ClusterDown);
    }

    #[test]
    fn the_history_is_bounded_and_can_be_followed() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = ClusterDirectory::at(temporary.path()).unwrap();
        let mut log = EventLog::open(&directory).unwrap();
        log.rotate_at = 1000;
        for n in 1..=100 {
            log.push(new_event(Some(NodeId(n)), EventKind::LeaderLost, "no longer leads"));
        }
        assert_eq!(sequences(&log.after(0, 2)), [99, 100]);
        assert_eq!(sequences(&log.after(98, 10)), [99, 100]);
        assert_eq!(sequences(&log.after(50, 2)), [51, 52]);
        assert!(log.after(100, 10).is_empty());
        assert_eq!(sequences(&log.before(4, 2)), [2, 3]);
        assert_eq!(sequences(&log.before(2, 10)), [1]);
        assert!(log.before(1, 10).is_empty());
        assert_eq!(sequences(&log.before(1000, 1)), [100]);
        let size = |path: PathBuf| fs::metadata(path).unwrap().len();
        assert!(size(directory.events()) < 1200 && size(directory.older_events()) < 1200);
        drop(log);
        let log = EventLog::open(&directory).unwrap();
        assert_eq!(log.last, 100);
        assert!(log.after(0, 1000).len() < 40, "older ones are gone for good");
    }
}
