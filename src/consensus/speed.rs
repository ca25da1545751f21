//! Measured speed of a core and of its peers.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::{NodeId, Term};

/// Speed of a member, compared with the other voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Speed {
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
    SlowCommits { own: Duration, best: Duration },
    SlowDisk { own: Duration, best: Duration },
    FullDisk,
}

/// Transfer that the impaired leader of `term` has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Handover {
    pub term: Term,
    pub to: NodeId,
    pub cause: Impairment,
}

/// Facts that decide how long to wait for a peer's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerTiming {
    /// Time after which a small request or its response may be lost.
    pub loss_timeout: Duration,
    /// True if the peer is giving up its leadership, or has just done so. It still responds.
    pub is_handing_over: bool,
}
