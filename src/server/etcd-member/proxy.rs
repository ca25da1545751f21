//! SOCKS5 proxy (RFC 1928) through which a member dials its peers.
//!
//! An etcd member *receives* most messages over connections that it has dialled itself, so a proxy
//! in front of a member cannot isolate it (etcd-io/etcd#17737). This proxy knows both ends of each
//! connection, and applies faults by the direction of the bytes. A cut holds the bytes, as TCP
//! would send them again, until etcd gives up the connection.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use crate::faults::Tables;
use crate::peers::Peers;
use kvraft_chaos::link::Policy;
use kvraft_chaos::link::delay::Delay;
use kvraft_chaos::{DirectedLink, FaultTable, link_faults};
use kvraft_config::Address;
use kvraft_config::etcd::PEER_SOCKET;
use kvraft_config::steady_clock::steady_millis;
use kvraft_control::LinkTraffic;
use kvraft_net::carry::{PIECES_PER_SECOND, carry};
use kvraft_net::local_users::{Ends, LocalUsers, OtherUser};
use kvraft_rpc::{Stream, connect};
use kvraft_types::{NodeId, Random};

/// Each connection takes two of the usual 1,024 file descriptors.
const MAX_CONNECTIONS: usize = 400;

/// etcd's default limit for dialling a peer, which covers only the way to the proxy here.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Time by which a timer may fire late without loss of bandwidth.
const TIMER_SLACK: Duration = Duration::from_millis(20);

/// Time for which a delivery says something about the state of its link.
const LATENCY_LIFETIME: Duration = Duration::from_secs(2);

/// Codes of SOCKS5's reply.
const SUCCEEDED: u8 = 0;
const NOT_ALLOWED: u8 = 2;
const REFUSED: u8 = 5;

pub struct Proxy {
    node: NodeId,
    peers: Rc<Peers>,
    tables: Tables,
    links: RefCell<BTreeMap<DirectedLink, Rc<Link>>>,
}

/// One direction of all connections to a peer.
struct Link {
    ends: DirectedLink,
    tables: Tables,
    delay: RefCell<Delay>,
    /// End of the time that a limited rate has given to earlier bytes.
    busy_until: Cell<Instant>,
    traffic: RefCell<LinkTraffic>,
    /// Slowest recent delivery. An idle connection can be fast beside one with a backlog.
    slowest: Cell<Option<Delivery>>,
}

#[derive(Clone, Copy)]
struct Delivery {
    passed: Instant,
    latency: Duration,
}

impl Proxy {
    pub fn new(node: NodeId, peers: Rc<Peers>, tables: Tables) -> Proxy {
        Proxy { node, peers, tables, links: RefCell::default() }
    }

    /// Returns the traffic *from* each peer. Bytes that arrive together count as one message.
    pub fn received(&self) -> Vec<LinkTraffic> {
        let links = self.links.borrow();
        let incoming = links.values().filter(|link| link.ends.0 != self.node);
        incoming.map(|link| link.traffic.borrow().clone()).collect()
    }

    /// Returns the time in milliseconds that bytes *from* each peer have just taken.
    pub fn latencies(&self) -> BTreeMap<NodeId, u64> {
        let latency =
            |link: &Rc<Link>| Some((link.ends.0, link.recent_latency()?.as_millis() as u64));
        let links = self.links.borrow();
        links.values().filter(|link| link.ends.0 != self.node).filter_map(latency).collect()
    }

    pub async fn serve(self: Rc<Self>, listener: std::net::TcpListener) -> io::Result<Infallible> {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let permit = permits.clone().acquire_owned().await;
            let (stream, this) = (listener.accept().await?.0, self.clone());
            // etcd logs the connections that fail.
            tokio::task::spawn_local(async move { drop((this.forward(stream).await, permit)) });
        }
    }

    async fn forward(&self, mut own: TcpStream) -> io::Result<()> {
        LocalUsers::owner().check_client(Ends::of(&own)).map_err(permission_denied)?;
        own.set_nodelay(true)?;
        let port = timeout(DIAL_TIMEOUT, requested_port(&mut own)).await??;
        let Some(peer) = self.peers.at(port) else { return reply(&mut own, NOT_ALLOWED).await };
        let (out, back) = (self.link((self.node, peer)), self.link((peer, self.node)));
        let dial = async {
            out.admit(Instant::now(), 0).await;
            back.admit(Instant::now(), 0).await;
            self.dial(peer, port).await
        };
        let dialled = timeout(DIAL_TIMEOUT, dial).await?;
        back.traffic.borrow_mut().connected = dialled.is_ok();
        let Ok(other) = dialled else { return reply(&mut own, REFUSED).await };
        reply(&mut own, SUCCEEDED).await?;
        let (from_own, to_own) = own.split();
        let (from_other, to_other) = tokio::io::split(other);
        // etcd never closes half of a connection. Waiting for both halves would pile up the
        // connections to a paused peer.
        tokio::select! {
            biased;
            ended = carry(from_other, to_own, async |at, size| back.admit(at, size).await) => ended,
            ended = carry(from_own, to_other, async |at, size| out.admit(at, size).await) => ended,
        }
    }

    /// Prefers the peer's Unix socket, which spares the bytes a second sidecar. A member that was
    /// started by hand, or by an older sidecar, has only its port.
    async fn dial(&self, peer: NodeId, port: u16) -> io::Result<Stream> {
        let socket = self.peers.directory.node(peer).path().join(PEER_SOCKET);
        if let Ok(stream) = connect(&Address::Unix(socket)).await {
            return Ok(stream);
        }
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let stream = connect(&Address::Tcp(address)).await.map_err(|error| error.source)?;
        LocalUsers::owner().check_server(address).map_err(permission_denied)?;
        Ok(stream)
    }

    fn link(&self, ends: DirectedLink) -> Rc<Link> {
        let new = || Link {
            ends,
            tables: self.tables.clone(),
            delay: Delay::new(Random::from_seed(rand::random())).into(),
            busy_until: Instant::now().into(),
            traffic: LinkTraffic { peer: ends.0, ..LinkTraffic::default() }.into(),
            slowest: Cell::new(None),
        };
        self.links.borrow_mut().entry(ends).or_insert_with(|| Rc::new(new())).clone()
    }
}

