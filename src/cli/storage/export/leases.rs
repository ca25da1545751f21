//! Remaining time of the leases of exported keys.

use std::collections::BTreeMap;

use futures::future::try_join_all;

use crate::common::connection::ClusterConnection;
use crate::failure::Failure;
use kvraft_kv::KeyValue;
use kvraft_protocol::Consistency;
use kvraft_types::LeaseId;

/// Remaining seconds of each lease, as of the first key attached to it.
#[derive(Debug, Default)]
pub struct LeaseTtls(BTreeMap<LeaseId, u64>);

impl LeaseTtls {
    /// Requests the leases of these keys that are not known yet.
    pub async fn fetch_missing(
        &mut self,
        cluster: &ClusterConnection<'_>,
        items: &[KeyValue],
        consistency: Consistency,
    ) -> Result<(), Failure> {
        let mut unknown: Vec<LeaseId> = items.iter().map(|item| item.lease).collect();
        unknown.retain(|id| id.0 != 0 && !self.0.contains_key(id));
        unknown.sort_unstable();
        unknown.dedup();
        let fetch = |id: &LeaseId| cluster.client.lease(*id, consistency);
        let fetched = try_join_all(unknown.iter().map(fetch)).await;
        let found = fetched?;
        for (id, status) in unknown.into_iter().zip(found) {
            let seconds = status.map_or(0, |lease| match (consistency, lease.remaining) {
                // There was no checkpoint yet.
                (Consistency::Stale, 0) => lease.granted,
                (_, remaining) => remaining,
            });
            self.0.insert(id, seconds);
        }
        Ok(())
    }

    /// Returns the lease of a key and its remaining seconds.
    pub fn lease_of(&self, item: &KeyValue) -> Option<(LeaseId, u64)> {
        self.0.get(&item.lease).map(|seconds| (item.lease, *seconds))
    }
}
