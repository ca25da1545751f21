//! Former names and signatures, for programs written against the released library.

use std::rc::Rc;
use std::time::Duration;

use crate::admin_requests::InFlightAdminRequests;
use crate::client_metrics::ClientMetrics;
use crate::client_server::local_replica::FixedState;
use crate::client_server::{ClientServer, ClientServices, HelloSource};
use crate::faults::Faults;
use crate::in_flight::{ConnectionShare, InFlightRequests, ResponseFuture};
use crate::metrics::NodeMetrics;
use crate::peers::Peers;
use crate::sender::{PeerLink, PeerSender};
use kvraft_config::Address;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_consensus::{Consensus, GroupCommit};
use kvraft_protocol::{AdminRequest, AdminResult, Request, Response};
use kvraft_replica::{PeerMessage, ReplicaStatus};
use kvraft_types::{ClusterId, Instant, NodeId};

#[doc(hidden)]
impl InFlightRequests {
    #[deprecated(note = "renamed to `submit`")]
    pub fn ask(
        self: &Rc<InFlightRequests>,
        share: &Rc<ConnectionShare>,
        request: Request,
        timeout: Duration,
    ) -> Result<ResponseFuture, Response> {
        self.submit(share, request, timeout)
    }
}

#[doc(hidden)]
impl Faults {
    #[deprecated(note = "renamed to `active_count`")]
    pub fn in_force(&self) -> usize {
        self.active_count()
    }

    #[deprecated(note = "renamed to `run`")]
    pub async fn keep(self: Rc<Self>) {
        self.run().await
    }
}

#[doc(hidden)]
impl InFlightAdminRequests {
    #[deprecated(note = "renamed to `submit`")]
    pub async fn ask(&self, order: AdminRequest, timeout: Duration) -> AdminResult {
        self.submit(order, timeout).await
    }
}

#[doc(hidden)]
impl Peers<Raft> {
    #[deprecated(note = "renamed to `with_delay`")]
    pub fn with_way(self, way: Duration) -> Peers<Raft> {
        self.with_delay(way)
    }
}

#[doc(hidden)]
impl PeerLink<Raft> {
    #[deprecated(note = "renamed to `reconnect_now`")]
    pub fn is_there(&self) {
        self.reconnect_now()
    }
}

#[doc(hidden)]
impl ClientServer {
    #[deprecated(note = "use `for_connection`")]
    pub fn capability(
        in_flight: Rc<InFlightRequests>,
        greeting: HelloSource,
        metrics: Rc<ClientMetrics>,
    ) -> capnp::capability::Client {
        let (state, access) = (Rc::new(FixedState(Default::default())), Rc::default());
        let services = ClientServices {
            control: None,
            in_flight,
            state_reader: None,
            state,
            access,
            greeting,
            metrics,
            is_byzantine: false,
            faults: None,
        };
        Self::for_connection(Rc::new(services), Default::default())
    }
}

#[doc(hidden)]
impl NodeMetrics {
    #[deprecated(note = "use `count_sent`")]
    pub fn sends(&self, message: &PeerMessage<Message>) {
        if let PeerMessage::Consensus(message) = message {
            self.count_sent(Raft::summarize(message));
        }
    }

    #[deprecated(note = "use `count_received`")]
    pub fn receives(&self, message: &PeerMessage<Message>) {
        if let PeerMessage::Consensus(message) = message {
            self.count_received(Raft::summarize(message));
        }
    }
}

/// A [`PeerSender`] for a peer with one address.
pub struct Sender {
    pub link: Rc<PeerLink<Raft>>,
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
    pub address: Address,
}

impl Sender {
    #[deprecated(note = "use `PeerSender`")]
    pub async fn run(self) {
        let Sender { link, cluster, from, to, address } = self;
        PeerSender {
            link,
            cluster,
            from,
            to,
            urls: address.into(),
            reach: kvraft_discovery::peer_connector::Reach::Anywhere,
            tls: None,
            keys: None,
        }
        .run()
        .await;
    }
}

#[deprecated(note = "use `NodeView::readiness`, which knows the leader's commit index")]
pub fn readiness(status: &ReplicaStatus) -> Result<(), String> {
    let own =
        GroupCommit { index: status.consensus.commit_index, is_of_this_term: true, heard: None };
    crate::status::check_readiness(status, Some(own), Instant::default(), Duration::ZERO)
}
