//! Makes a node that a fault has left behind install a snapshot.
//!
//! A leader keeps far more log than a run writes, so it would never send one. While a follower
//! lags, all nodes therefore take a snapshot and discard the entries that it covers. The keys,
//! their past revisions and the settings stay as they are.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::Shared;
use kvraft_control::{ClusterStatus, NodeClient, NodeStatus, discard_log};
use kvraft_scenario::action::AdminStep;
use kvraft_types::LogIndex;

/// A follower lags if it lacks an entry that was committed this long ago.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause after each snapshot, in which followers catch up from the log.
const PAUSE: Duration = Duration::from_secs(4);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);
/// Size above which a run would spend most of its time on snapshots.
const MAX_SNAPSHOT_BYTES: u64 = 256 << 20;

pub(super) async fn run(nemesis: Rc<Shared>) {
    let mut committed = LogIndex(0);
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(status) = nemesis.status().await else { continue };
        let Some(leader) = leader(&status) else { continue };
        let earlier = std::mem::replace(&mut committed, leader.commit_index);
        if !leader.peers.iter().any(|peer| peer.match_index < earlier) {
            continue;
        }
        discard_logs(&nemesis, &status).await;
        sleep(PAUSE).await;
    }
}

/// Asks all nodes, because any of them may lead when a follower returns. A failure does no harm.
pub(super) async fn discard_logs(nemesis: &Shared, status: &ClusterStatus) {
    if leader(status).is_none_or(|leader| leader.snapshot_bytes > MAX_SNAPSHOT_BYTES) {
        return;
    }
    nemesis.note(AdminStep::Snapshot);
    let requests = status.nodes.iter().map(|node| {
        timeout(SNAPSHOT_TIMEOUT, async {
            let client = NodeClient::connect(node.node, &node.control).await?;
            discard_log(&client, SNAPSHOT_TIMEOUT).await
        })
    });
    join_all(requests).await;
}

fn leader(status: &ClusterStatus) -> Option<&NodeStatus> {
    status.node(status.leader?)?.report.as_ref()
}
