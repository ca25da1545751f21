//! State of a named client and of its connections.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, OnceCell, Semaphore};

use crate::relay::api_server::{ApiServerAccess, ClientView};
use crate::relay::errors::Engine;
use crate::relay::faults::{Claim, Faults};
use crate::relay::known_tokens::Tokens;
use crate::relay::leases::Leases;
use crate::relay::recorder::Recorder;
use crate::relay::tls::RelayTls;
use crate::relay::upstream::Upstream;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFaultKind, Direction, Method};
use kvraft_config::ClusterDirectory;
use kvraft_config::etcd::settings_file;
use kvraft_control::call_record::{CallRecord, unix_micros};
use kvraft_control::relay::{ClientTraffic, RegionLink, RelayConfig, calls_file};
use kvraft_types::NodeId;

/// Maximum number of open connections of one client.
const MAX_CONNECTIONS: usize = 1024;

/// Maximum bytes of the requests in flight, and separately of the writes and events that are held.
const MAX_BYTES: usize = 128 << 20;

/// State that all clients share.
pub struct Shared {
    pub config: RefCell<RelayConfig>,
    pub directory: ClusterDirectory,
    /// True if the nodes are members of a real etcd.
    runs_etcd: bool,
    pub tls: RelayTls,
    pub api_server: ApiServerAccess,
    pub recorder: Recorder,
    pub request_bytes: Semaphore,
    pub held_bytes: Arc<Semaphore>,
}

impl Shared {
    pub fn new(directory: &ClusterDirectory) -> Shared {
        Shared {
            config: RefCell::default(),
            directory: directory.clone(),
            runs_etcd: settings_file(directory.path()).exists(),
            tls: RelayTls::new(directory.tls()),
            api_server: ApiServerAccess::new(directory),
            recorder: Recorder::new(calls_file(directory)),
            request_bytes: Semaphore::new(MAX_BYTES),
            held_bytes: Arc::new(Semaphore::new(MAX_BYTES)),
        }
    }
}

/// Returns the bytes that a message counts for. They include its buffer and its task.
pub fn cost(message: &[u8]) -> u32 {
    (message.len() + (8 << 10)).min(MAX_BYTES) as u32
}

pub struct Client {
    pub name: String,
    pub shared: Rc<Shared>,
    pub faults: Faults,
    pub leases: Rc<Leases>,
    pub tokens: Tokens,
    pub kubernetes: ClientView,
    pub traffic: RefCell<ClientTraffic>,
    pub connections: Semaphore,
    /// The connections that speak etcd's API. Some may have closed.
    links: RefCell<Vec<Weak<LinkControl>>>,
}

impl Client {
    pub fn new(name: &str, shared: &Rc<Shared>) -> Rc<Client> {
        Rc::new(Client {
            name: name.to_owned(),
            shared: shared.clone(),
            faults: Faults::default(),
            leases: Rc::new(Leases::new(shared.directory.clone())),
            tokens: Tokens::default(),
            kubernetes: ClientView::default(),
            traffic: RefCell::default(),
            connections: Semaphore::new(MAX_CONNECTIONS),
            links: RefCell::default(),
        })
    }

    /// Returns the way from the client's region to a node.
    pub fn region_link(&self, node: NodeId) -> RegionLink {
        let links = &self.shared.config.borrow().links;
        links.get(&self.name).and_then(|links| links.get(&node)).copied().unwrap_or_default()
    }

    /// Returns the time that the delays of a link add to a call, which the relay does not see.
    pub fn round_trip(&self, node: NodeId) -> Duration {
        let faults =
            [Direction::Requests, Direction::Responses].map(|way| self.faults.on_link(node, way));
        let delays = faults.iter().flatten().map(|fault| match fault.kind() {
            ClientFaultKind::Delay { millis } => Duration::from_millis(millis),
            _ => Duration::ZERO,
        });
        self.region_link(node).delay * 2 + delays.sum::<Duration>()
    }

    fn add_link(&self, control: &Rc<LinkControl>) {
        let mut links = self.links.borrow_mut();
        links.retain(|link| link.strong_count() > 0);
        links.push(Rc::downgrade(control));
    }

    /// Resets the open connections that speak etcd's API.
    pub fn reset_connections(&self) {
        for link in self.links.take().iter().filter_map(Weak::upgrade) {
            link.reset.notify_one();
        }
    }
}

/// Connection of a client that speaks etcd's API, or that of Kubernetes.
pub struct Connection {
    pub client: Rc<Client>,
    pub node: NodeId,
    pub upstream: Upstream,
    pub control: Rc<LinkControl>,
    engine: OnceCell<Engine>,
}

/// Faults that a call can bring on its whole connection.
#[derive(Default)]
pub struct LinkControl {
    /// Resets the connection when notified.
    pub reset: Notify,
    pub was_reset: Cell<bool>,
    /// Fault that keeps the connection silent.
    pub silenced_by: Cell<Option<FaultId>>,
}

impl Connection {
    pub fn new(
        client: Rc<Client>,
        node: NodeId,
        upstream: Upstream,
        control: Rc<LinkControl>,
    ) -> Rc<Connection> {
        client.add_link(&control);
        Rc::new(Connection { client, node, upstream, control, engine: OnceCell::new() })
    }

    /// Asks once for each connection, because a node can restart with another version.
    pub async fn engine(&self) -> Engine {
        let ask = || Box::pin(Engine::of(&self.upstream.target, self.client.shared.runs_etcd));
        *self.engine.get_or_init(ask).await
    }

    /// Begins the record of a call, if calls are recorded.
    pub fn new_record(&self, method: &Method) -> Option<CallRecord> {
        self.client.shared.recorder.is_on().then(|| CallRecord {
            client: self.client.name.clone(),
            node: self.node.0,
            method: method.clone(),
            began_micros: unix_micros(),
            ..CallRecord::default()
        })
    }

    /// Returns the fault that keeps responses from reaching the client, if there is one.
    pub fn response_cut(&self) -> Option<FaultId> {
        let faults = self.client.faults.on_link(self.node, Direction::Responses);
        let cut = faults.iter().find(|it| it.kind() == ClientFaultKind::Cut);
        cut.map(|it| it.fault.id).or(self.control.silenced_by.get())
    }

    /// Holds the bytes of this connection until the claimed fault ends.
    pub fn silence(&self, mut claim: Claim) {
        claim.fire();
        self.control.silenced_by.set(Some(claim.active.fault.id));
        self.client.faults.changes.notify();
        let control = self.control.clone();
        let client = self.client.clone();
        tokio::task::spawn_local(async move {
            claim.active.until_off().await;
            control.silenced_by.set(None);
            client.faults.changes.notify();
            // The fault counts as active for as long as its claim exists.
            drop(claim);
        });
    }
}
