//! Record of one call of a named client.

use serde::{Deserialize, Serialize};

use crate::relay::API_SERVER;
use kvraft_chaos::FaultId;
use kvraft_chaos::client::Method;

/// Size of the file at which the recording stops.
pub const MAX_RECORDING_BYTES: u64 = 64 << 20;

const MAX_TEXT_BYTES: usize = 256;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CallRecord {
    pub client: String,
    pub node: u64,
    pub method: Method,
    /// Unix times.
    pub began_micros: u64,
    pub ended_micros: u64,
    /// The first few keys that the call may write, or else those that it reads.
    pub keys: Vec<String>,
    /// End of the range that begins at the first key, in etcd's notation.
    pub range_end: String,
    pub values: Vec<String>,
    /// Keyed hash of the request. It tells a repetition without revealing values.
    pub fingerprint: u64,
    /// The same for its keys and values without numbers, which the writes of a loop mostly share.
    #[serde(default)]
    pub shape: u64,
    /// True if the call may change keys.
    pub is_write: bool,
    /// True if it only removes keys or a lease.
    #[serde(default)]
    pub is_deletion: bool,
    /// For a transaction with comparisons, whether they have held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_comparison_held: Option<bool>,
    /// True if a node answers it alone, so that no trouble with the leader makes it fail.
    #[serde(default)]
    pub is_local: bool,
    /// True if the node has confirmed a change.
    pub is_applied: bool,
    /// True if a fault has kept the node's response from the client.
    pub is_lost: bool,
    pub error: Option<String>,
    /// Revision that was read or written. For a watch, the last one that the client has seen.
    pub revision: i64,
    /// True if a watch has asked for the events since a revision, and not only for future ones.
    #[serde(default)]
    pub has_start_revision: bool,
    pub lease: i64,
    /// Seconds for which the call has granted or renewed the lease, or after which the API server
    /// is to end the watch.
    pub ttl: i64,
    pub fault: Option<FaultId>,
    /// Status that the client has got from the API server, in a response or at the end of a watch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// For an event of the API server, what has happened to the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ObjectChange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectChange {
    Added,
    Modified,
    Deleted,
}

impl CallRecord {
    /// Returns true for a call to Kubernetes' API server. Its method is a
    /// [`Verb`](kvraft_chaos::client::Verb), and its key is `RESOURCE/NAMESPACE/NAME`.
    pub fn is_to_api_server(&self) -> bool {
        self.node == API_SERVER.0
    }
}

/// Returns the beginning of a key or value as text.
pub fn recorded_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_TEXT_BYTES)]).into_owned()
}

/// True if a range in etcd's notation contains `key`.
pub fn range_contains(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    key == start || (key > start && (end == [0] || key < end))
}

pub fn unix_micros() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}
