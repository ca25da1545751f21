//! Traffic of a node since its process started: messages to peers and requests of clients.

use serde::{Deserialize, Serialize};

use crate::error::ControlError;
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

/// Traffic on the link to one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkTraffic {
    pub peer: NodeId,
    /// True if the link accepts messages.
    pub connected: bool,
    pub sent_messages: u64,
    /// Approximate number of bytes.
    pub sent_bytes: u64,
    /// Number of batches that the peer accepted, and the sum of their delivery times. Each is
    /// measured from the moment the batch's first message was ready, so it includes delays by
    /// faults.
    pub deliveries: u64,
    pub delivery_micros: u64,
    /// Messages dropped because the queue was full or the peer was not listening.
    pub dropped: u64,
    /// Messages affected by a fault.
    pub faulted: u64,
    /// Messages that a fault or slow motion is holding back. They are not yet counted as sent.
    #[serde(default)]
    pub under_way: u64,
}

/// Requests of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServedRequests {
    pub reads: u64,
    pub writes: u64,
    /// Requests that were refused or whose outcome is unknown. Unreadable requests are not counted.
    pub failed: u64,
    /// Number of writes proposed by this node, and the sum of the times from proposing to applying
    /// them.
    pub commits: u64,
    pub commit_micros: u64,
}

impl LinkTraffic {
    pub(super) fn write(&self, mut to: schema::link_traffic::Builder<'_>) {
        to.set_peer(self.peer.0);
        to.set_connected(self.connected);
        to.set_sent_messages(self.sent_messages);
        to.set_sent_bytes(self.sent_bytes);
        to.set_deliveries(self.deliveries);
        to.set_delivery_micros(self.delivery_micros);
        to.set_dropped(self.dropped);
        to.set_faulted(self.faulted);
        to.set_under_way(self.under_way);
    }

    fn read(from: schema::link_traffic::Reader<'_>) -> LinkTraffic {
        LinkTraffic {
            peer: NodeId(from.get_peer()),
            connected: from.get_connected(),
            sent_messages: from.get_sent_messages(),
            sent_bytes: from.get_sent_bytes(),
            deliveries: from.get_deliveries(),
            delivery_micros: from.get_delivery_micros(),
            dropped: from.get_dropped(),
            faulted: from.get_faulted(),
            under_way: from.get_under_way(),
        }
    }
}

impl ServedRequests {
    pub(super) fn write(&self, mut to: schema::served::Builder<'_>) {
        to.set_reads(self.reads);
        to.set_writes(self.writes);
        to.set_failed(self.failed);
        to.set_commits(self.commits);
        to.set_commit_micros(self.commit_micros);
    }

    fn read(from: schema::served::Reader<'_>) -> ServedRequests {
        ServedRequests {
            reads: from.get_reads(),
            writes: from.get_writes(),
            failed: from.get_failed(),
            commits: from.get_commits(),
            commit_micros: from.get_commit_micros(),
        }
    }
}

/// Reads both from a node's status.
pub(super) fn read(
    from: schema::node_status::Reader<'_>,
) -> Result<(Vec<LinkTraffic>, ServedRequests), ControlError> {
    let links = from.get_links().map_err(ControlError::malformed("links"))?;
    let served = from.get_served().map_err(ControlError::malformed("served"))?;
    Ok((links.iter().map(LinkTraffic::read).collect(), ServedRequests::read(served)))
}
