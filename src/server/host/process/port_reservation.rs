//! Ports that stay reserved while no program listens on them.
//!
//! A port is chosen long before its node listens, and is free again whenever the node is down:
//!
//! 1. The system gives a free port to cluster A, which records it and closes the socket.
//! 2. The system gives the same port to cluster B, or to an outgoing connection.
//! 3. The node of A fails with "Address already in use".
//!
//! So a socket stays bound to the port, with SO_REUSEADDR and without listening. The system then
//! gives that port to no one, connections to it are refused, and the node can still listen there.
//!
//! Any program can still ask for the port by number, as the supervisor of a cluster does that used
//! it earlier. Supervisors therefore also lock their ports, with a name in the abstract namespace
//! of Unix sockets. Like a port, the name belongs to a network namespace and ends with its owner.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use tokio::net::TcpSocket;

/// Number of chosen ports that a process keeps reserved. It exceeds that of the largest cluster.
const MAX_CHOSEN: usize = 160;
/// Ports above the range from which Linux assigns ports by default.
const LASTING_PORTS: RangeInclusive<u16> = 61_000..=65_535;
/// Time after which the search for a lasting port begins one port later.
const ROTATION_STEP: Duration = Duration::from_millis(125);

/// Ports that this process has chosen last. They belong to the process, because `kvctl` chooses
/// ports for a supervisor that it starts much later.
static CHOSEN: Mutex<VecDeque<(SocketAddr, TcpSocket)>> = Mutex::new(VecDeque::new());

fn chosen() -> MutexGuard<'static, VecDeque<(SocketAddr, TcpSocket)>> {
    CHOSEN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Returns a free port on 127.0.0.1, which stays reserved for the time being.
pub fn choose_port() -> io::Result<SocketAddr> {
    keep(bind((Ipv4Addr::LOCALHOST, 0).into())?)
}

/// Same as [`choose_port`], for an address that can never change, such as a peer's.
///
/// Nothing reserves the ports of a cluster that is down. So this port is one that the system never
/// assigns. The search begins at a port that advances with the clock: all processes then take the
/// ports in turn, without shared state, and return to a port only after nine minutes.
pub fn choose_lasting_port() -> io::Result<SocketAddr> {
    let steps = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() / ROTATION_STEP.as_millis();
    let count = LASTING_PORTS.len();
    for port in LASTING_PORTS.cycle().skip((steps % count as u128) as usize).take(count) {
        let socket = TcpSocket::new_v4()?;
        // Without SO_REUSEADDR, this also fails for a port that is only reserved.
        if socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok() {
            socket.set_reuseaddr(true)?;
            return keep(socket);
        }
    }
    choose_port()
}

fn keep(socket: TcpSocket) -> io::Result<SocketAddr> {
    let address = socket.local_addr()?;
    let mut chosen = chosen();
    if chosen.len() == MAX_CHOSEN {
        chosen.pop_front();
    }
    chosen.push_back((address, socket));
    Ok(address)
}

/// Ports of a running cluster. They stay reserved until this value is dropped.
#[derive(Debug, Default)]
pub struct PortClaims {
    claims: BTreeMap<SocketAddr, Claim>,
}

#[derive(Debug, Default)]
struct Claim {
    lock: Option<UnixDatagram>,
    /// `None` if a program already listened there.
    socket: Option<TcpSocket>,
}

impl PortClaims {
    /// Reserves a port as far as that is possible. Returns false if a program listens there, or if
    /// another cluster has claimed it.
    pub fn claim(&mut self, address: SocketAddr) -> bool {
        let claim = self.claims.entry(address).or_default();
        if claim.socket.is_none() {
            claim.socket = bind(address).ok();
            chosen().retain(|(other, _)| *other != address);
        }
        if claim.lock.is_none() {
            let name = UnixAddress::from_abstract_name(format!("kvraft/port/{address}"));
            match name.and_then(|name| UnixDatagram::bind_addr(&name)) {
                Ok(lock) => claim.lock = Some(lock),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return false,
                // A sandbox may forbid such names. The bound socket covers the common case.
                Err(_) => {}
            }
        }
        claim.socket.is_some()
    }

    /// Reserves exactly these ports, and releases all others.
    pub fn set(&mut self, addresses: &[SocketAddr]) {
        self.claims.retain(|address, _| addresses.contains(address));
        for address in addresses {
            self.claim(*address);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn lasting_ports_are_distinct_and_serve_their_nodes() {
        let addresses = Vec::from_iter((0..20).map(|_| choose_lasting_port().unwrap()));
        assert!(addresses.iter().all(|it| LASTING_PORTS.contains(&it.port())));
        let nodes: io::Result<Vec<_>> = addresses.iter().map(TcpListener::bind).collect();
        nodes.unwrap();
    }

    #[test]
    fn a_claimed_port_serves_its_node_and_no_other_cluster() {
        let (address, mut claims) = (choose_port().unwrap(), PortClaims::default());
        assert!(claims.claim(address));
        assert!(!PortClaims::default().claim(address));
        let refused = TcpStream::connect(address).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let _node = TcpListener::bind(address).unwrap();
        TcpStream::connect(address).unwrap();
    }
}
