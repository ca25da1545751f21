//! Removal of the traffic's keys.
//!
//! One delete is not enough:
//!
//! 1. Node 1 is paused with a write in its socket.
//! 2. The page is closed, and node 2 deletes the keys.
//! 3. Node 1 resumes, and its write creates a key again.
//!
//! So the keys are also deleted through each node whose last write has no answer, once it serves.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;

use super::{PREFIX, PageTraffic};
use crate::console::node_client;
use kvraft_kv::{DeleteRangeRequest, Operation, RequestOp, Transaction, prefix_end};
use kvraft_types::NodeId;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which the removal gives up on a node or a quorum that stays away.
const TIMEOUT: Duration = Duration::from_hours(1);

pub(super) async fn remove_keys(page: Rc<PageTraffic>) {
    let traffic = page.supervisor.traffic();
    let retry = async {
        let mut nodes = page.members();
        while !nodes.is_empty() {
            join_all(nodes.iter().map(|node| delete_through(&page, *node))).await;
            nodes = remaining(&page);
            if !nodes.is_empty() {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    };
    if tokio::time::timeout(TIMEOUT, retry).await.is_err() {
        tracing::warn!("the console may have left keys under `{PREFIX}`");
        traffic.activity.send_modify(|it| it.has_leftovers = false);
    }
}

/// Returns the nodes through which the keys must still be deleted.
fn remaining(page: &PageTraffic) -> BTreeSet<NodeId> {
    let traffic = page.supervisor.traffic();
    let members = page.members();
    traffic.unanswered.borrow_mut().retain(|node| members.contains(node));
    let activity = traffic.activity.borrow();
    if activity.has_leftovers {
        members
    } else if activity.pages > 0 {
        // That page's writes are unanswered all the time, and its own removal will follow.
        BTreeSet::new()
    } else {
        traffic.unanswered.borrow().clone()
    }
}

async fn delete_through(page: &PageTraffic, node: NodeId) {
    let Ok(client) = node_client::connect(&*page.supervisor, node, page.login.clone()).await else {
        return;
    };
    let end = prefix_end(PREFIX.as_bytes());
    let delete = DeleteRangeRequest { start: PREFIX.into(), end, prev_kv: false };
    let success = vec![RequestOp::DeleteRange(delete)];
    let transaction = Transaction { success, ..Transaction::default() };
    if client.write(Operation::Transaction(transaction)).await.is_ok() {
        let traffic = page.supervisor.traffic();
        traffic.unanswered.borrow_mut().remove(&node);
        traffic.activity.send_modify(|it| it.has_leftovers = false);
    }
}
