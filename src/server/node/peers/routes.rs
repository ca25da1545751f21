//! Creation and end of links, as the [`AddressBook`](kvraft_replica::transport::AddressBook) says.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Peer, Peers};
use crate::peer::WireFormat;
use crate::send_queue::SendQueueLimits;
use crate::sender::{PeerLink, PeerSender};
use kvraft_chaos::link::{Link, Policy, set_faults};
use kvraft_config::{Address, PeerUrls};
use kvraft_control::evidence::keys::split_key;
use kvraft_core_api::Configuration;
use kvraft_host::discovery::peer_connector::{Reach, is_local};
use kvraft_net::tls::CertificateInfo;
use kvraft_replica::transport::REMOVAL_GRACE;
use kvraft_types::limits::Limits;
use kvraft_types::{Instant, NodeId, Random};
use tokio::task::AbortHandle;

impl<C: WireFormat> Peers<C> {
    /// Replaces the peers with the members of `configuration`. Must run in a `LocalSet`.
    pub fn reconcile(&mut self, configuration: &Configuration) {
        let mut members = addresses_in(configuration);
        let address = &self.options.own_address;
        let is_wildcard = matches!(address, Address::Tcp(at) if at.ip().is_unspecified());
        // A leader that is removing itself still needs answers.
        let listening = (!is_wildcard && !members.is_empty()).then(|| address.clone().into());
        let own = members.remove(&self.own).or(self.own_urls.take()).or(listening);
        self.own_urls = own;
        for (id, peer) in &mut self.peers {
            let end = peer.ends_at.unwrap_or(self.now + REMOVAL_GRACE);
            peer.ends_at = (!members.contains_key(id)).then_some(end);
            peer.link.reply_to.replace(self.own_urls.clone());
        }
        for (id, urls) in &members {
            if self.addresses.configured(*id) != Some(urls) || !self.peers.contains_key(id) {
                self.connect(*id, urls.clone());
            }
        }
        self.addresses.set_members(self.now, members);
    }

    /// Records the address that the authenticated node `from` has given as its own.
    pub(crate) fn announce(
        &mut self,
        from: NodeId,
        urls: PeerUrls,
        certificate: Option<&CertificateInfo>,
    ) {
        // Members that may lie could name any address, and they never change.
        if self.options.keys.is_some() {
            return;
        }
        let trusted = match certificate {
            Some(certificate) => self.certified(certificate, &urls),
            None => Some(urls),
        };
        let Some(urls) = trusted else { return };
        // The member may have moved while this node was away. The log's address stays the first.
        if let Some(configured) = self.addresses.configured(from)
            && self.current().any(|(id, _)| *id == from)
            && let Some(all) = configured.followed_by(&urls)
        {
            self.connect(from, all);
        }
        self.addresses.announce(from, urls);
    }

    /// Returns the address that the operator has named for a node.
    pub(super) fn given_address(&self, node: NodeId) -> Option<PeerUrls> {
        match &self.options.hosts {
            Some(hosts) => hosts.host_of(node).as_ref().map(PeerUrls::from),
            None => self.options.join_addresses.get(&node).cloned().map(PeerUrls::from),
        }
    }

    /// Returns the peer that takes messages for `to`. The link to a node that is not a member
    /// begins here, and lasts while it is used.
    pub(super) fn route(&mut self, now: Instant, to: NodeId) -> Option<&mut Peer<C>> {
        let is_member = self.peers.get(&to).is_some_and(|peer| peer.ends_at.is_none());
        if !is_member && to != self.own {
            let is_removed = (self.is_removed)(to);
            let urls = self.addresses.route(to, self.given_address(to), is_removed)?;
            if !self.peers.contains_key(&to) {
                tracing::info!(peer = %to, "peer is not in the configuration; using {urls}");
            }
            self.connect(to, urls).ends_at = Some(now + REMOVAL_GRACE);
        }
        self.peers.get_mut(&to)
    }

