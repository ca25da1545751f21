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
use crate::peer::{WireFormat, size};
use kvraft_chaos::link::{Class, Counters, Link, Policy, delayed_bulk, set_faults, urgent_delay};
use kvraft_config::{Address, PeerUrls};
use kvraft_control::LinkTraffic;
use kvraft_net::tls::Credentials;
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::{AddressBook, ResendFilter};
use kvraft_simplex::keys::Ed25519;
use kvraft_types::limits::Limits;
use kvraft_types::{ClusterId, Instant, NodeId, Random};
use overtaking::Overtaking;
use release_check::ReleaseCheck;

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

/// Settings of all links of a node.
pub(crate) struct LinkOptions {
    /// Address at which this node listens. If no other machine can reach it, the links stay on this
    /// machine.
    pub own_address: Address,
    /// Addresses of nodes that are missing from the configuration.
    pub join_addresses: BTreeMap<NodeId, Address>,
    /// Delivery times by peer.
    pub delivery: HistogramVec,
    /// Additional delay of each message in slow motion.
    pub delay: Duration,
    pub limits: Limits,
    /// Credentials for connections to TCP addresses, if they use TLS.
    pub tls: Option<Credentials>,
    /// Keys for the signed introduction with which each connection begins, if peers may lie.
    pub keys: Option<Rc<Ed25519>>,
    /// Set for a standalone node, which recognises its peers by their hosts.
    pub hosts: Option<Rc<KnownHosts>>,
    /// Wakes the event loop when a peer seems to have exited.
    pub notifier: Arc<Notify>,
}

/// All peers of this node, and the links to them.
pub struct Peers<C: WireFormat> {
    cluster: ClusterId,
    pub(crate) own: NodeId,
    pub(crate) options: LinkOptions,
    /// Source of randomness for the links' faults.
    random: Random,
    peers: BTreeMap<NodeId, Peer<C>>,
    addresses: AddressBook<PeerUrls>,
    /// Tells whether this node has applied the removal of another, and so stops answering it.
    pub(crate) is_removed: Box<dyn Fn(NodeId) -> bool>,
    /// Address that this node announces. A node without a log has none, and only answers.
    own_urls: Option<PeerUrls>,
    /// Injected faults on the link to each node, including nodes that are not peers yet.
    policies: BTreeMap<NodeId, Vec<Policy>>,
    /// Number of messages to nodes that are not members or have no address.
    unroutable: u64,
    /// Time of the last call of [`Peers::release`].
    now: Instant,
}

impl<C: WireFormat> Peers<C> {
    /// Creates an empty set of peers.
    pub(crate) fn new(
        cluster: ClusterId,
        own: NodeId,
        random: Random,
        options: LinkOptions,
    ) -> Self {
        Peers {
            cluster,
            own,
            options,
            random,
            peers: BTreeMap::new(),
            addresses: AddressBook::default(),
            is_removed: Box::new(|_| false),
            own_urls: None,
            policies: BTreeMap::new(),
            unroutable: 0,
            now: Instant::default(),
        }
    }

    /// Returns the peers that seem to have exited since the last call.
    pub(crate) fn take_exited(&self) -> impl Iterator<Item = NodeId> {
        self.links().filter(|(_, link)| link.has_exited.take()).map(|(id, _)| id)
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
            let measured = peer.link.urgent_latency().saturating_sub(self.options.delay);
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
            let link = &peer.link;
            let delivery = self.options.delivery.with_label_values(&[id.to_string()]);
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
