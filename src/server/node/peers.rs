//! All peers of this node, as the event loop sees them.
//!
//! The log determines who the peers are and where they listen. The replica reports this at its
//! start and after every change. But a node whose log is behind may get messages from a member that
//! it does not know, and must be able to answer. It then uses the address that the sender has
//! announced ([`AddressBook`]). The operator's addresses identify a sender with TLS, and serve if
//! no announcement can be trusted: `node.toml` has those of the nodes that existed at the start,
//! and a standalone node asks the listed hosts for their ids.
//!
//! Each peer has a [`PeerSender`](super::sender::PeerSender) task. Before it, every message passes
//! the fault policy of the directed link ([`link`](kvraft_chaos::link)), so no message can bypass a
//! partition. An empty policy costs one branch.
//!
//! In slow motion, every message that has passed the policy is also delayed by a fixed time. This
//! delay is not a fault: it is not reported as one, and clearing the faults does not remove it.

mod identity;
mod overtaking;
mod release_check;
mod routes;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use prometheus::HistogramVec;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::hosting::KnownHosts;
use super::send_queue::QueuedMessage;
use super::sender::PeerLink;
use kvraft_chaos::link::{Class, Counters, Link, Policy, delayed_bulk, set_faults, urgent_delay};
use kvraft_config::{Address, PeerUrls};
use kvraft_control::LinkTraffic;
use kvraft_discovery::peer_connector::is_local;
use kvraft_limits::Limits;
use kvraft_net::tls::Credentials;
use kvraft_peer::{WireFormat, size};
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::{AddressBook, ResendFilter};
use kvraft_simplex::keys::Ed25519;
use kvraft_types::{ClusterId, Instant, NodeId, Random};
use overtaking::Overtaking;
use release_check::ReleaseCheck;
use routes::RemovalCheck;

pub(crate) use release_check::allows_old_releases;

/// One peer.
#[derive(Debug)]
struct Peer<C: WireFormat> {
    urls: PeerUrls,
    resends: ResendFilter<C>,
    faults: Link<QueuedMessage<C>>,
    overtaking: Overtaking,
    release: ReleaseCheck,
    /// Delay in slow motion.
    delay_link: Option<Link<QueuedMessage<C>>>,
    link: Rc<PeerLink<C>>,
    task: AbortHandle,
    /// End of the link, if the peer is not a member.
    ends_at: Option<Instant>,
}

impl<C: WireFormat> Peer<C> {
    fn without_resends(&mut self, queued: QueuedMessage<C>) -> Option<QueuedMessage<C>> {
        if queued.class() == Class::Control {
            return Some(queued);
        }
        let delayed: usize = self.delay_link.iter().chain([&self.faults]).map(delayed_bulk).sum();
        let message = self.resends.admit(queued.message, delayed + self.link.undelivered_bulk())?;
        Some(QueuedMessage { size: size::<C>(&message), since: queued.since, message })
    }

    /// Forwards a message that has passed the fault policy.
    fn forward(&mut self, message: QueuedMessage<C>, now: Instant) {
        let (class, size) = (message.class(), message.size);
        let arrived = match &mut self.delay_link {
            Some(delay) => delay.admit(message, class, size, now),
            None => Some(message),
        };
        if let Some(message) = arrived {
            self.link.push(message);
        }
    }

    /// Number of messages that are being held back.
    fn delayed_messages(&self) -> u64 {
        let held = |link: &Link<QueuedMessage<C>>| link.waiting().messages as u64;
        held(&self.faults) + self.delay_link.as_ref().map_or(0, held)
    }

    fn next_deadline(&self) -> Option<Instant> {
        let delay = self.delay_link.as_ref().and_then(Link::next_deadline);
        [self.faults.next_deadline(), delay, self.ends_at].into_iter().flatten().min()
    }
}

