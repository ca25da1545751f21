//! Removal of a directory and its contents, even if the directory itself cannot be removed.
//!
//! A cluster's data may be on its own volume. Its directory is then a mount point, which cannot be
//! removed, or a symbolic link leads to it. `fs::remove_dir_all` deletes everything below a mount
//! point and then fails; of a symbolic link, it removes only the link and leaves the data. The
//! functions here always delete the data and return the directories that remain.

use std::path::{Path, PathBuf};
use std::{fs, io};

use kvraft_config::ignore_not_found;

/// Directory that a file system creates on each volume for its own repairs.
const LOST_AND_FOUND: &str = "lost+found";

/// Removes `directory` and its contents, the file `last` after everything else. Returns the
/// directories that remain empty: mount points and the targets of symbolic links. Succeeds if the
/// directory does not exist.
pub fn remove(directory: &Path, last: Option<&str>) -> io::Result<Vec<PathBuf>> {
    let mut kept = match empty(directory, last) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        emptied => emptied?,
    };
    if fs::symlink_metadata(directory)?.is_symlink() {
        kept.push(directory.to_owned());
    } else if kept.is_empty() {
        match fs::remove_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                kept.push(directory.to_owned());
            }
            removed => ignore_not_found(removed)?,
        }
    }
    Ok(kept)
}

/// Removes the contents of `directory` and returns the directories that remain: see [`remove`].
fn empty(directory: &Path, last: Option<&str>) -> io::Result<Vec<PathBuf>> {
    let mut kept = Vec::new();
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    let is_last = |entry: &fs::DirEntry| last.is_some_and(|last| entry.file_name() == last);
    let (end, rest): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_last);
    for entry in rest.into_iter().chain(end) {
        if entry.file_name() == LOST_AND_FOUND {
            continue;
        }
        let path = entry.path();
        remove_entry(&path).map(|below| kept.extend(below)).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        })?;
    }
    Ok(kept)
}

/// Removes a file or a directory, if it exists. Of a symbolic link, it removes only the link.
pub fn remove_entry(path: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir()) {
        true => remove(path, None),
        false => ignore_not_found(fs::remove_file(path)).map(|()| Vec::new()),
    }
}

/// True if `directory` contains nothing except `allowed` and what every volume has.
pub fn contains_only(directory: &Path, allowed: &[PathBuf]) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name() != LOST_AND_FOUND && !allowed.contains(&entry.path()) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_data_behind_a_symlink_is_removed_and_the_link_stays() {
        let temporary = tempfile::tempdir().unwrap();
        let (volume, link) = (temporary.path().join("volume"), temporary.path().join("link"));
        fs::create_dir_all(volume.join("nodes/1")).unwrap();
        fs::create_dir(volume.join(LOST_AND_FOUND)).unwrap();
        fs::write(volume.join("nodes/1/log"), "data").unwrap();
        let outside = temporary.path().join("outside");
        fs::write(&outside, "not ours").unwrap();
        symlink(&outside, volume.join("nodes/notes")).unwrap();
        symlink(&volume, &link).unwrap();
        assert!(!contains_only(&link, &[]).unwrap());
        assert_eq!(remove(&link, None).unwrap(), std::slice::from_ref(&link));
        assert!(contains_only(&link, &[]).unwrap() && outside.exists());
        fs::remove_dir(volume.join(LOST_AND_FOUND)).unwrap();
        assert!(remove(&volume, None).unwrap().is_empty() && !volume.exists());
        assert!(remove(&volume, None).unwrap().is_empty(), "it is gone already");
    }

    /// If a removal fails halfway, the directory is still a cluster and can be removed again.
    #[test]
    fn the_named_file_is_removed_last() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().join("a");
        fs::create_dir_all(directory.join("nodes")).unwrap();
        fs::write(directory.join("cluster.toml"), "").unwrap();
        // An immutable file cannot be removed, not even by root.
        let file = directory.join("nodes/1");
        fs::write(&file, "").unwrap();
        let locked = std::process::Command::new("chattr").arg("+i").arg(&file).status();
        if locked.is_ok_and(|status| status.success()) {
            let error = remove(&directory, Some("cluster.toml")).unwrap_err().to_string();
            assert!(error.contains("nodes/1") && directory.join("cluster.toml").exists());
            std::process::Command::new("chattr").arg("-i").arg(&file).status().unwrap();
        }
        assert!(remove(&directory, Some("cluster.toml")).unwrap().is_empty());
    }
}
