//! The supervisor's own files, which a user may delete while it runs.
//!
//! Without them, no command reaches the supervisor, or the cluster cannot start again. So the
//! supervisor looks at them every second and before it exits, and writes those that are gone again.
//! It keeps a copy of each file of settings, which follows the user's edits. The nodes look after
//! their own data.
//!
//! If the whole directory is deleted, emptied or moved, the cluster goes down, and is
//! [rescued](crate::rescue).

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::launch::FORMER_PATHS_FILE;
use crate::tls::ClusterTls;
use crate::{progress, rescue};
use kvraft_config::create_file;
use kvraft_config::etcd::settings_file;
use kvraft_control::EventKind;
use kvraft_control::evidence::keys::public_keys_file;
use kvraft_host::process::inode;
use kvraft_host::process::spawn::reopen_stderr;
use kvraft_rpc::KeptSocket;

const INTERVAL: Duration = Duration::from_secs(1);

/// Larger files are no settings, and are not copied.
const MAX_SETTINGS_BYTES: u64 = 1 << 20;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Settings(PathBuf),
    State,
    History,
    Socket,
    Log,
    Certificates,
}

pub struct DirectoryWatch {
    cluster: Rc<Cluster>,
    tls: Rc<ClusterTls>,
    /// True if the standard error is `supervisor.log`.
    has_log_file: bool,
    socket: Option<KeptSocket>,
    settings: BTreeMap<PathBuf, Vec<u8>>,
}

fn is_stderr(path: &Path) -> bool {
    inode(path).is_some() && inode(path) == inode(Path::new("/proc/self/fd/2"))
}

impl DirectoryWatch {
    pub fn new(tls: Rc<ClusterTls>, socket: Option<KeptSocket>) -> DirectoryWatch {
        let cluster = tls.cluster.clone();
        let has_log_file = is_stderr(&cluster.directory.supervisor_log());
        tls.update_copy();
        let mut watch =
            DirectoryWatch { cluster, tls, has_log_file, socket, settings: BTreeMap::new() };
        watch.copy_settings();
        watch
    }

    /// Restores files until the directory itself is gone.
    pub async fn run(&mut self) {
        let mut earlier = BTreeSet::new();
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !self.cluster.has_directory() {
                return;
            }
            self.copy_settings();
            if self.cluster.engine.repairs_lost_end() {
                let nodes: Vec<_> = self.cluster.state().live().map(|(id, _)| id).collect();
                nodes.into_iter().for_each(|id| progress::record(&self.cluster, id));
            }
            // A file must be gone twice in a row. Otherwise an editor may be about to replace it,
            // or `rm -r` may be at work, which fails if files come back.
            let losses = self.losses();
            for loss in losses.intersection(&earlier) {
                self.restore(loss).await;
            }
            earlier = &losses - &earlier;
        }
    }

    /// Restores the files that the next supervisor needs.
    pub async fn finish(&mut self) {
        if self.cluster.has_directory() {
            for loss in self.losses().iter().filter(|loss| **loss != Loss::Socket) {
                self.restore(loss).await;
            }
            self.cluster.wait_until_saved().await;
        } else if let Err(error) = rescue::complete(&self.cluster, &self.settings) {
            tracing::error!(%error, "cannot complete the rescued cluster");
        }
    }

    /// Returns the files of settings that the cluster may have.
    fn settings_files(&self) -> Vec<PathBuf> {
        let directory = &self.cluster.directory;
        let mut files = vec![
            directory.cluster_toml(),
            directory.members_toml(),
            settings_file(directory.path()),
            public_keys_file(directory.path()),
            directory.path().join(FORMER_PATHS_FILE),
        ];
        // Commands find the nodes by these files, and not every node runs and can restore its own.
        files.extend(self.cluster.state().live().map(|(id, _)| directory.node(id).node_toml()));
        files
    }

    fn copy_settings(&mut self) {
        let files = self.settings_files();
        self.settings.retain(|path, _| files.contains(path));
        for path in files {
            if fs::metadata(&path).is_ok_and(|it| it.len() <= MAX_SETTINGS_BYTES)
                && let Ok(contents) = fs::read(&path)
            {
                self.settings.insert(path, contents);
            }
        }
    }

    fn losses(&self) -> BTreeSet<Loss> {
        let is_lost = |path: &PathBuf| {
            let is_missing = matches!(path.try_exists(), Ok(false));
            is_missing
                && self.settings.contains_key(path)
                && path.parent().is_some_and(Path::exists)
        };
        let settings = self.settings_files().into_iter().filter(is_lost);
        let mut losses: BTreeSet<Loss> = settings.map(Loss::Settings).collect();
        losses.extend(self.cluster.is_state_file_lost().then_some(Loss::State));
        losses.extend(self.cluster.events.borrow().is_file_lost().then_some(Loss::History));
        losses.extend(self.socket.iter().any(KeptSocket::is_lost).then_some(Loss::Socket));
        let is_log_lost = self.has_log_file && !is_stderr(&self.cluster.directory.supervisor_log());
        losses.extend(is_log_lost.then_some(Loss::Log));
        losses.extend((!self.tls.update_copy()).then_some(Loss::Certificates));
        losses
    }

    async fn restore(&mut self, loss: &Loss) {
        let directory = &self.cluster.directory;
        let (path, restored) = match loss {
            Loss::Settings(path) => (path.clone(), create_file(path, &self.settings[path])),
            // Every event makes the supervisor write its state.
            Loss::State => (directory.supervisor_json(), Ok(())),
            Loss::History => (directory.events(), self.cluster.events.borrow_mut().restore_file()),
            Loss::Log => (directory.supervisor_log(), reopen_stderr(&directory.supervisor_log())),
            Loss::Certificates => return self.tls.provide_certificates().await,
            Loss::Socket => (
                directory.supervisor_socket(),
                self.socket.iter_mut().try_for_each(KeptSocket::restore),
            ),
        };
        let path = path.display();
        match restored {
            Ok(()) => {
                let detail = format!("{path} was deleted or replaced, and has been written again");
                self.cluster.record(None, EventKind::FileRestored, detail);
            }
            Err(error) => tracing::error!(%error, "cannot restore {path}"),
        }
    }
}
