//! Connections to the endpoints, and the choice of one for each call.
//!
//! Each endpoint has a task. It connects, asks the node to identify itself (`hello`), keeps the
//! connection, and reconnects with back-off when it is lost. Calls choose among the endpoints that
//! are ready. A call that only the leader can serve goes to the leader, if it is known: any other
//! node would have to forward it.
//!
//! # What can go wrong
//!
//! - *A node is alive but silent* (stopped by a signal, or its machine is frozen). The connection
//!   stays open, and the requests to the node accumulate in memory. An endpoint on which a call
//!   times out is therefore *suspect*: it gets a `hello`, and no further calls until it answers. If
//!   it does not answer, its connection is closed, which frees the memory. A large message
//!   in transit does not count as silence (`transfer`).
//! - *The leader changes although no connection breaks* (the old leader is partitioned from its
//!   peers, or paused). Each node announces a new leader, and the calls that wait at the old one
//!   then move ([`Pool::superseded`]).
//! - *An endpoint belongs to another cluster.* Its state names the problem, and it is never used.
//!   Unless the caller names the cluster, the first answer decides which one is meant.

mod connection_task;

use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::batch::Batcher;
use super::counter::Counted;
use super::error::{Cause, EndpointState, EndpointStatus};
use super::transfer::Transfers;
use kvraft_config::{Address, PeerEndpoint};
use kvraft_core_api::FaultModel;
use kvraft_net::tls::Credentials;
use kvraft_rpc::client_messages::Hello;
use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

/// Interval between two `hello`s while calls are made.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
/// Silence after which a call to the leader makes the pool look for another leader.
const LEADER_SEARCH_DELAY: Duration = Duration::from_millis(100);

/// Endpoint with its connection and the known facts about its node.
pub(super) struct Endpoint {
    pub(super) place: PeerEndpoint,
    /// Address that was tried last. It is unspecified until a host name has been resolved.
    address: RefCell<Address>,
    state: RefCell<ConnectionState>,
    /// Last answer to `hello`, which is kept when the connection is lost.
    hello: RefCell<Option<Hello>>,
    /// Time of that answer.
    heard: Cell<Instant>,
    /// True if a call timed out here and nothing has arrived since.
    suspect: Cell<bool>,
    /// True if a call was made since the last `hello`.
    used: Cell<bool>,
    /// Requests a `hello` at once.
    probe: Notify,
    pub(super) transfers: Transfers,
}

enum ConnectionState {
    Connecting,
    Down(Cause),
    Ready(Rc<Batcher>),
}

impl Endpoint {
    fn new(place: PeerEndpoint) -> Endpoint {
        let address = match &place {
            PeerEndpoint::Address(address) => address.clone(),
            PeerEndpoint::Host { port, .. } => Address::Tcp((Ipv4Addr::UNSPECIFIED, *port).into()),
        };
        Endpoint {
            place,
            address: RefCell::new(address),
            state: RefCell::new(ConnectionState::Connecting),
            hello: RefCell::new(None),
            heard: Cell::new(Instant::now()),
            suspect: Cell::new(false),
            used: Cell::new(false),
            probe: Notify::new(),
            transfers: Transfers::default(),
        }
    }

    /// Returns the connection, if there is one, and records that it is used.
    pub(super) fn connection(&self) -> Option<Rc<Batcher>> {
        self.used.set(true);
        match &*self.state.borrow() {
            ConnectionState::Ready(connection) => Some(connection.clone()),
            ConnectionState::Connecting | ConnectionState::Down(_) => None,
        }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        self.hello.borrow().as_ref().map(|hello| hello.node)
    }

    pub(super) fn hello(&self) -> Option<Hello> {
        self.hello.borrow().clone()
    }

    /// Returns the address in a form that is the same for all names of one socket.
    pub(super) fn socket(&self) -> Address {
        match &*self.address.borrow() {
            Address::Tcp(at) if at.ip().is_unspecified() => {
                Address::Tcp((Ipv4Addr::LOCALHOST, at.port()).into())
            }
            Address::Tcp(at) => Address::Tcp((at.ip().to_canonical(), at.port()).into()),
            Address::Unix(path) => Address::Unix(path.clone()),
        }
    }

    /// Marks the endpoint as suspect, because a call timed out.
    pub(super) fn suspect(&self) {
        self.suspect.set(true);
        self.probe.notify_one();
    }

    /// Waits for a [silence](Transfers::silence) of `limit`. Returns true if the node has answered
    /// a `hello` in its second half.
    pub(super) async fn is_alive_after(&self, limit: Duration) -> bool {
        let ask = async {
            loop {
                sleep(limit / 4).await;
                self.probe.notify_one();
            }
        };
        tokio::select! {
            () = self.transfers.silence(limit) => self.heard.get().elapsed() <= limit / 2,
            never = ask => never,
        }
    }

    fn is_ready(&self) -> bool {
        matches!(*self.state.borrow(), ConnectionState::Ready(_))
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_ready() && !self.suspect.get()
    }

    pub(super) fn is_settled(&self) -> bool {
        !matches!(*self.state.borrow(), ConnectionState::Connecting)
    }

