//! Copies in memory of the small files that a node's next start needs.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use kvraft_config::replace_file;
use kvraft_control::evidence::keys::{public_keys_file, secret_key_file};
use kvraft_replica::hosts::generation::GenerationRecord;
use kvraft_storage::file_disk::watch::set_aside;

/// Size above which a file is not kept, in bytes.
const MAX_BYTES: u64 = 1 << 20;

/// Party that may change a file while the node runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    /// Other contents are an accident.
    Nobody,
    /// Other contents are meant for the next start.
    Operator,
}

struct SmallFile {
    /// Path below the node's directory.
    name: PathBuf,
    writer: Writer,
    contents: Vec<u8>,
}

pub(super) struct SmallFiles(Vec<SmallFile>);

impl SmallFiles {
    /// Reads those of the files that this node has.
    pub fn read(directory: &Path) -> SmallFiles {
        let files = [
            (PathBuf::from("node.toml"), Writer::Operator),
            (PathBuf::from("peers.json"), Writer::Operator),
            (PathBuf::from("lock"), Writer::Nobody),
            (PathBuf::from("host.json"), Writer::Nobody),
            (Path::new("log").join(GenerationRecord::FILE), Writer::Nobody),
            (secret_key_file(Path::new("")), Writer::Nobody),
            (public_keys_file(Path::new("")), Writer::Nobody),
        ];
        let kept = files.into_iter().filter_map(|(name, writer)| {
            let contents = read(&directory.join(&name)).ok()??;
            Some(SmallFile { name, writer, contents })
        });
        SmallFiles(kept.collect())
    }

    /// True if [`SmallFiles::restore`] would write a file. It keeps an operator's edit.
    pub fn needs_restoring(&self, directory: &Path) -> bool {
        self.0.iter().any(|file| match read(&directory.join(&file.name)) {
            Ok(Some(found)) if file.writer == Writer::Operator && !found.is_empty() => false,
            Ok(Some(found)) => found != file.contents,
            Ok(None) | Err(_) => true,
        })
    }

    /// Writes each file that `directory` lacks. Returns its path, and where the file in its place
    /// was moved.
    pub fn restore(&mut self, directory: &Path) -> Vec<(PathBuf, io::Result<Option<PathBuf>>)> {
        let mut results = Vec::new();
        for file in &mut self.0 {
            let path = directory.join(&file.name);
            let is_taken = match read(&path) {
                Ok(Some(found)) if found == file.contents => continue,
                Ok(Some(found)) if found.is_empty() => false,
                Ok(Some(found)) if file.writer == Writer::Operator => {
                    file.contents = found;
                    continue;
                }
                Ok(None) if file.writer == Writer::Operator => continue,
                Ok(_) => true,
                Err(error) if error.kind() == ErrorKind::NotFound => false,
                // The cause may pass, such as a lack of descriptors.
                Err(_) => continue,
            };
            let written = if is_taken {
                replace_foreign(&path, &file.contents)
            } else {
                replace_file(&path, &file.contents).map(|()| None)
            };
            results.push((path, written));
        }
        results
    }

    /// Writes the files that belong to a log into `log`, the directory of a new one.
    pub fn complete_log(&self, log: &Path) -> io::Result<()> {
        for file in &self.0 {
            if let Ok(name) = file.name.strip_prefix("log") {
                replace_file(&log.join(name), &file.contents)?;
            }
        }
        Ok(())
    }
}

/// Sets the file at `path` aside once its replacement is on disk, and returns its new path.
fn replace_foreign(path: &Path, contents: &[u8]) -> io::Result<Option<PathBuf>> {
    let replacement = path.with_added_extension("replacement");
    replace_file(&replacement, contents)?;
    let aside = set_aside(path)?;
    fs::rename(replacement, path)?;
    fs::File::open(path.parent().unwrap_or(path))?.sync_all().map(|()| aside)
}

/// Returns `None` for anything but a small regular file.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let metadata = fs::metadata(path)?;
    (metadata.is_file() && metadata.len() <= MAX_BYTES).then(|| fs::read(path)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_of_the_settings_stays_and_another_key_is_set_aside() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let write = |name: &str, text: &str| fs::write(path(name), text).unwrap();
        ["node.toml", "node.key", "host.json"].into_iter().for_each(|name| write(name, "own"));
        let mut files = SmallFiles::read(directory.path());
        write("node.toml", "edited");
        write("node.key", "other");
        write("host.json", "");
        assert_eq!(files.restore(directory.path()).len(), 2);
        fs::remove_file(path("node.toml")).unwrap();
        assert_eq!(files.restore(directory.path()).len(), 1);
        let names = ["node.toml", "node.key", "node.key.set-aside-1", "host.json"];
        let found = names.map(|name| fs::read_to_string(path(name)).unwrap());
        assert_eq!(found, ["edited", "own", "other", "own"]);
        assert!(files.restore(directory.path()).is_empty());
    }
}
