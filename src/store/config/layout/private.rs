//! Creation and checks of directories that only their owner may enter.
//!
//! # Special cases
//!
//! - *Root works in a user's HOME*, as `sudo -E kvctl …` does. Parent directories that root creates
//!   on the way to a cluster, such as `~/.local`, would lock users out of their own home. So each
//!   of them gets the owner of its parent. Only the cluster's own directory belongs to root.
//! - *The directory belongs to another user.* Root could enter it anyway, but would create files
//!   that its owner cannot read. The directory is refused.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use super::LayoutError;

/// Creates the directory at `path` and its missing parents, and syncs their parents: after a power
/// cut, a durable log is lost if the directory around it is not durable too.
pub fn create(path: &Path) -> Result<(), LayoutError> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    for directory in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(directory) {
            // Another process created it first.
            Err(_) if directory.is_dir() => {}
            Err(error) => return Err(creation_error(directory, error)),
            Ok(()) if directory == path => {}
            Ok(()) => inherit_owner(directory)
                .map_err(LayoutError::io("change the owner of", directory))?,
        }
        let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        let synced = File::open(parent).and_then(|parent| parent.sync_all());
        synced.map_err(LayoutError::io("sync", parent))?;
    }
    Ok(())
}

fn inherit_owner(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent() else { return Ok(()) };
    let parent = fs::metadata(parent)?;
    match nix::unistd::geteuid().is_root() && parent.uid() != 0 {
        // Do not follow symbolic links: the parent's owner may have replaced the directory by one.
        true => lchown(directory, Some(parent.uid()), Some(parent.gid())),
        false => Ok(()),
    }
}

/// Returns the error for a directory that could not be created. The usual cause is that another
/// user owns its parent.
fn creation_error(directory: &Path, error: io::Error) -> LayoutError {
    let user = nix::unistd::geteuid().as_raw();
    let above = directory.parent().and_then(|above| Some((above, fs::metadata(above).ok()?)));
    match above {
        Some((above, metadata))
            if error.kind() == io::ErrorKind::PermissionDenied && metadata.uid() != user =>
        {
            LayoutError::ForeignOwner { path: above.to_owned(), owner: metadata.uid(), user }
        }
        _ => LayoutError::io("create the directory", directory)(error),
    }
}

/// Refuses a directory of another user, and closes one that is open to other users. Succeeds if the
/// directory does not exist.
pub(super) fn check_owner(path: &Path) -> Result<(), LayoutError> {
    let metadata = match fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(LayoutError::io("access", path)(error)),
    };
    let user = nix::unistd::geteuid().as_raw();
    if !metadata.is_dir() {
        return Err(LayoutError::NotADirectory { path: path.to_owned() });
    }
    if metadata.uid() != user {
        return Err(LayoutError::ForeignOwner {
            path: path.to_owned(),
            owner: metadata.uid(),
            user,
        });
    }
    if metadata.mode() & 0o077 != 0 {
        // The directory is ours, but a loose umask left it open to others.
        fs::set_permissions(path, fs::Permissions::from_mode(0o700))
            .map_err(LayoutError::io("restrict the permissions of", path))?;
    }
    Ok(())
}

/// Refuses a home in which another user could replace a cluster's directory after its check. Root
/// trusts the owner of `user_home`, who ran `sudo -E`.
pub(super) fn check_home(path: &Path, user_home: Option<&Path>) -> Result<(), LayoutError> {
    // Creating or opening a cluster reports a home that is missing or inaccessible.
    let Ok(metadata) = fs::metadata(path) else { return Ok(()) };
    let (owner, user) = (metadata.uid(), nix::unistd::geteuid().as_raw());
    let user_home = user_home.filter(|_| user == 0).and_then(|home| fs::metadata(home).ok());
    if owner != user && owner != 0 && user_home.as_ref().is_none_or(|home| home.uid() != owner) {
        return Err(LayoutError::ForeignOwner { path: path.to_owned(), owner, user });
    }
    // Many distributions give each user a group of their own, and a umask that lets it write.
    let is_own_group = metadata.gid() == nix::unistd::getegid().as_raw()
        || user_home.is_some_and(|home| home.gid() == metadata.gid());
    let others_write = if is_own_group { 0o002 } else { 0o022 };
    let is_sticky = metadata.mode() & 0o1000 != 0;
    if metadata.mode() & others_write != 0 && !is_sticky {
        let why = "other users can replace its contents: run `chmod go-w` or `chmod +t` on it, or \
                   set KVRAFT_HOME to a directory of your own";
        return Err(LayoutError::io("keep clusters in", path)(io::Error::other(why)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_home_that_other_users_can_change_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let check = |mode| {
            fs::set_permissions(&home, fs::Permissions::from_mode(mode)).unwrap();
            check_home(home.path(), None).map_err(|error| error.to_string())
        };
        for mode in [0o700, 0o775, 0o1777] {
            assert_eq!(check(mode), Ok(()), "{mode:o}");
        }
        assert!(check(0o777).unwrap_err().contains("chmod go-w"));
        if nix::unistd::geteuid().is_root() {
            lchown(&home, None, Some(65534)).unwrap();
            assert!(check(0o770).unwrap_err().contains("chmod go-w"));
            lchown(&home, Some(65534), None).unwrap();
            assert!(check(0o770).unwrap_err().contains("belongs to user 65534"));
            check_home(home.path(), Some(home.path())).unwrap();
        }
    }

    #[test]
    fn parent_directories_belong_to_the_owner_of_the_home() {
        if !nix::unistd::geteuid().is_root() {
            return; // only root can change owners
        }
        let temporary = tempfile::tempdir().unwrap();
        let home = temporary.path().join("home");
        fs::create_dir(&home).unwrap();
        lchown(&home, Some(65534), Some(65534)).unwrap();
        let cluster = home.join(".local/state/kvraft/default");
        create(&cluster).unwrap();
        let owner = |path: &Path| fs::metadata(path).unwrap().uid();
        assert!(cluster.ancestors().skip(1).take(4).all(|above| owner(above) == 65534));
        assert_eq!((owner(&cluster), owner(temporary.path())), (0, 0));
    }
}
