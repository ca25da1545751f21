//! Unix socket of a server that can be created again if its file is deleted or replaced.
//!
//! A listener without its file keeps its connections, but gets no new ones.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use tokio::sync::mpsc::Sender;

use super::{Listener, Server, listen};
use kvraft_config::Address;

/// File of a server's socket.
#[derive(Debug)]
pub struct KeptSocket {
    path: PathBuf,
    /// Device and inode, which no other file can have while the listener is open.
    file_id: (u64, u64),
    successors: Sender<Listener>,
}

impl KeptSocket {
    /// Returns `None` if `server` listens on TCP.
    pub fn of(server: &mut Server) -> Option<KeptSocket> {
        let (Address::Unix(path), successors) = server.expect_successors() else { return None };
        // A file that is gone already counts as lost.
        let file_id = path.symlink_metadata().map(|it| id_of(&it)).unwrap_or_default();
        Some(KeptSocket { path, file_id, successors })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// True if the path no longer leads to the server.
    pub fn is_lost(&self) -> bool {
        match self.path.symlink_metadata() {
            Ok(found) => id_of(&found) != self.file_id,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// True if something other than a socket is at the path. The caller must move it away.
    pub fn is_blocked(&self) -> bool {
        self.path.symlink_metadata().is_ok_and(|found| !found.file_type().is_socket())
    }

    /// Listens at the path again. The server keeps its connections.
    pub fn restore(&mut self) -> io::Result<()> {
        let listener = listen(&Address::Unix(self.path.clone())).map_err(|error| error.source)?;
        let file_id = id_of(&self.path.symlink_metadata()?);
        let sent = self.successors.try_send(listener);
        sent.map_err(|_| io::Error::other("its server does not run"))?;
        self.file_id = file_id;
        Ok(())
    }
}

fn id_of(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}
