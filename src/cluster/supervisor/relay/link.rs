//! Faults of the bytes of one connection. They act below HTTP/2, so pings suffer them too.
//!
//! A cut holds bytes instead of dropping them, as TCP would send them again. It also holds the end
//! of the stream.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::socket::setsockopt;
use nix::{libc, setsockopt_impl, sockopt_impl};
use socket2::Socket;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout_at};

use crate::relay::client::{Client, LinkControl};
use crate::relay::faults::ActiveFault;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFaultKind, Direction};
use kvraft_control::relay::API_SERVER;
use kvraft_net::carry::{PIECES_PER_SECOND, carry};
use kvraft_types::NodeId;

/// Time for a client to acknowledge the last bytes. The kernel would otherwise send them again and
/// again, and so give signs of life.
const ACKNOWLEDGEMENT_DELAY: Duration = Duration::from_millis(250);

pub struct Link {
    pub client: Rc<Client>,
    pub node: NodeId,
    /// Faults that have counted this connection.
    pub fired: RefCell<BTreeSet<FaultId>>,
    pub control: Rc<LinkControl>,
}

impl Link {
    /// Waits until a fault resets the connection.
    pub async fn until_reset(&self) {
        let faults = &self.client.faults;
        let is_reset = || {
            let active = faults.on_link(self.node, Direction::Both);
            let resets = active.iter().filter(|it| it.kind() == ClientFaultKind::Reset);
            resets.inspect(|it| it.fire()).count() > 0 || is_refused(&self.client, self.node)
        };
        faults.changes.wait_for(is_reset).await;
    }

    /// Keeps the kernel from answering for a connection that is half-open. The client's TCP
    /// keepalives would otherwise succeed, which they do not if its peer is really gone.
    pub async fn drop_packets_while_silenced(&self, socket: &Socket) -> Infallible {
        let mut is_dropping = false;
        loop {
            let has_changed = || self.control.silenced_by.get().is_some() != is_dropping;
            self.client.faults.changes.wait_for(has_changed).await;
            is_dropping = !is_dropping;
            if is_dropping {
                sleep(ACKNOWLEDGEMENT_DELAY).await;
            }
            if let Err(error) = drop_packets(socket, is_dropping) {
                tracing::warn!(%error, "cannot filter a half-open connection");
            }
        }
    }

    /// Waits until some of the `bytes` that `arrived` may pass, and returns their number.
    pub async fn admit(&self, direction: Direction, arrived: Instant, bytes: usize) -> usize {
        let (mut changes, start) = (self.client.faults.changes.subscribe(), Instant::now());
        loop {
            let region_link = self.client.region_link(self.node);
            let mut is_cut = region_link.is_cut
                || self.client.shared.config.borrow().paused.contains(&self.node)
                || self.control.silenced_by.get().is_some();
            let mut due = arrived + region_link.delay;
            let mut rate = u64::MAX;
            for active in self.client.faults.on_link(self.node, direction) {
                match active.kind() {
                    ClientFaultKind::Cut => is_cut = true,
                    ClientFaultKind::Delay { millis } => due += Duration::from_millis(millis),
                    ClientFaultKind::Rate { bytes_per_second } => rate = rate.min(bytes_per_second),
                    _ => continue,
                }
                if bytes > 0 && self.fired.borrow_mut().insert(active.fault.id) {
                    active.fire();
                }
            }
            let bytes = (bytes as u64).min(rate.div_ceil(PIECES_PER_SECOND));
            let due = due.max(start) + Duration::from_micros(bytes * 1_000_000 / rate);
            if is_cut {
                let _held = (bytes > 0).then(|| HeldBytes::new(&self.client));
                let _ = changes.changed().await;
            } else if due == start || timeout_at(due, changes.changed()).await.is_err() {
                return bytes as usize;
            }
        }
    }

    /// Copies one direction until it ends.
    pub async fn carry(
        &self,
        direction: Direction,
        from: impl AsyncRead + Unpin,
        to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        carry(from, to, async |arrived, bytes| self.admit(direction, arrived, bytes).await).await
    }
}

/// Bytes behind a cut, which the client's traffic counts for as long as this value exists.
struct HeldBytes<'c>(&'c Client);

impl HeldBytes<'_> {
    fn new(client: &Client) -> HeldBytes<'_> {
        client.traffic.borrow_mut().held += 1;
        HeldBytes(client)
    }
}

impl Drop for HeldBytes<'_> {
    fn drop(&mut self) {
        self.0.traffic.borrow_mut().held -= 1;
    }
}

sockopt_impl!(MinTtl, SetOnly, libc::IPPROTO_IP, libc::IP_MINTTL, libc::c_int);

/// Makes the kernel discard what arrives, by demanding the highest time to live (RFC 5082). Linux
/// sends with 64. A socket filter would do the same, but new kernels refuse it to ordinary users.
fn drop_packets(socket: &Socket, is_dropping: bool) -> nix::Result<()> {
    setsockopt(socket, MinTtl, &if is_dropping { u8::MAX.into() } else { 0 })
}

pub fn is_refused(client: &Client, node: NodeId) -> bool {
    let active = client.faults.on_link(node, Direction::Both);
    active.iter().any(|it| it.kind() == ClientFaultKind::Refuse)
        || !restarts(client, node).is_empty()
}

/// Returns the faults that let the client see a restart of `node` now.
pub fn restarts(client: &Client, node: NodeId) -> Vec<Rc<ActiveFault>> {
    let mut active = client.faults.on_link(node, Direction::Both);
    active.retain(|it| node == API_SERVER && it.kind() == ClientFaultKind::RestartServer);
    active
}
