//! The answers that a server has collected for its [`recovery`](crate::raft::recovery).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::raft::message::RecoveryAnswer;
use kvraft_types::NodeId;

/// State of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recovery {
    pub nonce: u64,
    pub answers: BTreeMap<NodeId, RecoveryAnswer>,
}
