//! Copying of a cluster's directory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use kvraft_config::{ignore_not_found, in_use};

/// Files and directories that belong only to the original, by their depth below the cluster.
const OWN_FILES: [(usize, &str); 7] = [
    (0, in_use::FILE),
    (0, "reserve"),
    (0, "console.token"),
    (0, "ops"),
    (0, "ports.toml"),
    (0, "verify"),
    (2, "record"),
];

/// Maximum depth of directories, which also ends a cycle of links.
const MAX_DEPTH: usize = 8;

/// Copies a cluster's directory without its sockets. Follows links, so nothing is shared.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    copy_at(from, to, 0)
}

fn copy_at(from: &Path, to: &Path, depth: usize) -> io::Result<()> {
    let metadata = fs::metadata(from)?;
    if metadata.is_file() {
        return copy_sparse(from, to);
    }
    if metadata.is_dir() {
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!("{} is nested too deeply", from.display())));
        }
        DirBuilder::new().mode(0o700).create(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            if !OWN_FILES.contains(&(depth, &name.to_string_lossy())) && name != "lost+found" {
                // The supervisor's temporary files come and go.
                ignore_not_found(copy_at(&from.join(&name), &to.join(&name), depth + 1))?;
            }
        }
    }
    Ok(())
}

/// Skips holes, because most of a log's newest segment is one and the nodes are waiting.
fn copy_sparse(from: &Path, to: &Path) -> io::Result<()> {
    let from = File::open(from)?;
    let mut to = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
    to.set_len(from.metadata()?.len())?;
    let mut end = 0;
    loop {
        let start = match seek(&from, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => return Ok(()),
            other => other?,
        };
        end = seek(&from, SeekFrom::Hole(start))?;
        seek(&from, SeekFrom::Start(start))?;
        to.seek(io::SeekFrom::Start(start))?;
        io::copy(&mut (&from).take(end - start), &mut to)?;
    }
}

/// Returns the size and the time of the last change of each file in `directory`.
pub fn stamps(directory: &Path) -> BTreeMap<OsString, Option<(u64, SystemTime)>> {
    let stamp = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok();
        (entry.file_name(), metadata.and_then(|it| Some((it.len(), it.modified().ok()?))))
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(stamp).collect()
}

/// Makes `path` and everything below it durable.
pub fn sync(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync(&entry?.path()))?;
    }
    File::open(path)?.sync_all()
}
