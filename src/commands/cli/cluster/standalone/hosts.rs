//! The hosts of a standalone cluster, and the member on each.
//!
//! Logs matter most while the nodes are down. So the given endpoints count as hosts even if no node
//! answers; only the members' IDs are unknown then.

use crate::Global;
use crate::failure::Failure;
use crate::output::format_ids;
use kvraft_config::HostPort;
use kvraft_types::NodeId;

/// Machine or pod that runs a node.
#[derive(Clone, Debug)]
pub struct Host {
    pub address: HostPort,
    /// `None` if no node has named it as a member.
    pub node: Option<NodeId>,
}

impl Host {
    /// Returns the name without its domain, which is also the name of a pod.
    pub fn name(&self) -> &str {
        self.address.short_name()
    }

    fn is_named(&self, name: &str) -> bool {
        [self.address.host(), self.name()].iter().any(|own| own.eq_ignore_ascii_case(name))
    }
}

/// The members' hosts in the order of their IDs, followed by the other endpoints.
pub struct Hosts(Vec<Host>);

impl Hosts {
    pub fn of(global: &Global) -> Hosts {
        let mut hosts = Vec::new();
        if let Some(known) = global.cluster().hosts() {
            for (node, peer) in known.member_hosts() {
                // The operator may know the host by another name than its peers do.
                let address = known.endpoint(node).and_then(|it| it.host()).unwrap_or(peer);
                hosts.push(Host { address, node: Some(node) });
            }
        }
        for address in global.remote.endpoints.iter().filter_map(|it| it.host()) {
            if !hosts.iter().any(|known| known.address.host() == address.host()) {
                hosts.push(Host { address, node: None });
            }
        }
        Hosts(hosts)
    }

    pub fn all(&self) -> &[Host] {
        &self.0
    }

    pub fn knows_members(&self) -> bool {
        self.0.iter().any(|host| host.node.is_some())
    }

    pub fn named(&self, name: &str) -> Option<&Host> {
        self.0.iter().find(|host| host.is_named(name))
    }

    /// Returns the host of `node`. `otherwise` says what works if the members are unknown.
    pub fn of_node(&self, node: NodeId, otherwise: &str) -> Result<&Host, Failure> {
        if let Some(host) = self.0.iter().find(|host| host.node == Some(node)) {
            return Ok(host);
        }
        let members: Vec<_> = self.0.iter().filter_map(|host| host.node).collect();
        if members.is_empty() {
            let why = format!("no node names the members, so the host of node {node} is unknown");
            return Err(Failure::failed(why).next(otherwise));
        }
        let members = format_ids(&members);
        Err(Failure::usage(format!("there is no node {node}; the nodes are {members}")))
    }

    /// Returns the host of `node`, or all hosts.
    pub fn select(&self, node: Option<NodeId>) -> Result<&[Host], Failure> {
        match node {
            Some(node) => self.of_node(node, "omit --node").map(std::slice::from_ref),
            None if self.0.is_empty() => Err(Failure::usage("the endpoints name no host")),
            None => Ok(&self.0),
        }
    }
}

/// True if `name` is the host of one of the endpoints.
pub fn names_a_host(global: &Global, name: &str) -> bool {
    Hosts::of(global).named(name).is_some()
}