    /// Ends the unused links to nodes that are not members.
    pub(super) fn expire(&mut self, now: Instant) {
        self.addresses.expire(now);
        self.peers.retain(|id, peer| {
            let is_open = peer.ends_at.is_none_or(|end| now < end);
            if !is_open {
                // The only error is that the series does not exist.
                let _ = self.options.delivery.remove_label_values(&[id.to_string()]);
            }
            is_open
        });
    }

    /// Makes the link to `to` lead to `urls`. A link that exists keeps its faults and its messages.
    fn connect(&mut self, to: NodeId, urls: PeerUrls) -> &mut Peer<C> {
        let peer = match self.peers.remove(&to) {
            Some(peer) if peer.urls == urls => peer,
            Some(mut peer) => {
                peer.task.abort();
                peer.link.forget_connection();
                peer.task = self.spawn_sender(to, &urls, &peer.link);
                peer.urls = urls;
                peer
            }
            None => self.start(to, urls),
        };
        self.peers.entry(to).or_insert(peer)
    }

    fn start(&mut self, to: NodeId, urls: PeerUrls) -> Peer<C> {
        let delivery = self.options.delivery.with_label_values(&[to.to_string()]);
        let Limits { requests, peer_queue_bytes, .. } = self.options.limits;
        // One turn can answer every request.
        let limits = SendQueueLimits { messages: 2 * requests, bytes: peer_queue_bytes };
        let link = Rc::new(PeerLink::new(limits, delivery, self.options.notifier.clone()));
        link.reply_to.replace(self.own_urls.clone());
        let task = self.spawn_sender(to, &urls, &link);
        let mut faults = Link::new(Random::from_seed(self.random.bits()));
        if let Some(policies) = self.policies.get(&to)
            && let Err(error) = set_faults(&mut faults, policies, Instant::default())
        {
            tracing::error!(peer = %to, "cannot apply an invalid fault: {error}");
        }
        let mut delay_link = None;
        if !self.options.delay.is_zero() {
            let link = delay_link.insert(Link::new(Random::from_seed(self.random.bits())));
            let policy = Policy { delay: self.options.delay, ..Policy::default() };
            if let Err(error) = link.set_policy(policy, Instant::default()) {
                tracing::error!(peer = %to, "cannot enable slow motion: {error}");
            }
        }
        let (resends, overtaking, release) = Default::default();
        Peer { urls, resends, faults, overtaking, release, delay_link, link, task, ends_at: None }
    }

    fn reach(&self) -> Reach {
        if !is_local(&self.options.own_address) {
            return Reach::Anywhere;
        }
        let is_standalone = self.options.hosts.is_some();
        if is_standalone || self.options.tls.is_some() { Reach::ThisMachine } else { Reach::Owner }
    }

    fn spawn_sender(&self, to: NodeId, urls: &PeerUrls, link: &Rc<PeerLink<C>>) -> AbortHandle {
        let sender = PeerSender {
            link: link.clone(),
            cluster: self.cluster,
            from: self.own,
            to,
            urls: urls.clone(),
            reach: self.reach(),
            tls: self.options.tls.clone(),
            keys: self.options.keys.clone(),
        };
        tokio::task::spawn_local(sender.run()).abort_handle()
    }
}

/// Returns the address of each member that has a valid one.
fn addresses_in(configuration: &Configuration) -> BTreeMap<NodeId, PeerUrls> {
    let mut addresses = BTreeMap::new();
    for id in configuration.members() {
        match configuration.addresses.get(&id).map(|it| split_key(it).1.parse()) {
            Some(Ok(urls)) => _ = addresses.insert(id, urls),
            Some(Err(error)) => {
                tracing::error!(peer = %id, "invalid configuration: {error}")
            }
            None => {
                tracing::error!(peer = %id, "the configuration has no address")
            }
        }
    }
    addresses
}