    pub(super) fn status(&self) -> EndpointStatus {
        let state = match &*self.state.borrow() {
            ConnectionState::Ready(_) if self.suspect.get() => EndpointState::Silent,
            ConnectionState::Ready(_) => EndpointState::Answering,
            ConnectionState::Connecting => EndpointState::Connecting,
            ConnectionState::Down(why) => EndpointState::Down(why.clone()),
        };
        EndpointStatus { address: self.address.borrow().clone(), node: self.node(), state }
    }
}

/// Kind of endpoint that a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndpointChoice {
    /// The leader, or a node that can forward to it.
    Leader,
    /// Any endpoint. Calls are spread over all.
    Any,
}

/// All endpoints of a client.
pub(super) struct Pool {
    pub(super) endpoints: Vec<Rc<Endpoint>>,
    tls: Option<Credentials>,
    /// Cluster that the caller has named.
    pub(super) expected_cluster: Option<ClusterId>,
    cluster: Cell<Option<ClusterId>>,
    fault_model: Cell<FaultModel>,
    leader: Cell<Option<NodeId>>,
    term: Cell<Term>,
    /// Number of calls to the leader that have been unanswered for [`LEADER_SEARCH_DELAY`].
    silent_calls: Cell<usize>,
    cursor: Cell<usize>,
    /// Counter of the changes that may allow a waiting call to proceed.
    changes: watch::Sender<u64>,
    /// Connected leader, and its term. Silent calls wait for a change of this value, because each
    /// `hello` would wake thousands of them in vain.
    leadership: watch::Sender<Option<(Term, NodeId)>>,
}

impl Pool {
    pub(super) fn new(places: &[PeerEndpoint], tls: Option<Credentials>) -> Pool {
        // A node that is listed twice must not count twice towards a quorum.
        let distinct = places.iter().enumerate().filter(|(at, it)| !places[..*at].contains(it));
        Pool {
            endpoints: distinct.map(|(_, it)| Rc::new(Endpoint::new(it.clone()))).collect(),
            tls,
            expected_cluster: None,
            cluster: Cell::new(None),
            fault_model: Cell::new(FaultModel::Crash),
            leader: Cell::new(None),
            term: Cell::new(Term(0)),
            silent_calls: Cell::new(0),
            cursor: Cell::new(0),
            changes: watch::channel(0).0,
            leadership: watch::channel(None).0,
        }
    }

    /// Returns the faults that the cluster behind these endpoints tolerates.
    pub(super) fn fault_model(&self) -> FaultModel {
        self.fault_model.get()
    }

    pub(super) fn trusts_nodes(&self) -> bool {
        !self.fault_model().capabilities().signatures
    }

    /// Assumes from now on that nodes may lie.
    pub(super) fn expect_liars(&self) {
        self.fault_model.set(FaultModel::Byzantine);
    }

    /// Returns the number of endpoints of which at least one is truthful.
    pub(super) fn witnesses(&self) -> usize {
        self.fault_model().witnesses(self.endpoints.len())
    }