impl<C: WireFormat> Drop for Peer<C> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// All peers of this node, and the links to them.
#[derive(Debug)]
pub struct Peers<C: WireFormat> {
    cluster: ClusterId,
    pub(crate) own: NodeId,
    /// Source of randomness for the links' faults.
    random: Random,
    peers: BTreeMap<NodeId, Peer<C>>,
    addresses: AddressBook<PeerUrls>,
    is_removed: RemovalCheck,
    /// Address that this node announces. A node without a log has none, and only answers.
    own_urls: Option<PeerUrls>,
    listen_address: Option<PeerUrls>,
    /// Addresses of nodes that are missing from the configuration.
    join_addresses: BTreeMap<NodeId, Address>,
    /// Injected faults on the link to each node, including nodes that are not peers yet.
    policies: BTreeMap<NodeId, Vec<Policy>>,
    /// Number of messages to nodes that are not members or have no address.
    unroutable: u64,
    delivery: HistogramVec,
    /// Additional delay of each message in slow motion.
    delay: Duration,
    limits: Limits,
    local_only: bool,
    tls: Option<Credentials>,
    keys: Option<Rc<Ed25519>>,
    /// Set for a standalone node.
    hosts: Option<Rc<KnownHosts>>,
    /// Time of the last call of [`Peers::release`].
    now: Instant,
    /// Wakes the event loop.
    notifier: Arc<Notify>,
}

impl<C: WireFormat> Peers<C> {
    /// Creates an empty set of peers. `random` drives the links' faults. `join_addresses` contains
    /// the addresses of nodes that are missing from the configuration. `delivery` records the
    /// delivery times by peer.
    pub fn new(
        cluster: ClusterId,
        own: NodeId,
        random: Random,
        join_addresses: BTreeMap<NodeId, Address>,
        delivery: HistogramVec,
    ) -> Peers<C> {
        let (peers, policies, delay) = (BTreeMap::new(), BTreeMap::new(), Duration::ZERO);
        Peers {
            cluster,
            own,
            random,
            peers,
            addresses: AddressBook::default(),
            is_removed: RemovalCheck(Box::new(|_| false)),
            own_urls: None,
            listen_address: None,
            join_addresses,
            policies,
            unroutable: 0,
            delivery,
            delay,
            limits: Limits::DEFAULT,
            local_only: false,
            tls: None,
            keys: None,
            hosts: None,
            now: Instant::default(),
            notifier: Arc::default(),
        }
    }

    /// Delays every message by `delay` in addition to its normal delivery time, for slow motion.
    pub fn with_delay(self, delay: Duration) -> Peers<C> {
        Peers { delay, ..self }
    }

    pub(crate) fn with_limits(self, limits: Limits) -> Peers<C> {
        Peers { limits, ..self }
    }

    /// Restricts connections to this machine if no other machine can reach `own_address`.
    pub fn with_own_address(self, own_address: &Address) -> Peers<C> {
        let is_wildcard = matches!(own_address, Address::Tcp(at) if at.ip().is_unspecified());
        let listen_address = (!is_wildcard).then(|| own_address.clone().into());
        Peers { local_only: is_local(own_address), listen_address, ..self }
    }

    /// Connects to TCP addresses with TLS if there are credentials.
    pub fn with_tls(self, tls: Option<Credentials>) -> Peers<C> {
        Peers { tls, ..self }
    }

    /// Begins each connection with a signed introduction if there are keys.
    pub fn with_keys(self, keys: Option<Rc<Ed25519>>) -> Peers<C> {
        Peers { keys, ..self }
    }

    /// Recognises peers by their hosts, as a standalone node does, if there are `hosts`.
    pub(crate) fn with_hosts(self, hosts: Option<Rc<KnownHosts>>) -> Peers<C> {
        Peers { hosts, ..self }
    }

    /// Signals `notifier` when a peer seems to have exited.
    pub(crate) fn with_notifier(self, notifier: Arc<Notify>) -> Peers<C> {
        Peers { notifier, ..self }
    }

    /// Returns the peers that seem to have exited since the last call.
    pub(crate) fn take_exited(&self) -> impl Iterator<Item = NodeId> {
        self.links().filter(|(_, link)| link.has_exited.take()).map(|(id, _)| id)
    }

    pub(crate) fn keys(&self) -> Option<Rc<Ed25519>> {
        self.keys.clone()
    }

    /// Passes a message to the link to `to`.
    pub fn send(&mut self, now: Instant, to: NodeId, message: PeerMessage<C::Message>) {
        let Some(peer) = self.route(now, to) else {
            self.unroutable += 1;
            return;
        };
        let Some(message) = peer.without_resends(message.into()) else { return };
        let (class, size) =
            (peer.overtaking.class(&message, peer.faults.policy(), now), message.size);
        if let Some(message) = peer.faults.admit(message, class, size, now) {
            peer.forward(message, now);
        }
    }

