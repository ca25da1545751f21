//! TCP connections of a command's processes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use procfs::net::{TcpState, tcp, tcp6};
use procfs::process::{self, FDTarget};

use crate::process::{Identity, Process, descendants};

/// Returns each process below `ancestor` that has connections, with the ports at their other ends.
pub fn remote_ports(ancestor: &Process) -> io::Result<Vec<(Identity, BTreeSet<u16>)>> {
    // The pid of a process that has been collected may belong to another one.
    if !ancestor.identity.is_alive()? {
        return Ok(Vec::new());
    }
    // Java connects to addresses of IPv4 with sockets of IPv6, which a kernel may lack.
    let sockets = tcp().map_err(io::Error::other)?.into_iter().chain(tcp6().unwrap_or_default());
    let established = sockets.filter(|socket| socket.state == TcpState::Established);
    let by_inode = BTreeMap::from_iter(established.map(|it| (it.inode, it.remote_address.port())));
    let mut connected = Vec::new();
    for pid in descendants::of(ancestor.pid() as i32)? {
        // The process may have just exited.
        let Ok(descriptors) = process::Process::new(pid).and_then(|it| it.fd()) else { continue };
        let ports = descriptors.flatten().filter_map(|descriptor| match descriptor.target {
            FDTarget::Socket(inode) => by_inode.get(&inode).copied(),
            _ => None,
        });
        let ports = BTreeSet::from_iter(ports);
        if !ports.is_empty() {
            connected.extend(Identity::of(pid as u32)?.map(|identity| (identity, ports)));
        }
    }
    Ok(connected)
}
