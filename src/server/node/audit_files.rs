//! Files of the audit log.
//!
//! A request only queues its record. Another thread writes the queue, at most every few
//! milliseconds and without a sync, so neither a slow nor a full disk delays a request. A killed
//! node therefore loses its last records. Records that do not fit into the queue or onto the disk
//! are counted, and their number is the next record of that log.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::rotating_file::RotatingFile;
use kvraft_config::{AuditSettings, NodeConfig};
use kvraft_grpc::access::{AuditLog, AuditRecord, AuditSink};
use kvraft_host::node_files::create_directory;
use kvraft_net::sync::lock;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Pause between two writes.
const INTERVAL: Duration = Duration::from_millis(10);
/// Minimum time between two checks that a file is in its place.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of queued records of each log: a second's worth at full load.
const MAX_QUEUED: usize = 32_768;
/// Bytes from which lines are written, well below the smallest size of a file.
const CHUNK_BYTES: usize = 8 << 10;

/// Both audit logs of a node.
pub struct AuditFiles {
    queues: Mutex<[Queue; 2]>,
    wakeup: Notify,
    writers: Arc<Mutex<[Writer; 2]>>,
    lost: AtomicU64,
}

#[derive(Default)]
struct Queue {
    records: Vec<AuditRecord>,
    dropped: u64,
}

impl AuditFiles {
    /// Creates no file before the first record.
    pub fn new(config: &NodeConfig) -> AuditFiles {
        let writer = |log: AuditLog| Writer {
            path: config.directory.join(AuditLog::DIRECTORY).join(log.file_name()),
            settings: config.clients.audit,
            node: config.node,
            file: None,
            unreported: 0,
            checked: Instant::now(),
        };
        AuditFiles {
            queues: Mutex::default(),
            wakeup: Notify::new(),
            writers: Arc::new(Mutex::new(AuditLog::ALL.map(writer))),
            lost: AtomicU64::new(0),
        }
    }

    /// Returns the number of records that were not written.
    pub fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Writes records as they come. Never returns.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.wakeup.notified().await;
            self.flush().await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Writes the queued records.
    pub async fn flush(&self) {
        let queues = std::mem::take(&mut *lock(&self.queues));
        let writers = Arc::clone(&self.writers);
        let written = tokio::task::spawn_blocking(move || {
            let mut writers = lock(&writers);
            writers.iter_mut().zip(queues).map(|(writer, queue)| writer.write(queue)).sum::<u64>()
        });
        let lost = written.await.unwrap_or_default();
        self.lost.fetch_add(lost, Ordering::Relaxed);
    }
}

impl AuditSink for AuditFiles {
    fn record(&self, log: AuditLog, record: AuditRecord) {
        let queue = &mut lock(&self.queues)[log as usize];
        match queue.records.len() {
            MAX_QUEUED.. => return queue.dropped += 1,
            0 => self.wakeup.notify_one(),
            _ => {}
        }
        queue.records.push(record);
    }
}

struct Writer {
    path: PathBuf,
    settings: AuditSettings,
    node: NodeId,
    file: Option<RotatingFile>,
    /// Number of lost records that the file does not mention yet.
    unreported: u64,
    /// Time of the last check that the file is in its place.
    checked: Instant,
}

impl Writer {
    /// Writes a queue. Returns the number of its records that are lost.
    fn write(&mut self, Queue { records, dropped }: Queue) -> u64 {
        let (mut lines, mut count, mut lost) = (Vec::new(), 0, dropped);
        self.unreported += dropped;
        self.close_if_lost();
        for (position, record) in records.iter().enumerate() {
            push_line(&mut lines, record);
            count += 1;
            if lines.len() < CHUNK_BYTES && position + 1 < records.len() {
                continue;
            }
            if self.append(&lines).is_err() {
                (self.unreported, lost) = (self.unreported + count, lost + count);
            }
            lines.clear();
            count = 0;
        }
        lost
    }