    /// Sends the messages whose delay has ended, and ends the unused links to other nodes.
    pub fn release(&mut self, now: Instant) {
        self.now = now;
        self.expire(now);
        for peer in self.peers.values_mut() {
            if peer.next_deadline().is_none_or(|deadline| deadline > now) {
                continue;
            }
            let through: Vec<QueuedMessage<C>> = peer.faults.due(now).collect();
            through.into_iter().for_each(|message| peer.forward(message, now));
            if let Some(delay) = &mut peer.delay_link {
                delay.due(now).for_each(|message| peer.link.push(message));
            }
        }
    }

    /// Time at which [`Peers::release`] must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.peers.values().filter_map(Peer::next_deadline).min()
    }

    /// Replaces all injected faults on the links.
    pub(crate) fn set_faults(&mut self, now: Instant, policies: BTreeMap<NodeId, Vec<Policy>>) {
        self.policies = policies;
        for (to, peer) in &mut self.peers {
            let policies = self.policies.get(to).map_or(&[][..], Vec::as_slice);
            if let Err(error) = set_faults(&mut peer.faults, policies, now) {
                // Policies are validated where they arrive.
                tracing::error!(peer = %to, "cannot apply an invalid fault: {error}");
            }
        }
    }

    /// Returns the fault policy of each link and the counters of its effects.
    pub fn faults(&self) -> impl Iterator<Item = (NodeId, &Policy, Counters)> {
        self.current().map(|(id, peer)| (*id, peer.faults.policy(), peer.faults.counters()))
    }

    /// Reports that `peer` has sent a message, so it is running.
    pub fn heard_of(&self, peer: NodeId) {
        if let Some(peer) = self.peers.get(&peer) {
            peer.link.reconnect_now();
        }
    }

    /// Returns the peers that are members. No report mentions the others.
    fn current(&self) -> impl Iterator<Item = (&NodeId, &Peer<C>)> {
        self.peers.iter().filter(|(_, peer)| peer.ends_at.is_none())
    }

    /// Returns the link to each peer.
    pub fn links(&self) -> impl Iterator<Item = (NodeId, &PeerLink<C>)> {
        self.current().map(|(id, peer)| (*id, &*peer.link))
    }

    /// Returns the time that an urgent message to each member takes now, apart from slow motion.
    pub(crate) fn latencies(&self, now: Instant) -> impl Iterator<Item = (NodeId, Duration)> {
        self.current().map(move |(id, peer)| {
            let measured = peer.link.urgent_latency().saturating_sub(self.delay);
            (*id, measured.max(urgent_delay(&peer.faults, now)))
        })
    }

    /// Returns copies of the messages that have not left this node, by receiver.
    pub(crate) fn unsent(&self) -> Vec<(NodeId, Vec<PeerMessage<C::Message>>)> {
        let of = |(id, peer): (&NodeId, &Peer<C>)| {
            let delayed = peer.delay_link.iter().chain([&peer.faults]).flat_map(Link::messages);
            let delayed = delayed.map(|queued| queued.message.clone());
            (*id, peer.link.messages().into_iter().chain(delayed).collect())
        };
        self.peers.iter().map(of).collect()
    }

    /// Returns the traffic to each peer.
    pub fn traffic(&self) -> Vec<LinkTraffic> {
        let traffic = |(id, peer): (&NodeId, &Peer<C>)| {
            let (link, delivery) = (&peer.link, self.delivery.with_label_values(&[id.to_string()]));
            LinkTraffic {
                peer: *id,
                connected: link.connected.get(),
                sent_messages: link.sent_messages.get(),
                sent_bytes: link.sent_bytes.get(),
                deliveries: delivery.get_sample_count(),
                delivery_micros: (delivery.get_sample_sum() * 1e6) as u64,
                dropped: link.dropped(),
                faulted: peer.faults.counters().by_effect().iter().map(|(_, count)| count).sum(),
                under_way: peer.delayed_messages(),
            }
        };
        self.current().map(traffic).collect()
    }

    /// Number of messages to nodes that are not members or have no address.
    pub fn unroutable(&self) -> u64 {
        self.unroutable
    }
}
