//! Traffic of a node since its process started: messages to peers and requests of clients.

use serde::{Deserialize, Serialize};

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

wire!(LinkTraffic in link_traffic {
    plain(peer, connected, sent_messages, sent_bytes, deliveries, delivery_micros),
    plain(dropped, faulted, under_way),
});

wire!(ServedRequests in served { plain(reads, writes, failed, commits, commit_micros), });
