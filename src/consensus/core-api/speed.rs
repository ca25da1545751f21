//! Measured speed of a core and of its peers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::{NodeId, Term};

/// Speed of a member, compared with the other voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Speed {
    /// Reason why the member would be a poor leader, if there is one.
    pub impairment: Option<Impairment>,
    /// True if the other voters report that they could commit an entry without this one.
    pub can_others_commit: bool,
    /// Latest transfer that this member has begun without a request.
    pub handover: Option<Handover>,
    /// True if a recent handover in the group has not proved right, which holds further ones back.
    pub remembers_trial: bool,
}

/// Large and lasting difference between a voter and the best other one, which could commit an entry
/// in the time `best`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Impairment {
    /// The voter needs much longer for a commit.
    SlowCommits {
        /// This voter's commit time.
        own: Duration,
        /// The other voter's commit time.
        best: Duration,
    },
    /// The voter's disk alone needs much longer.
    SlowDisk {
        /// Time that this voter's disk needs for a write.
        own: Duration,
        /// The other voter's commit time.
        best: Duration,
    },
    /// The voter's disk has no room for entries.
    FullDisk,
}

/// Transfer that the impaired leader of `term` has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Handover {
    /// Term that it has led.
    pub term: Term,
    /// The successor.
    pub to: NodeId,
    /// The reason.
    pub cause: Impairment,
}

/// Facts that decide how long to wait for a peer's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerTiming {
    /// Time after which a small request or its response may be lost.
    pub loss_timeout: Duration,
    /// True if the peer is giving up its leadership, or has just done so. It still responds.
    pub is_handing_over: bool,
}
