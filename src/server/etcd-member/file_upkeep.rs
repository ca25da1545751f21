//! Schedule of the checks of a member's files: etcd's data, and the sidecar's socket and log.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use crate::data_watch::{CHECK_INTERVAL, DataWatch};
use crate::log;
use crate::status::Member;
use kvraft_config::{LogFormat, NodeConfig};
use kvraft_node::LogFile;
use kvraft_rpc::KeptSocket;
use kvraft_storage::file_disk::watch::set_aside;
use kvraft_types::NodeId;

/// Time for which the node's directory must be unchanged before the sidecar creates a file in it.
/// `rm -r` fails if a file appears in a directory that it has just emptied.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct FileUpkeep {
    data: Arc<Mutex<DataWatch>>,
    directory: PathBuf,
    log: LogFile,
}

impl FileUpkeep {
    /// Starts the thread that watches the data of the process `etcd`.
    pub fn start(config: &NodeConfig, etcd: u32, log: LogFile) -> io::Result<FileUpkeep> {
        let mut data = DataWatch::new(&config.directory, etcd)?;
        data.outer_rescue = config.outer_rescue_directory();
        let data = Arc::new(Mutex::new(data));
        let upkeep = FileUpkeep { data, directory: config.directory.clone(), log };
        let shared = upkeep.clone();
        thread::spawn(move || {
            loop {
                shared.data().check();
                thread::sleep(CHECK_INTERVAL);
            }
        });
        Ok(upkeep)
    }

    fn data(&self) -> MutexGuard<'_, DataWatch> {
        self.data.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for etcd's start, and puts the sidecar's files back if they vanish. Runs forever.
    pub async fn run(self, member: Rc<Member>, socket: Option<KeptSocket>) {
        let await_start = async {
            while member.observe().await.is_err() {
                tokio::time::sleep(CHECK_INTERVAL / 5).await;
            }
            let shared = self.clone();
            tokio::task::spawn_blocking(move || {
                let mut data = shared.data();
                data.has_started = true;
                data.check();
            });
        };
        tokio::join!(await_start, self.restore_own_files(socket));
    }

    async fn restore_own_files(&self, mut socket: Option<KeptSocket>) {
        let modified = || fs::metadata(&self.directory).and_then(|it| it.modified()).ok();
        loop {
            let before = modified();
            tokio::time::sleep(QUIET_TIME).await;
            if before.is_none() || before != modified() {
                continue;
            }
            // After a failure, the next round tries again.
            let _ = self.log.reopen(&self.directory.join("node.log"));
            if let Some(socket) = socket.as_mut().filter(|socket| socket.is_lost()) {
                if socket.is_blocked() {
                    let _ = set_aside(socket.path());
                }
                let _ = socket.restore();
            }
        }
    }

    /// Saves etcd's data after its exit. Logs and returns the report if anything was wrong.
    pub fn finish(&self, node: NodeId, format: LogFormat) -> Option<String> {
        let report = self.data().finish()?;
        // This fails if the directory is gone, and the report is then on standard error only.
        let _ = self.log.reopen(&self.directory.join("node.log"));
        let line = serde_json::json!({ "level": "error", "msg": report });
        log::copy(line.to_string().as_bytes(), node, format, &self.log);
        Some(report)
    }
}