impl Link {
    fn recent_latency(&self) -> Option<Duration> {
        let slowest = self.slowest.get()?;
        (slowest.passed.elapsed() < LATENCY_LIFETIME).then_some(slowest.latency)
    }

    /// Waits until some of the `bytes` that `arrived` may pass, and returns their number.
    async fn admit(&self, arrived: Instant, mut bytes: usize) -> usize {
        let (from, to) = self.ends;
        let is_faulty = self
            .tables
            .borrow()
            .get(&from)
            .is_some_and(|table| table.faults.iter().any(|fault| fault.to.contains(&to)));
        if is_faulty {
            self.traffic.borrow_mut().faulted += 1;
            bytes = self.wait_for_faults(arrived, bytes).await;
        }
        if bytes > 0 {
            let mut traffic = self.traffic.borrow_mut();
            traffic.sent_messages += 1;
            traffic.sent_bytes += bytes as u64;
            traffic.deliveries += 1;
            traffic.delivery_micros += arrived.elapsed().as_micros() as u64;
            let latency = arrived.elapsed();
            // The record is renewed before it expires, so that a slow link never seems fast.
            let replaces =
                |it: Delivery| it.latency <= latency || it.passed.elapsed() >= LATENCY_LIFETIME / 2;
            if self.slowest.get().is_none_or(replaces) {
                self.slowest.set(Some(Delivery { passed: Instant::now(), latency }));
            }
        }
        bytes
    }

    async fn wait_for_faults(&self, arrived: Instant, bytes: usize) -> usize {
        let ((from, to), mut tables) = (self.ends, self.tables.clone());
        loop {
            let (now, millis) = (Instant::now(), steady_millis());
            let state = |it: &FaultTable| (link_faults(it, to, millis), it.next_change(millis));
            let (faults, next) =
                tables.borrow_and_update().get(&from).map(state).unwrap_or_default();
            let policy = faults.iter().fold(Policy::default(), Policy::and);
            let left = next.map_or(Duration::MAX, |next| Duration::from_millis(next - millis));
            let change = timeout(left, tables.changed());
            if policy.cut || policy.stall {
                let _ = change.await;
                continue;
            }
            let delay: Duration = faults.iter().map(|it| self.delay.borrow_mut().draw(it)).sum();
            let (mut due, mut bytes) = (arrived + delay, bytes);
            if let Some(rate) = policy.rate {
                bytes = bytes.min(rate.div_ceil(PIECES_PER_SECOND) as usize);
                let takes = Duration::from_micros(bytes as u64 * 1_000_000 / rate);
                let earliest = arrived.max(now - TIMER_SLACK);
                self.busy_until.update(|until| until.max(earliest) + takes);
                due = due.max(self.busy_until.get());
            }
            if due <= now || timeout_at(due, change).await.is_err() {
                return bytes;
            }
            self.busy_until.set(now);
        }
    }
}

fn permission_denied(_: OtherUser) -> io::Error {
    io::ErrorKind::PermissionDenied.into()
}

/// Reads a request to connect to 0.0.0.0, the only host that members advertise.
async fn requested_port(stream: &mut TcpStream) -> io::Result<u16> {
    const GREETING: [u8; 3] = [5, 1, 0];
    const NO_AUTHENTICATION: [u8; 2] = [5, 0];
    const CONNECT: [u8; 8] = [5, 1, 0, 1, 0, 0, 0, 0];
    expect(stream, GREETING).await?;
    stream.write_all(&NO_AUTHENTICATION).await?;
    expect(stream, CONNECT).await?;
    stream.read_u16().await
}

async fn expect<const N: usize>(stream: &mut TcpStream, expected: [u8; N]) -> io::Result<()> {
    let mut bytes = [0; N];
    stream.read_exact(&mut bytes).await?;
    if bytes == expected { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

async fn reply(stream: &mut TcpStream, code: u8) -> io::Result<()> {
    stream.write_all(&[5, code, 0, 1, 0, 0, 0, 0, 0, 0]).await
}