    /// Closes a file that was deleted or moved, so that the next record begins a new one. Waits
    /// while its directory changes, because a new file would make `rm -r` fail.
    fn close_if_lost(&mut self) {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return;
        }
        self.checked = Instant::now();
        let is_changing = || {
            let directory = self.path.ancestors().skip(1).find_map(|it| it.metadata().ok());
            let age = directory.and_then(|it| it.modified().ok()?.elapsed().ok());
            age.is_some_and(|age| age < CHECK_INTERVAL)
        };
        self.file.take_if(|file| file.is_lost_at(&self.path) && !is_changing());
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        // After an error the file is opened again, in case its directory was deleted.
        let mut file = match self.file.take() {
            Some(file) => file,
            None => {
                let directory = self.path.parent().unwrap_or(&self.path);
                create_directory(directory)?;
                RotatingFile::open(&self.path, self.settings.file_bytes, self.settings.files)?
            }
        };
        if self.unreported > 0 {
            let note = AuditRecord {
                time: unix_millis(),
                node: self.node,
                action: "RecordsLost".to_owned(),
                error: Some(format!("{} records could not be written", self.unreported)),
                ..AuditRecord::default()
            };
            // A full disk may have left half a line.
            let mut line = b"\n".to_vec();
            push_line(&mut line, &note);
            file.append(&line)?;
            self.unreported = 0;
        }
        file.append(lines)?;
        self.file = Some(file);
        Ok(())
    }
}

fn push_line(lines: &mut Vec<u8>, record: &AuditRecord) {
    serde_json::to_writer(&mut *lines, record).expect("a record has only text and numbers");
    lines.push(b'\n');
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn queue(count: usize) -> Queue {
        let record = |it: usize| AuditRecord { action: it.to_string(), ..AuditRecord::default() };
        Queue { records: (0..count).map(record).collect(), dropped: 0 }
    }

    fn writer(path: PathBuf) -> Writer {
        let settings = AuditSettings { file_bytes: 64 << 10, files: 3, ..AuditSettings::default() };
        Writer {
            path,
            settings,
            node: NodeId(1),
            file: None,
            unreported: 0,
            checked: Instant::now(),
        }
    }

    fn actions(path: &std::path::Path) -> Vec<String> {
        let action = |line| serde_json::from_str::<AuditRecord>(line).unwrap().action;
        fs::read_to_string(path).unwrap().lines().filter(|it| !it.is_empty()).map(action).collect()
    }

    #[test]
    fn the_files_keep_their_limits_and_hold_whole_records() {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = writer(directory.path().join("log"));
        assert_eq!(writer.write(queue(10_000)), 0);
        let files = ["log.2", "log.1", "log"].map(|name| directory.path().join(name));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
        assert!(files.iter().all(|file| file.metadata().unwrap().len() <= 64 << 10));
        let kept: Vec<_> = files.iter().flat_map(|file| actions(file)).collect();
        let newest: Vec<_> = (10_000 - kept.len()..10_000).map(|it| it.to_string()).collect();
        assert!(kept.len() > 800 && kept == newest);
    }

    #[test]
    fn lost_records_are_counted_and_reported_in_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let blocked = directory.path().join("audit");
        fs::write(&blocked, "a file instead of the directory").unwrap();
        let mut writer = writer(blocked.join("log"));
        assert_eq!(writer.write(Queue { dropped: 2, ..queue(3) }), 5);
        fs::remove_file(&blocked).unwrap();
        assert_eq!(writer.write(queue(1)), 0);
        assert_eq!(actions(&writer.path), ["RecordsLost", "0"]);
        assert!(fs::read_to_string(&writer.path).unwrap().contains("5 records"));
    }

    #[test]
    fn a_deleted_file_is_begun_again_once_its_directory_is_quiet() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.jsonl");
        let mut writer = writer(path.clone());
        writer.write(queue(1));
        fs::remove_file(&path).unwrap();
        let handle = fs::File::open(directory.path()).unwrap();
        handle.set_modified(std::time::UNIX_EPOCH).unwrap();
        writer.checked -= CHECK_INTERVAL;
        writer.write(queue(1));
        assert!(path.exists());
    }
}
