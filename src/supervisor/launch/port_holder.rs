//! Finds the process that holds a port.
//!
//! "Address already in use" does not name the process. The kernel lists the socket, and `/proc`
//! shows which process has it open, if the user may inspect that process.

use std::fs;
use std::net::SocketAddr;

/// Socket states in `/proc/net/tcp`.
const LISTENS: &str = "0A";
const TIME_WAIT: &str = "06";

/// Socket in `/proc/net/tcp` or `tcp6`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Socket {
    listens: bool,
    user: u32,
    inode: u64,
}

/// Describes the process that holds the port of `address`: `process 4711 (etcd)`.
pub fn holder(address: SocketAddr) -> String {
    let Some(socket) = socket_at(address) else {
        return "another process".to_owned();
    };
    match process_with(socket.inode) {
        Some((pid, name)) => format!("process {pid} ({name})"),
        None => format!("a process of user {}", socket.user),
    }
}

/// Returns the pid of the process that holds the port of `address`, if the user may inspect it.
pub fn pid_of_holder(address: SocketAddr) -> Option<u32> {
    process_with(socket_at(address)?.inode).map(|(pid, _)| pid)
}

/// Returns a socket at the port of `address`, preferably one that listens.
fn socket_at(address: SocketAddr) -> Option<Socket> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter();
    let text: Vec<String> = tables.filter_map(|table| fs::read_to_string(table).ok()).collect();
    let found = text.iter().flat_map(|text| sockets(text, address.port()));
    found.max_by_key(|socket| socket.listens)
}

/// Returns the sockets of `table` at `port` with any address: one at `0.0.0.0` blocks the port too.
fn sockets(table: &str, port: u16) -> impl Iterator<Item = Socket> {
    let port = format!("{port:04X}");
    table.lines().skip(1).filter_map(move |line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
        if local.rsplit(':').next()? != port || state == TIME_WAIT {
            return None;
        }
        let mut fields = fields.skip(3);
        let (user, _, inode) = (fields.next()?, fields.next()?, fields.next()?);
        let (user, inode) = (user.parse().ok()?, inode.parse().ok()?);
        Some(Socket { listens: state == LISTENS, user, inode })
    })
}

/// Returns pid and name of the process that has the socket `inode` open.
fn process_with(inode: u64) -> Option<(u32, String)> {
    let socket = format!("socket:[{inode}]");
    let pids = fs::read_dir("/proc").ok()?.flatten();
    let mut pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let pid = pids.find(|pid| {
        let mut open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        open.any(|entry| fs::read_link(entry.path()).is_ok_and(|it| it.as_os_str() == &*socket))
    })?;
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    Some((pid, String::from_utf8_lossy(&name).trim().to_owned()))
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

    #[test]
    fn the_kernel_socket_table_is_parsed() {
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:094B 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 77 1 0
   1: 0100007F:094B 0100007F:1234 06 00000000:00000000 03:00000000 00000000     0        0 0 3 0
   2: 0100007F:1234 0100007F:094B 01 00000000:00000000 00:00000000 00000000     0        0 9 1 0
";
        let found: Vec<_> = sockets(table, 2379).collect();
        assert_eq!(found, [Socket { listens: true, user: 1000, inode: 77 }]);
    }
}