    /// Returns an index that a truthful node has applied recently. Asks the endpoints if too few
    /// have reported one.
    pub(super) async fn witnessed_applied_index(&self) -> LogIndex {
        let (mut changes, began, mut has_asked) = (self.watch(), Instant::now(), false);
        loop {
            let is_recent = |e: &&Rc<Endpoint>| e.heard.get() + REFRESH_INTERVAL >= began;
            let mut recent: Vec<_> = self.endpoints.iter().filter(is_recent).collect();
            recent.sort_by_key(|e| e.socket().to_string());
            recent.dedup_by_key(|e| e.socket());
            let recent = recent.iter().filter_map(|e| e.hello());
            let mut indexes: Vec<_> = recent.map(|hello| hello.applied_index).collect();
            indexes.sort_unstable();
            // With fewer reports, a liar could choose an index that is too old for a session.
            let is_enough = indexes.len() + 1 >= 2 * self.witnesses();
            if let Some(index) = indexes.iter().nth_back(self.witnesses() - 1).filter(|_| is_enough)
            {
                return *index;
            }
            if !std::mem::replace(&mut has_asked, true) {
                self.probe();
            }
            // Cannot fail: the sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// Wakes the calls that wait for an endpoint to become ready, or for a leader.
    fn notify_change(&self) {
        self.changes.send_modify(|count| *count += 1);
        let leader = self.connected_leader().and_then(|leader| leader.node());
        let leadership = leader.map(|leader| (self.term.get(), leader));
        self.leadership.send_if_modified(|known| {
            let is_new = *known != leadership;
            *known = leadership;
            is_new
        });
    }

    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.leader.get()
    }

    pub(super) fn statuses(&self) -> Vec<EndpointStatus> {
        self.endpoints.iter().map(|endpoint| endpoint.status()).collect()
    }

    /// Returns the endpoint for the next call: the leader if it is wanted and known, otherwise the
    /// ready endpoints in turn. Returns `avoid` only if there is no other, and never a suspect
    /// endpoint.
    pub(super) fn pick(
        &self,
        choice: EndpointChoice,
        avoid: Option<&Rc<Endpoint>>,
    ) -> Option<Rc<Endpoint>> {
        let avoided = |e: &Rc<Endpoint>| avoid.is_some_and(|avoid| Rc::ptr_eq(avoid, e));
        if choice == EndpointChoice::Leader
            && let Some(leader) = self.connected_leader()
            && !avoided(leader)
        {
            return Some(leader.clone());
        }
        let turn = self.cursor.get().wrapping_add(1);
        self.cursor.set(turn);
        let count = self.endpoints.len();
        let round_robin = || (0..count).map(|i| &self.endpoints[turn.wrapping_add(i) % count]);
        round_robin()
            .find(|e| e.is_healthy() && !avoided(e))
            .or_else(|| round_robin().find(|e| e.is_healthy()))
            .cloned()
    }

    /// True if `endpoint` is the newest known leader, and still claimed so in its last `hello`.
    pub(super) fn leads(&self, endpoint: &Rc<Endpoint>) -> bool {
        let is_newest = self.connected_leader().is_some_and(|leader| Rc::ptr_eq(leader, endpoint));
        is_newest && endpoint.hello().is_some_and(|hello| hello.leader == Some(hello.node))
    }

    /// True if a call could move from `endpoint` to another one.
    pub(super) fn has_another(&self, endpoint: &Rc<Endpoint>) -> bool {
        self.endpoints.iter().any(|other| other.is_healthy() && !Rc::ptr_eq(other, endpoint))
    }

    /// Handles the refusal of an endpoint that does not lead. It names the leader if it knows one.
    pub(super) fn handle_not_leader(&self, endpoint: &Endpoint, leader: Option<NodeId>) {
        if leader.is_some() {
            self.leader.set(leader);
        } else if self.leader.get() == endpoint.node() {
            self.leader.set(None);
        }
    }

    /// Returns the endpoint of the leader, if it is known and answers.
    fn connected_leader(&self) -> Option<&Rc<Endpoint>> {
        let leader = self.leader.get()?;
        self.endpoints.iter().find(|e| e.node() == Some(leader) && e.is_healthy())
    }

    /// True if every endpoint has been tried, or the leader is connected.
    pub(super) fn is_settled(&self) -> bool {
        self.endpoints.iter().all(|e| e.is_settled()) || self.connected_leader().is_some()
    }

    /// Sends a `hello` to every endpoint at once.
    fn probe(&self) {
        for endpoint in &self.endpoints {
            endpoint.probe.notify_one();
        }
    }

    /// Waits until a node other than `endpoint`, which has just got a request, leads and is
    /// connected.
    ///
    /// 1. The client sends a write to S1, the leader.
    /// 2. S1 is paused, or partitioned from its peers. It cannot commit the write, and does not
    ///    answer.
    /// 3. S2 is elected. It could serve the write long before the call to S1 times out.
    pub(super) async fn superseded(&self, endpoint: &Rc<Endpoint>) {
        let before = *self.leadership.borrow();
        sleep(LEADER_SEARCH_DELAY).await;
        let _silent = Counted::within(&self.silent_calls);
        if self.silent_calls.get() == 1 {
            self.probe();
        }
        let is_another = |now: &Option<(Term, NodeId)>| {
            *now != before && now.is_some_and(|(_, leader)| Some(leader) != endpoint.node())
        };
        // Cannot fail: the sender lives as long as `self`.
        let _ = self.leadership.subscribe().wait_for(is_another).await;
    }

    /// Waits until an endpoint has answered another `hello`.
    pub(super) async fn refresh(&self) {
        let mut changes = self.watch();
        self.probe();
        // Cannot fail: the sender lives as long as `self`.
        let _ = changes.changed().await;
    }

    pub(super) fn any_ready(&self) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.is_ready())
    }

    /// Returns the highest applied index that any endpoint has reported.
    pub(super) fn applied_index(&self) -> LogIndex {
        let applied = |e: &Rc<Endpoint>| e.hello.borrow().as_ref().map(|h| h.applied_index);
        self.endpoints.iter().filter_map(applied).max().unwrap_or_default()
    }

    /// Records a node's answer to `hello`. Fails if the node belongs to another cluster.
    pub(super) fn record_hello(&self, endpoint: &Endpoint, hello: Hello) -> Result<(), Cause> {
        match self.cluster.get() {
            // A liar that answers first must not exclude the honest nodes.
            Some(cluster) if cluster != hello.cluster && self.trusts_nodes() => {
                return Err(foreign_node(&hello));
            }
            _ => self.cluster.set(Some(hello.cluster)),
        }
        if hello.term > self.term.get() {
            // The leader of the earlier term is being replaced.
            self.term.set(hello.term);
            self.leader.set(hello.leader);
        } else if hello.term == self.term.get() && hello.leader.is_some() {
            self.leader.set(hello.leader);
        }
        *endpoint.hello.borrow_mut() = Some(hello);
        endpoint.heard.set(Instant::now());
        Ok(())
    }
}

fn foreign_node(hello: &Hello) -> Cause {
    format!("node {} belongs to another cluster, or to a restored or recovered one", hello.node)
        .into()
}
