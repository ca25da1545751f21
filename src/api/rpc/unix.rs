//! Unix sockets at paths of any length.
//!
//! # The problem
//!
//! The kernel's `sockaddr_un` holds 107 bytes of path. `$KVRAFT_HOME/<name>/nodes/<id>/client.sock`
//! is easily longer, for example in the temporary directory of a test, and users cannot do much
//! about it.
//!
//! # The rule
//!
//! Open the directory (`O_PATH`, which needs no permission to read it) and address the socket
//! through it: `/proc/self/fd/<n>/client.sock` is short whatever the directory's path is. Only the
//! last part of the path then counts against the limit.
//!
//! The log contains the paths of the members' sockets, but a cluster's directory may have been
//! moved since it was written. `kvnode` therefore puts the present directory and the former ones
//! into an environment variable. A socket below a former directory is looked up in the present one.
//!
//! # What can go wrong
//!
//! - *The file already exists.* A killed process leaves its socket behind, and `bind` then fails. A
//!   socket is stale, and is removed, if it belongs to this user and no process answers on it.
//!   Anything else is left alone, with an error that describes it.
//! - *Between `bind` and `chmod`, any user could connect.* The mode is therefore set on the socket
//!   before `bind`: the kernel gives the file the socket's own mode (less the umask).
//! - *A successor has replaced the file before the listener ends.* The listener therefore remembers
//!   the inode that it created, and removes only that.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use nix::fcntl::{AtFlags, OFlag, open};
use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, socket};
use nix::sys::stat::{FileStat, Mode, SFlag, fchmod, fstatat};
use nix::unistd::{UnlinkatFlags, geteuid, unlinkat};

/// Maximum length of a path in a `sockaddr_un`, without the terminating zero.
pub const MAX_PATH: usize = 107;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 1024;

/// Environment variable with the directories of this process's cluster: the present one, then all
/// former ones, one path per line.
const DIRECTORIES_VAR: &str = "KVRAFT_PLACES";

/// Returns the present path of a socket that was at `path` when the log was written.
fn current_path(path: &Path) -> PathBuf {
    static PLACES_SET: OnceLock<Vec<PathBuf>> = OnceLock::new();
    let directories = PLACES_SET.get_or_init(|| {
        let directories = std::env::var(DIRECTORIES_VAR).unwrap_or_default();
        directories.lines().map(PathBuf::from).collect()
    });
    relocate(path, directories)
}

fn relocate(path: &Path, directories: &[PathBuf]) -> PathBuf {
    let Some((present, former)) = directories.split_first() else { return path.to_owned() };
    // One former directory may be inside another: the inner one counts.
    let below = former.iter().filter_map(|former| path.strip_prefix(former).ok());
    let below = below.min_by_key(|below| below.as_os_str().len());
    match below {
        // The present directory may be inside a former one.
        Some(below) if !path.starts_with(present) => present.join(below),
        _ => path.to_owned(),
    }
}

/// Location of a socket in the file system, which can be reached whatever the length of its path.
#[derive(Debug)]
pub struct SocketPath {
    directory: OwnedFd,
    name: OsString,
    /// Path for the kernel: the whole path if it fits, otherwise one through `directory`. Valid as
    /// long as this value lives.
    short: PathBuf,
}

impl SocketPath {
    /// Opens the location that `path` denotes. Its directory must exist.
    pub fn of(path: &Path) -> io::Result<SocketPath> {
        let path = &current_path(path);
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the path has no file name"));
        };
        let directory =
            open(parent, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())
                .map_err(|errno| {
                    let error = io::Error::from(errno);
                    let text = format!("cannot open its directory {}: {error}", parent.display());
                    io::Error::new(error.kind(), text)
                })?;
        let short = if path.as_os_str().len() <= MAX_PATH {
            path.to_owned()
        } else {
            PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name)
        };
        if short.as_os_str().len() > MAX_PATH {
            let text = format!("the socket's file name is too long ({} bytes)", name.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Ok(SocketPath { directory, name: name.to_owned(), short })
    }

    /// Returns a path that the kernel accepts while `self` lives.
    pub fn path(&self) -> &Path {
        &self.short
    }

    fn name(&self) -> &OsStr {
        &self.name
    }

    fn stat(&self) -> nix::Result<FileStat> {
        fstatat(&self.directory, self.name(), AtFlags::AT_SYMLINK_NOFOLLOW)
    }

    /// Removes a socket that belongs to this user and on which no process listens.
    fn remove_stale(&self) -> io::Result<()> {
        let stat = match self.stat() {
            Err(nix::errno::Errno::ENOENT) => return Ok(()),
            other => other?,
        };
        let refuse = |text: &str| Err(io::Error::new(io::ErrorKind::AddrInUse, text));
        if stat.st_mode & SFlag::S_IFMT.bits() != SFlag::S_IFSOCK.bits() {
            return refuse("the existing file is not a socket; remove it or choose another path");
        }
        if stat.st_uid != geteuid().as_raw() {
            return refuse("the existing socket belongs to another user; choose another path");
        }
        match UnixStream::connect(self.path()) {
            Ok(_) => refuse("another process is listening there; stop it or choose another path"),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => self.remove(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                refuse("another process is listening there and is overloaded")
            }
            Err(error) => Err(error),
        }
    }

    fn remove(&self) -> io::Result<()> {
        match unlinkat(&self.directory, self.name(), UnlinkatFlags::NoRemoveDir) {
            Err(nix::errno::Errno::ENOENT) => Ok(()),
            other => Ok(other?),
        }
    }
}

/// File that a listener created. Dropping it removes the file, if it is still the same one.
#[derive(Debug)]
pub struct SocketFile {
    socket_path: SocketPath,
    file_id: (u64, u64),
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.socket_path.stat().is_ok_and(|stat| (stat.st_dev, stat.st_ino) == self.file_id) {
            // An error cannot be reported here. The next listener removes the file anyway.
            let _ = self.socket_path.remove();
        }
    }
}

/// Listens at `path`: mode 0600, close-on-exec, non-blocking.
pub fn listen(path: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let socket_path = SocketPath::of(path)?;
    socket_path.remove_stale()?;
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(AddressFamily::Unix, SockType::Stream, flags, None)?;
    fchmod(&socket, Mode::S_IRUSR | Mode::S_IWUSR)?;
    bind(socket.as_raw_fd(), &UnixAddr::new(socket_path.path())?)?;
    let stat = socket_path.stat()?;
    let file = SocketFile { file_id: (stat.st_dev, stat.st_ino), socket_path };
    nix::sys::socket::listen(&socket, Backlog::new(BACKLOG)?)?;
    Ok((UnixListener::from(socket), file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_in_a_former_directory_resolves_to_the_current_one() {
        let directories = ["/now", "/a", "/b/c"].map(PathBuf::from);
        let found = |path: &str| relocate(Path::new(path), &directories).display().to_string();
        assert_eq!(found("/a/nodes/1/peer.sock"), "/now/nodes/1/peer.sock");
        assert_eq!(found("/b/c/nodes/1/peer.sock"), "/now/nodes/1/peer.sock");
        assert_eq!(found("/b/nodes/1/peer.sock"), "/b/nodes/1/peer.sock");
        assert_eq!(relocate(Path::new("/a/x"), &[]), Path::new("/a/x"));
        let directories = ["/a/now", "/a"].map(PathBuf::from);
        assert_eq!(relocate(Path::new("/a/now/x"), &directories), Path::new("/a/now/x"));
    }
}
