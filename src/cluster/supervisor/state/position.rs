//! Place in a node's log, by which the supervisor measures its progress.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    /// Identifies the member of etcd. A node that is added again is another one, with a new log.
    pub member: u32,
    pub segment: u64,
    pub offset: u64,
}
