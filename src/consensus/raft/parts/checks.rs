//! A leader's timers for messages that may be lost.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use kvraft_types::{Instant, LogIndex, NodeId};

/// Timers of the followers that owe a response.
pub type Checks = BTreeMap<NodeId, Check>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Check {
    pub awaited: Awaited,
    pub wait: Duration,
    pub due: Instant,
}

/// Response that a leader waits for. The timer restarts when this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Awaited {
    Match { next_index: LogIndex },
    Entries { after: LogIndex },
    Round(u64),
}
