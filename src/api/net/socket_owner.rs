//! The user who owns a TCP socket of this machine, as in sock_diag(7).
//!
//! A question about one socket is a lookup in the kernel's hash table, and takes microseconds.
//! Reading `/proc/net/tcp` would walk the whole table for every connection.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkBuffer, NetlinkMessage, Parseable};
use netlink_packet_sock_diag::inet::{
    ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags,
};
use netlink_packet_sock_diag::{
    AF_INET, AF_INET6, IPPROTO_TCP, SOCK_DIAG_BY_FAMILY, SockDiagMessage, TCP_LISTEN,
};
use netlink_sys::Socket;
use nix::libc::NETLINK_SOCK_DIAG;

/// Cookie that matches every socket.
const ANY_COOKIE: [u8; 8] = [0xff; 8];

const MAX_RESPONSE_BYTES: usize = 1024;

/// Stays open, so that a process without free file descriptors still recognises its owner.
static KERNEL: Mutex<Option<Socket>> = Mutex::new(None);

/// Returns the owner of the socket at `from` that is connected to `to`.
pub fn of_connected(from: SocketAddr, to: SocketAddr) -> Option<u32> {
    // If no connection matches, the kernel answers with a listener at that port. And it shows root
    // as the owner of a socket that its process has closed, which then has no inode.
    let socket = find(from, to)?;
    (socket.state != TCP_LISTEN && socket.inode != 0).then_some(socket.uid)
}

/// Returns the owner of the socket that accepts the connections to `address`.
pub fn of_listener(address: SocketAddr) -> Option<u32> {
    let nowhere = match address.ip().to_canonical().is_ipv4() {
        true => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        false => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    find(address, nowhere).map(|socket| socket.uid)
}

fn find(own: SocketAddr, other: SocketAddr) -> Option<InetResponseHeader> {
    let socket_id = SocketId {
        source_address: own.ip().to_canonical(),
        source_port: own.port(),
        destination_address: other.ip().to_canonical(),
        destination_port: other.port(),
        interface_id: 0,
        cookie: ANY_COOKIE,
    };
    let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
        family: if socket_id.source_address.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id,
    }));
    request.header.flags = NLM_F_REQUEST;
    request.finalize();
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    let response = ask_kernel(&bytes)?;
    let response = NetlinkBuffer::new_checked(&response).ok()?;
    // Any other type is an error, which means that no socket matches.
    if response.message_type() != SOCK_DIAG_BY_FAMILY {
        return None;
    }
    InetResponseHeader::parse(response.payload()).ok()
}

/// The kernel has answered when `send` returns, so this does not block.
fn ask_kernel(request: &[u8]) -> Option<[u8; MAX_RESPONSE_BYTES]> {
    let mut kept = KERNEL.lock().unwrap_or_else(PoisonError::into_inner);
    // After an error, the socket is dropped, so that no later request gets this one's response.
    let socket = kept.take().or_else(|| Socket::new(NETLINK_SOCK_DIAG).ok())?;
    socket.send(request, 0).ok()?;
    let mut response = [0; MAX_RESPONSE_BYTES];
    socket.recv(&mut response, 0).ok()?;
    *kept = Some(socket);
    Some(response)
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    fn own_user() -> Option<u32> {
        Some(nix::unistd::geteuid().as_raw())
    }

    #[test]
    fn a_socket_has_an_owner_until_its_process_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let (_accepted, from) = listener.accept().unwrap();
        assert_eq!(of_connected(from, server), own_user());
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(of_connected(from, server), own_user());
        drop(client);
        assert_eq!(of_connected(from, server), None);
    }

    #[test]
    fn a_listener_does_not_vouch_for_a_connection_from_its_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(of_listener(address), own_user());
        assert_eq!(of_connected(address, "127.0.0.1:1".parse().unwrap()), None);
    }
}
