//! File of a snapshot, for an operator who wants to keep a copy.
//!
//! The file is opened once and read through its handle, so a newer snapshot may replace it without
//! affecting the reader. Reads run on a separate thread, because a slow disk must not block the
//! node. The data is not verified here; the recipient must verify the whole file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use kvraft_control::{MAX_CHUNK, SnapshotDescription};
use kvraft_grpc::SnapshotBytes;
use kvraft_schema::control_capnp::snapshot as schema;
use kvraft_storage::file_disk::open_shared;
use kvraft_storage::snapshot_format::parse_snapshot_name;
use kvraft_types::{LogIndex, Term};

/// Open file of a snapshot.
#[derive(Debug)]
pub struct SnapshotFile {
    file: Arc<File>,
    facts: SnapshotDescription,
}

impl SnapshotFile {
    /// Converts the file for a client of etcd's API.
    pub fn into_bytes(self) -> SnapshotBytes {
        SnapshotBytes::new(self.file, self.facts.bytes)
    }

    /// Opens the newest snapshot in a node's directory, or returns the reason why there is none.
    pub fn newest(directory: &Path) -> Result<SnapshotFile, String> {
        // A newer snapshot may replace the file between the search and the opening.
        for _ in 0..MAX_ATTEMPTS {
            let Some((path, index, term)) = find_newest(&directory.join("log"))? else {
                return Err("this node has no snapshot yet".into());
            };
            let opened = open_shared(&path).and_then(|file| Ok((file.metadata()?.len(), file)));
            match opened {
                Ok((bytes, file)) => {
                    let facts = SnapshotDescription { index, term, bytes };
                    return Ok(SnapshotFile { file: Arc::new(file), facts });
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(format!("cannot open {}: {error}", path.display())),
            }
        }
        Err("newer snapshots kept replacing the file before it could be opened: try again".into())
    }
}

/// Number of attempts, because newer snapshots may replace the one that was found.
const MAX_ATTEMPTS: u32 = 5;

/// Returns the snapshot with the highest index.
fn find_newest(log: &Path) -> Result<Option<(PathBuf, LogIndex, Term)>, String> {
    let failed = |error: io::Error| format!("cannot list {}: {error}", log.display());
    let mut newest = None;
    for entry in fs::read_dir(log).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        let Some(Ok(found)) = name.to_str().and_then(parse_snapshot_name) else { continue };
        if newest.as_ref().is_none_or(|(_, index, term)| (*index, *term) < found) {
            newest = Some((entry.path(), found.0, found.1));
        }
    }
    Ok(newest)
}

impl schema::Server for SnapshotFile {
    async fn describe(
        self: Rc<Self>,
        _: schema::DescribeParams,
        mut results: schema::DescribeResults,
    ) -> Result<(), capnp::Error> {
        let mut to = results.get();
        to.set_index(self.facts.index.0);
        to.set_term(self.facts.term.0);
        to.set_bytes(self.facts.bytes);
        Ok(())
    }

    async fn read(
        self: Rc<Self>,
        params: schema::ReadParams,
        mut results: schema::ReadResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let offset = params.get_offset().min(self.facts.bytes);
        let left = usize::try_from(self.facts.bytes - offset).unwrap_or(usize::MAX);
        let length = (params.get_max_bytes() as usize).min(MAX_CHUNK).min(left);
        let file = self.file.clone();
        let read = tokio::task::spawn_blocking(move || {
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, offset).map(|()| bytes)
        });
        let failed = |why: String| capnp::Error::failed(format!("cannot read the snapshot: {why}"));
        let bytes = read
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(error.to_string()))?;
        results.get().set_data(&bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_storage::snapshot_format::snapshot_name;

    #[test]
    fn the_newest_snapshot_is_found_among_other_files() {
        let node = tempfile::tempdir().unwrap();
        assert!(SnapshotFile::newest(node.path()).unwrap_err().contains("cannot list"));
        let log = node.path().join("log");
        fs::create_dir(&log).unwrap();
        assert!(SnapshotFile::newest(node.path()).unwrap_err().contains("no snapshot yet"));
        for (name, bytes) in [
            (snapshot_name(LogIndex(9), Term(2)), "nine"),
            (snapshot_name(LogIndex(10), Term(2)), "ten"),
            ("snapshot.tmp".to_owned(), "half"),
            ("x.snap".to_owned(), "what is this"),
        ] {
            fs::write(log.join(name), bytes).unwrap();
        }
        let found = SnapshotFile::newest(node.path()).unwrap();
        let expected = SnapshotDescription { index: LogIndex(10), term: Term(2), bytes: 3 };
        assert_eq!(found.facts, expected);
    }
}
