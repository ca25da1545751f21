//! The hosts of a cluster whose nodes are standalone.

use std::collections::BTreeMap;

use kvraft_config::{Endpoint, HostPort};
use kvraft_supervisor::remote::{Attachment, close_console, stray_endpoints};
use kvraft_types::NodeId;

#[derive(Clone, Copy)]
pub struct Hosts<'a>(&'a Attachment);

impl<'a> Hosts<'a> {
    pub(crate) fn new(attachment: &'a Attachment) -> Hosts<'a> {
        Hosts(attachment)
    }

    /// Returns the host of each member, as its peers know it.
    pub fn of_members(self) -> BTreeMap<NodeId, HostPort> {
        self.0.hosts()
    }

    /// Returns the endpoint at which this process reaches `node`.
    pub fn endpoint(self, node: NodeId) -> Option<Endpoint> {
        self.0.endpoint(node)
    }

    pub fn have_tls(self) -> bool {
        self.0.has_tls()
    }

    pub fn accept_faults(self) -> bool {
        self.0.can_inject()
    }

    /// Ends the traffic of the console's pages, and removes its keys.
    pub async fn close_console(self) {
        close_console(self.0).await;
    }

    /// Describes the endpoints that do not belong to a member.
    pub fn stray_endpoints(self) -> Vec<String> {
        stray_endpoints(self.0)
    }
}
