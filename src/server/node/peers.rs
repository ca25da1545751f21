//! All peers of this node, as the event loop sees them.
//!
//! The log determines who the peers are and where they listen. The replica reports this at its
//! start and after every change. But a node whose log is behind may get messages from a member that
//! it does not know, and must be able to answer. A joining node knows no members at all. A node
//! that was down while every other member was replaced knows only the former members. `node.toml`
//! contains addresses for these cases. They are used only if the configuration has none. A
//! standalone node asks the listed hosts for their ids instead.
//!
//! Each peer has a [`PeerSender`] task. Before it, every message passes the fault policy of the
//! directed link ([`link`](kvraft_chaos::link)), so no message can bypass a partition. An empty
//! policy costs one branch.
//!
//! In slow motion, every message that has passed the policy is also delayed by a fixed time. This
//! delay is not a fault: it is not reported as one, and clearing the faults does not remove it.
//!
//! A configuration applies as soon as it is in the log, but the link to a member that it removes
//! lasts a little longer. A leader that removes itself needs the acknowledgements of that very
//! entry, and a follower that has asked for its own removal waits for the answer.

mod overtaking;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use prometheus::HistogramVec;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::hosting::KnownHosts;
use super::peer_connector::is_local;
use super::send_queue::QueuedMessage;
use super::sender::{PeerLink, PeerSender};
use kvraft_chaos::link::{Class, Counters, Link, Policy, delayed_bulk};
use kvraft_config::{Address, HostPort, PeerUrls};
use kvraft_consensus::Configuration;
use kvraft_control::LinkTraffic;
use kvraft_evidence::keys::split_key;
use kvraft_net::tls::{CertificateInfo, Credentials};
use kvraft_peer::{WireFormat, size};
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::ResendFilter;
use kvraft_simplex::keys::Ed25519;
use kvraft_types::{ClusterId, Instant, NodeId, Random};
use overtaking::Overtaking;

const LOG_TARGET: &str = "kvraft::node::peers";

/// Time for which the link to a former member stays open.
const REMOVAL_GRACE: Duration = Duration::from_secs(5);

/// One peer.
#[derive(Debug)]
struct Peer<C: WireFormat> {
    urls: PeerUrls,
    resends: ResendFilter<C>,
    faults: Link<QueuedMessage<C>>,
    overtaking: Overtaking,
    /// Delay in slow motion.
    delay_link: Option<Link<QueuedMessage<C>>>,
    link: Rc<PeerLink<C>>,
    task: AbortHandle,
    /// End of the link, if the peer is no longer a member.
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
            join_addresses,
            policies,
            unroutable: 0,
            delivery,
            delay,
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

    /// Checks that the holder of a verified certificate may speak as node `from`.
    ///
    /// Any node of this cluster may speak as a node that is not known here. A node whose log is
    /// behind must hear a leader that joined later, and the votes of unknown nodes do not count.
    pub fn authenticate(&self, from: NodeId, certificate: &CertificateInfo) -> Result<(), String> {
        if let Some(hosts) = &self.hosts {
            return self.authenticate_host(hosts, from, certificate);
        }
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

    /// Same as [`Peers::authenticate`], with ordinary certificates. Clients have those too, so only
    /// a listed host or that of a member may speak as an unknown node.
    fn authenticate_host(
        &self,
        hosts: &KnownHosts,
        from: NodeId,
        certificate: &CertificateInfo,
    ) -> Result<(), String> {
        let is_for = |peer: &Peer<C>| {
            let mut hosts = peer.urls.iter().filter_map(|url| HostPort::of(&url.place));
            hosts.any(|host| certificate.is_for_host(&host))
        };
        let is_listed = || hosts.listed.borrow().iter().any(|host| certificate.is_for_host(host));
        let claim = match self.peers.get(&from) {
            Some(peer) if is_for(peer) => return Ok(()),
            None if is_listed() || self.current().any(|(_, peer)| is_for(peer)) => return Ok(()),
            Some(peer) => format!("node {from} at {}", peer.urls),
            None => format!("node {from} on a listed host"),
        };
        let names = certificate.describe_hosts();
        Err(format!(
            "the sender claims to be {claim}, but its certificate {certificate} is {names}"
        ))
    }

    /// Returns the address of a node that is missing from the configuration.
    fn fallback_address(&self, node: NodeId) -> Option<PeerUrls> {
        match &self.hosts {
            Some(hosts) => hosts.host_of(node).as_ref().map(PeerUrls::from),
            None => self.join_addresses.get(&node).cloned().map(PeerUrls::from),
        }
    }

    /// Replaces the peers with the members of `configuration`. Must run in a `LocalSet`.
    pub fn reconcile(&mut self, configuration: &Configuration) {
        let mut others = configuration.members();
        others.remove(&self.own);
        for (id, peer) in &mut self.peers {
            let end = peer.ends_at.unwrap_or(self.now + REMOVAL_GRACE);
            peer.ends_at = (!others.contains(id)).then_some(end);
        }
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
        let mut link = PeerLink::measured_by(delivery);
        link.notifier = self.notifier.clone();
        let link = Rc::new(link);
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
        let (resends, overtaking) = Default::default();
        Peer { urls, resends, faults, overtaking, delay_link: delay, link, task, ends_at: None }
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
            && let Some(urls) = self.fallback_address(to)
        {
            tracing::info!(
                target: LOG_TARGET, peer = %to,
                "peer is not in the configuration; using {urls}"
            );
            let peer = self.start(to, urls);
            self.peers.insert(to, peer);
        }
        let Some(peer) = self.peers.get_mut(&to) else {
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

    /// Sends the messages whose delay has ended, and ends the links to former members.
    pub fn release(&mut self, now: Instant) {
        self.now = now;
        self.peers.retain(|_, peer| peer.ends_at.is_none_or(|end| now < end));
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
        self.current().map(|(id, peer)| (*id, peer.faults.policy(), peer.faults.counters()))
    }

    /// Reports that `peer` has sent a message, so it is running.
    pub fn heard_of(&self, peer: NodeId) {
        if let Some(peer) = self.peers.get(&peer) {
            peer.link.reconnect_now();
        }
    }

    /// Returns the peers without the former members, which no report mentions.
    fn current(&self) -> impl Iterator<Item = (&NodeId, &Peer<C>)> {
        self.peers.iter().filter(|(_, peer)| peer.ends_at.is_none())
    }

    /// Returns the link to each peer.
    pub fn links(&self) -> impl Iterator<Item = (NodeId, &PeerLink<C>)> {
        self.current().map(|(id, peer)| (*id, &*peer.link))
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
