//! All peers of this node, as the event loop sees them.
//!
//! The log determines who the peers are and where they listen. The replica reports this at its
//! start and after every change. But a node whose log is behind may get messages from a member that
//! it does not know, and must be able to answer. A joining node knows no members at all. A node
//! that was down while every other member was replaced knows only the former members. `node.toml`
//! contains addresses for these cases. They are used only if the configuration has none.
//!
//! Each peer has a [`PeerSender`] task. Before it, every message passes the fault policy of the
//! directed link ([`link`](kvraft_engine::link)), so no message can bypass a partition. An empty
//! policy costs one branch.
//!
//! In slow motion, every message that has passed the policy is also delayed by a fixed time. This
//! delay is not a fault: it is not reported as one, and clearing the faults does not remove it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use prometheus::HistogramVec;
use tokio::task::AbortHandle;

use super::peer_connector::is_local;
use super::send_queue::QueuedMessage;
use super::sender::{PeerLink, PeerSender};
use kvraft_api::control::LinkTraffic;
use kvraft_api::keys::split_key;
use kvraft_api::rpc::peer_messages::WireFormat;
use kvraft_api::tls::{CertificateInfo, Credentials};
use kvraft_consensus::Configuration;
use kvraft_consensus::types::{ClusterId, Instant, NodeId, Random};
use kvraft_engine::config::{Address, PeerUrls};
use kvraft_engine::link::{Counters, Link, Policy};
use kvraft_engine::replica::PeerMessage;
use kvraft_simplex::keys::Ed25519;

const LOG_TARGET: &str = "kvraft::node::peers";

/// One peer.
#[derive(Debug)]
struct Peer<C: WireFormat> {
    urls: PeerUrls,
    faults: Link<QueuedMessage<C>>,
    /// Delay in slow motion.
    delay_link: Option<Link<QueuedMessage<C>>>,
    link: Rc<PeerLink<C>>,
    task: AbortHandle,
}

