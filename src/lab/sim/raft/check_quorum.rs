//! Check-quorum: a leader that receives no responses from a majority steps down (dissertation
//! §6.2).
//!
//! Why it matters: such a leader does not harm the log, but its clients wait forever. If one
//! direction of one link is broken, the cluster may never elect another leader.
//!
//! The check applies to a leader that another one has replaced. While it runs and is not paused, it
//! must step down within a time limit, because the majority that elected the new leader does not
//! respond to it.

use std::time::Duration;

use crate::properties::PropertyResult;
use crate::properties::progress::CHECK_QUORUM;
use kvraft_types::{Instant, NodeId};

/// Time limit: one or two election timeouts on the slowest clock.
const STEP_DOWN_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Checks a node that still believes that it leads. Another node has led a newer term since
/// `since`.
pub fn leads_since(id: NodeId, since: Instant, now: Instant) -> PropertyResult {
    if now.since(since) <= STEP_DOWN_TIMEOUT {
        return Ok(());
    }
    CHECK_QUORUM.violated(format!(
        "node {id} still acts as leader, but another node has led a newer term for {:?}",
        now.since(since)
    ))
}
