//! The results of its measurements that a server sends to its peers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Results of a server's latest period, which it sends to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// The sender's commit time; `None` if it could not commit.
    pub commit: Option<Duration>,
    /// Time that its disk needs for a write; `None` if the disk is full.
    pub disk: Option<Duration>,
    /// Speed at which the sender has handed over, unless that has proved right.
    pub baseline: Option<Baseline>,
    /// The sender has recently been much slower than another voter.
    pub is_suspect: bool,
    /// Some of the sender's recent pings were not answered.
    pub has_lost_pings: bool,
    /// The sender is giving up its leadership, or has just done so.
    pub is_handing_over: bool,
    /// An operator has asked the sender to transfer its leadership to the receiver.
    pub is_receiver_chosen: bool,
}

/// Speed of a slow leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Baseline {
    /// Its commit time.
    pub commit: Duration,
    /// Bytes that it commits in a second in which it has work; `None` until a commit has ended.
    pub throughput: Option<u64>,
}
