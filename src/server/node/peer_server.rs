//! Server side of `peer.capnp`.
//!
//! Each batch names its cluster, its sender and its receiver. A batch that is not for this node is
//! refused as a whole, with the reason, and is counted. Only the first one from each sender is
//! logged: the cause is a wrong configuration, which repeats the error many times a second.
//!
//! With TLS, the connection's certificate must name the address that the member list has for the
//! sender. Without it, the node trusts any program that can connect to be the node that it claims
//! to be. A Unix socket is accessible only to its owner.
//!
//! A sender that passes these checks may announce its address. With TLS, its certificate must name
//! that address too.
//!
//! If nodes may lie, the sender must also sign a random challenge at the start of each connection.
//! Otherwise a liar could report progress, offer snapshots and fill queues in another node's name.

mod delayed_returns;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use super::inbox::Inbox;
use super::peers::Peers;
use crate::peer::{self as peer_messages, Batch, WireFormat};
use delayed_returns::DelayedReturns;
use kvraft_config::PeerUrls;
use kvraft_net::tls::RemoteCertificate;
use kvraft_schema::peer_capnp::{batch, discovery, peer as schema};
use kvraft_types::{ClusterId, NodeId};

/// Maximum number of senders that are remembered for logging and counting.
const MAX_TRACKED_SENDERS: usize = 64;

/// Sender that is assumed for an unreadable batch.
const UNKNOWN_SENDER: NodeId = NodeId(0);

/// Certificate of a connection, and the node that has introduced itself on it.
type Proofs<'a> = (Option<&'a RemoteCertificate>, Option<NodeId>);

/// Traffic received from one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceivedTraffic {
    pub messages: u64,
    /// Approximate number.
    pub bytes: u64,
}

/// Server shared by all connections of the node.
pub struct PeerServer<C: WireFormat> {
    cluster: ClusterId,
    own: NodeId,
    inbox: Rc<Inbox<C>>,
    peers: Rc<RefCell<Peers<C>>>,
    refused: Cell<u64>,
    logged: RefCell<BTreeSet<NodeId>>,
    received: RefCell<BTreeMap<NodeId, ReceivedTraffic>>,
}

impl<C: WireFormat> PeerServer<C> {
    pub fn new(
        cluster: ClusterId,
        own: NodeId,
        inbox: Rc<Inbox<C>>,
        peers: Rc<RefCell<Peers<C>>>,
    ) -> PeerServer<C> {
        PeerServer {
            cluster,
            own,
            inbox,
            peers,
            refused: Cell::new(0),
            logged: RefCell::default(),
            received: RefCell::default(),
        }
    }

    /// Returns the capability for a connection whose client may have presented a certificate.
    /// A standalone node passes `discovery`.
    pub(crate) fn capability(
        self: &Rc<PeerServer<C>>,
        certificate: Option<Arc<RemoteCertificate>>,
        discovery: Option<discovery::Client>,
    ) -> capnp::capability::Client {
        let (server, challenge, introduced) = (self.clone(), rand::random(), Cell::new(None));
        let returns = DelayedReturns::default();
        let peer =
            PeerConnection { server, certificate, challenge, introduced, discovery, returns };
        capnp_rpc::new_client::<schema::Client, _>(peer).client
    }

    /// Number of batches refused because they were malformed or not for this node.
    pub fn refused(&self) -> u64 {
        self.refused.get()
    }

    /// Returns the traffic received from each peer.
    pub fn received(&self) -> BTreeMap<NodeId, ReceivedTraffic> {
        self.received.borrow().clone()
    }

    fn check(&self, batch: &Batch<C>, (certificate, introduced): Proofs<'_>) -> Result<(), String> {
        let Batch { cluster, from, to, .. } = batch;
        if *cluster != self.cluster {
            return Err(format!(
                "node {from} belongs to cluster {cluster}, but this is node {} of cluster {}",
                self.own, self.cluster
            ));
        }
        if *to != self.own {
            return Err(format!("this is node {}, not node {to}: an address is wrong", self.own));
        }
        if *from == self.own {
            return Err(format!("another process claims to be node {}", self.own));
        }
        if C::FAULT_MODEL.capabilities().signatures && introduced != Some(*from) {
            return Err(format!("the sender has not proven with its key that it is node {from}"));
        }
        certificate.map_or(Ok(()), |it| self.peers.borrow().authenticate(*from, &it.info))
    }

    /// Returns the traffic counted for `peer`, or `None` if there are too many unknown senders.
    fn count_of(&self, peer: NodeId) -> Option<ReceivedTraffic> {
        let received = self.received.borrow();
        let known = received.get(&peer).copied();
        known.or((received.len() < MAX_TRACKED_SENDERS).then(ReceivedTraffic::default))
    }

