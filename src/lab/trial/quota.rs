//! Keeps a trial from filling the store, which would then refuse the writes of its real clients.
//!
//! The growth of a store depends on its engine, its history and its other clients. So a trial does
//! not predict it: it watches the size, and stops once half of the room at its start is used.

use std::time::Duration;

use futures::future::{join_all, select_all};
use tokio::time::{sleep, timeout};

use super::check::{TrialCheck, Unmet};
use super::connector::Connector;
use super::node_endpoints::NodeEndpoints;
use kvraft_etcd_client::scrape::Metrics;
use kvraft_etcd_client::{Client, condition};
use kvraft_text::units::short_size;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Room for each operation per second. Half of it lasts for several polls.
const ROOM_PER_RATE: u64 = 1 << 10;
const LEAST_ROOM: u64 = 128 << 10;
/// Room that suffices at any rate, because the clients share one thread.
const AMPLE_ROOM: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
#[error(
    "the store is too full for this run: {} of its quota of {} are free, and the clients need {}",
    short_size(*free), short_size(*quota), short_size(*needed)
)]
pub struct NoRoom {
    free: u64,
    quota: u64,
    needed: u64,
}

/// Sizes of the nodes that have a quota, at the start of a trial.
#[derive(Default)]
pub struct QuotaGuard(Vec<NodeRoom>);

struct NodeRoom {
    client: Client,
    quota: u64,
    free: u64,
}

impl QuotaGuard {
    /// Fails if a node lacks the room for `rate` operations per second.
    pub(crate) async fn measure(
        nodes: &[NodeEndpoints],
        connector: &Connector,
        rate: u32,
    ) -> Result<QuotaGuard, NoRoom> {
        let measure = |node| timeout(STATUS_TIMEOUT, NodeRoom::measure(node, connector));
        let answers = join_all(nodes.iter().map(measure)).await;
        let rooms = Vec::from_iter(answers.into_iter().flatten().flatten());
        let needed = (u64::from(rate) * ROOM_PER_RATE).clamp(LEAST_ROOM, AMPLE_ROOM);
        match rooms.iter().find(|room| room.free < needed) {
            Some(&NodeRoom { free, quota, .. }) => Err(NoRoom { free, quota, needed }),
            None => Ok(QuotaGuard(rooms)),
        }
    }

    /// Returns the free bytes of the fullest node.
    pub(crate) fn room(&self) -> Option<u64> {
        self.0.iter().map(|room| room.free).min()
    }

    /// Returns when the clients must stop, with the check that says so.
    pub(crate) async fn watch(self) -> TrialCheck {
        if self.0.is_empty() {
            return std::future::pending().await;
        }
        let (free, ..) = select_all(self.0.iter().map(|room| Box::pin(room.half_used()))).await;
        let why = format!(
            "the clients stopped early, to leave the last {} of the quota free",
            short_size(free)
        );
        TrialCheck::new("quota", Err(Unmet::Unseen(why)))
    }
}

impl NodeRoom {
    async fn measure(node: &NodeEndpoints, connector: &Connector) -> Option<NodeRoom> {
        let client = connector.unrecorded_client(std::slice::from_ref(node))?;
        let status = client.status().await.ok()?;
        let mut metrics = None;
        if !connector.engine.has_native_api() {
            let tls = connector.credentials.tls.as_ref();
            metrics = Metrics::fetch(client.endpoint(), tls).await.ok();
        }
        let quota = condition::quota(Some(&status), metrics.as_ref()).filter(|it| *it > 0)?;
        Some(NodeRoom { client, quota, free: quota.saturating_sub_signed(status.db_size) })
    }

    /// Returns the room that is left.
    async fn half_used(&self) -> u64 {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, self.client.status()).await {
                let free = self.quota.saturating_sub_signed(status.db_size);
                if free < self.free / 2 {
                    return free;
                }
            }
        }
    }
}
