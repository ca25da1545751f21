//! Finds the process that holds a port.
//!
//! "Address already in use" does not name the process. The kernel lists the socket, and `/proc`
//! shows which process has it open, if the user may inspect that process.

use std::io;
use std::net::{SocketAddr, TcpListener};

use procfs::net::{TcpNetEntry, TcpState};
use procfs::process::FDTarget;

/// Describes the process that holds the port of `address`: `process 4711 (etcd)`.
pub fn holder(address: SocketAddr) -> String {
    let Some(socket) = socket_at(address) else {
        return "another process".to_owned();
    };
    match process_with(socket.inode) {
        Some((pid, name)) => format!("process {pid} ({name})"),
        None => format!("a process of user {}", socket.uid),
    }
}

/// Returns the pid of the process that holds the port of `address`, if the user may inspect it.
pub fn pid_of_holder(address: SocketAddr) -> Option<u32> {
    process_with(socket_at(address)?.inode).map(|(pid, _)| pid)
}

fn sockets() -> impl Iterator<Item = TcpNetEntry> {
    [procfs::net::tcp(), procfs::net::tcp6()].into_iter().flatten().flatten()
}

/// Returns a socket at the port of `address`, preferably one that listens. Its own address does not
/// matter, because one at `0.0.0.0` blocks the port too.
fn socket_at(address: SocketAddr) -> Option<TcpNetEntry> {
    sockets()
        .filter(|it| it.local_address.port() == address.port() && it.state != TcpState::TimeWait)
        .max_by_key(|it| it.state == TcpState::Listen)
}

/// Returns pid and name of the process that has the socket `inode` open.
fn process_with(inode: u64) -> Option<(u32, String)> {
    let process = procfs::process::all_processes().ok()?.flatten().find(|process| {
        let mut open = process.fd().into_iter().flatten().flatten();
        open.any(|file| matches!(file.target, FDTarget::Socket(it) if it == inode))
    })?;
    Some((process.pid as u32, process.stat().ok()?.comm))
}

/// True if another process took this port while it was not in use. Lingering connections do not
/// count: the standard library binds with SO_REUSEADDR, as the nodes do.
pub fn is_taken(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_process_that_listens_is_named() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let who = holder(listener.local_addr().unwrap());
        assert!(who.starts_with(&format!("process {} (", std::process::id())), "{who}");
    }
}