    fn refuse(&self, from: NodeId, why: String) -> capnp::Error {
        self.refused.set(self.refused.get() + 1);
        let mut logged = self.logged.borrow_mut();
        if logged.len() < MAX_TRACKED_SENDERS && logged.insert(from) {
            tracing::warn!(peer = %from, "refused messages: {why}");
        }
        capnp::Error::failed(why)
    }

    /// Passes a batch to the event loop, and returns its size in bytes.
    async fn receive(
        &self,
        params: schema::DeliverParams,
        proofs: Proofs<'_>,
    ) -> Result<usize, capnp::Error> {
        let reader = params.get()?.get_batch()?;
        let reply_to = read_reply_to(reader);
        let batch = peer_messages::read_batch(reader)
            .map_err(|error| self.refuse(UNKNOWN_SENDER, format!("a malformed batch: {error}")))?;
        drop(params);
        self.check(&batch, proofs).map_err(|why| self.refuse(batch.from, why))?;
        if let Some(urls) = reply_to {
            let (certificate, _) = proofs;
            self.peers.borrow_mut().announce(batch.from, urls, certificate.map(|it| &it.info));
        }
        self.peers.borrow().heard_of(batch.from);
        self.inbox.room().await;
        let (from, messages) = (batch.from, batch.messages.len() as u64);
        let bytes = self.inbox.deliver(from, batch.messages) as u64;
        if let Some(ReceivedTraffic { messages: before, bytes: of }) = self.count_of(from) {
            let received = ReceivedTraffic { messages: before + messages, bytes: of + bytes };
            self.received.borrow_mut().insert(from, received);
        }
        Ok(bytes as usize)
    }
}

/// Returns the sender's address, unless it has none or a form that only a newer program knows.
fn read_reply_to(batch: batch::Reader<'_>) -> Option<PeerUrls> {
    if !batch.has_reply_to() {
        return None;
    }
    let text = batch.get_reply_to().ok().filter(|text| text.len() <= PeerUrls::MAX_BYTES)?;
    text.to_str().ok()?.parse().ok()
}

/// Server of one connection.
struct PeerConnection<C: WireFormat> {
    server: Rc<PeerServer<C>>,
    certificate: Option<Arc<RemoteCertificate>>,
    challenge: [u8; 32],
    /// Node that has signed the challenge.
    introduced: Cell<Option<NodeId>>,
    discovery: Option<discovery::Client>,
    returns: DelayedReturns,
}

impl<C: WireFormat> schema::Server for PeerConnection<C> {
    async fn deliver(
        self: Rc<Self>,
        params: schema::DeliverParams,
        mut results: schema::DeliverResults,
    ) -> Result<(), capnp::Error> {
        let proofs = (self.certificate.as_deref(), self.introduced.get());
        let bytes = self.server.receive(params, proofs).await?;
        let accepted = Instant::now();
        self.returns.wait(bytes).await;
        let mut results = results.get();
        results.set_delay_micros(accepted.elapsed().as_micros().try_into().unwrap_or(u32::MAX));
        results.set_reads_deltas(true);
        Ok(())
    }

    async fn discovery(
        self: Rc<Self>,
        _: schema::DiscoveryParams,
        mut results: schema::DiscoveryResults,
    ) -> Result<(), capnp::Error> {
        let missing = || capnp::Error::unimplemented("this node is not standalone".to_owned());
        results.get().set_discovery(self.discovery.clone().ok_or_else(missing)?);
        Ok(())
    }

    async fn challenge(
        self: Rc<Self>,
        _: schema::ChallengeParams,
        mut results: schema::ChallengeResults,
    ) -> Result<(), capnp::Error> {
        results.get().set_challenge(&self.challenge);
        Ok(())
    }

    async fn introduce(
        self: Rc<Self>,
        params: schema::IntroduceParams,
        _: schema::IntroduceResults,
    ) -> Result<(), capnp::Error> {
        let (server, params) = (&self.server, params.get()?);
        let (from, proof) = (NodeId(params.get_from()), <[u8; 64]>::try_from(params.get_proof()?));
        let keys = server.peers.borrow().options.keys.clone();
        let is_proven = keys.zip(proof.ok()).is_some_and(|(keys, proof)| {
            keys.is_introduced((from, server.own), &self.challenge, &proof.into())
        });
        if !is_proven {
            let why = format!("the sender lacks the key of node {from}, or has other public keys");
            return Err(server.refuse(from, why));
        }
        self.introduced.set(Some(from));
        Ok(())
    }
}