impl<C: WireFormat> Peer<C> {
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
        [self.faults.next_deadline(), delay].into_iter().flatten().min()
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
    own: NodeId,
    /// Source of randomness for the links' faults.
    random: Random,
    peers: BTreeMap<NodeId, Peer<C>>,
    /// Addresses of nodes that are missing from the configuration.
    join_addresses: BTreeMap<NodeId, Address>,
    /// Injected faults on the link to each node, including nodes that are not peers yet.
    policies: BTreeMap<NodeId, Policy>,
    /// Number of messages to nodes that are not members or have no address.
    unroutable: u64,
    delivery: HistogramVec,
    /// Additional delay of each message in slow motion.
    delay: Duration,
    local_only: bool,
    tls: Option<Credentials>,
    keys: Option<Rc<Ed25519>>,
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
            join_addresses,
            policies,
            unroutable: 0,
            delivery,
            delay,
            local_only: false,
            tls: None,
            keys: None,
        }
    }

    /// Delays every message by `delay` in addition to its normal delivery time, for slow motion.
    pub fn with_delay(self, delay: Duration) -> Peers<C> {
        Peers { delay, ..self }
    }

    /// Restricts connections to this machine if no other machine can reach `own_address`.
    pub fn with_own_address(self, own_address: &Address) -> Peers<C> {
        Peers { local_only: is_local(own_address), ..self }
    }

    /// Connects to TCP addresses with TLS if there are credentials.
    pub fn with_tls(self, tls: Option<Credentials>) -> Peers<C> {
        Peers { tls, ..self }
    }

    /// Begins each connection with a signed introduction if there are keys.
    pub fn with_keys(self, keys: Option<Rc<Ed25519>>) -> Peers<C> {
        Peers { keys, ..self }
    }

    pub(crate) fn keys(&self) -> Option<Rc<Ed25519>> {
        self.keys.clone()
    }

    /// Checks that the holder of a verified certificate may speak as node `from`.
    ///
    /// Any node of this cluster may speak as a node that is not known here. A node whose log is
    /// behind must hear a leader that joined later, and the votes of unknown nodes do not count.
    pub fn authenticate(&self, from: NodeId, certificate: &CertificateInfo) -> Result<(), String> {
        let urls = self.peers.get(&from).map(|peer| &peer.urls);
        let is_valid = certificate.peer_names.iter().any(|name| match urls {
            Some(urls) => urls.iter().any(|url| name.matches(self.cluster, &url.place)),
            None => name.cluster == self.cluster,
        });
        if is_valid {
            return Ok(());
        }
        let at = urls.map_or(String::new(), |urls| format!(" at {urls}"));
        Err(format!(
            "the sender claims to be node {from} of cluster {}{at}, but its certificate \
             {certificate} is {}",
            self.cluster.0,
            certificate.describe_peer_names()
        ))
    }

    /// Replaces the peers with the members of `configuration`. Must run in a `LocalSet`.
    pub fn reconcile(&mut self, configuration: &Configuration) {
        let mut others = configuration.members();
        others.remove(&self.own);
        self.peers.retain(|id, _| others.contains(id));
        for id in others {
            let urls =
                configuration.addresses.get(&id).map(|it| split_key(it).1.parse::<PeerUrls>());
            match urls {
                Some(Ok(urls)) => {
                    if self.peers.get(&id).is_none_or(|peer| peer.urls != urls) {
                        let peer = self.start(id, urls);
                        self.peers.insert(id, peer);
                    }
                }
                Some(Err(error)) => {
                    tracing::error!(
                        target: LOG_TARGET, peer = %id,
                        "invalid configuration: {error}"
                    )
                }
                None => {
                    tracing::error!(
                        target: LOG_TARGET, peer = %id,
                        "the configuration has no address"
                    )
                }
            }
        }
    }

    fn start(&mut self, to: NodeId, urls: PeerUrls) -> Peer<C> {
        let delivery = self.delivery.with_label_values(&[to.to_string()]);
        let link = Rc::new(PeerLink::measured_by(delivery));
        let sender = PeerSender {
            link: link.clone(),
            cluster: self.cluster,
            from: self.own,
            to,
            urls: urls.clone(),
            local_only: self.local_only,
            tls: self.tls.clone(),
            keys: self.keys.clone(),
        };
        let task = tokio::task::spawn_local(sender.run()).abort_handle();
        let mut faults = Link::new(Random::from_seed(self.random.bits()));
        if let Some(policy) = self.policies.get(&to)
            && let Err(error) = faults.set_policy(policy.clone(), Instant::default())
        {
            tracing::error!(
                target: LOG_TARGET, peer = %to,
                "cannot apply an invalid fault: {error}"
            );
        }
        let delay = (!self.delay.is_zero()).then(|| self.delay_link(to));
        Peer { urls, faults, delay_link: delay, link, task }
    }

    fn delay_link(&mut self, to: NodeId) -> Link<QueuedMessage<C>> {
        let mut delay = Link::new(Random::from_seed(self.random.bits()));
        let policy = Policy { delay: self.delay, ..Policy::default() };
        if let Err(error) = delay.set_policy(policy, Instant::default()) {
            tracing::error!(target: LOG_TARGET, peer = %to, "cannot enable slow motion: {error}");
        }
        delay
    }

    /// Passes a message to the link to `to`.
    pub fn send(&mut self, now: Instant, to: NodeId, message: PeerMessage<C::Message>) {
        if !self.peers.contains_key(&to)
            && to != self.own
            && let Some(address) = self.join_addresses.get(&to).cloned()
        {
            tracing::info!(
                target: LOG_TARGET, peer = %to,
                "peer is not in the configuration; using node.toml"
            );
            let peer = self.start(to, address.into());
            self.peers.insert(to, peer);
        }
        let Some(peer) = self.peers.get_mut(&to) else {
            self.unroutable += 1;
            return;
        };
        let message = QueuedMessage::from(message);
        let (class, size) = (message.class(), message.size);
        if let Some(message) = peer.faults.admit(message, class, size, now) {
            peer.forward(message, now);
        }
    }

    /// Sends the messages whose delay has ended.
    pub fn release(&mut self, now: Instant) {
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
    pub fn set_policies(&mut self, now: Instant, policies: BTreeMap<NodeId, Policy>) {
        self.policies = policies;
        for (to, peer) in &mut self.peers {
            let policy = self.policies.get(to).cloned().unwrap_or_default();
            if let Err(error) = peer.faults.set_policy(policy, now) {
                // Policies are validated where they arrive.
                tracing::error!(
                    target: LOG_TARGET, peer = %to,
                    "cannot apply an invalid fault: {error}"
                );
            }
        }
    }

    /// Returns the fault policy of each link and the counters of its effects.
    pub fn faults(&self) -> impl Iterator<Item = (NodeId, &Policy, Counters)> {
        self.peers.iter().map(|(id, peer)| (*id, peer.faults.policy(), peer.faults.counters()))
    }

    /// Reports that `peer` has sent a message, so it is running.
    pub fn heard_of(&self, peer: NodeId) {
        if let Some(peer) = self.peers.get(&peer) {
            peer.link.reconnect_now();
        }
    }

    /// Returns the link to each peer.
    pub fn links(&self) -> impl Iterator<Item = (NodeId, &PeerLink<C>)> {
        self.peers.iter().map(|(id, peer)| (*id, &*peer.link))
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
        self.peers.iter().map(traffic).collect()
    }

    /// Number of messages to nodes that are not members or have no address.
    pub fn unroutable(&self) -> u64 {
        self.unroutable
    }
}
