//! Times to live of the leases of exported keys.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;

use crate::failure::Failure;
use kvraft_handle::StoreClient;
use kvraft_kv::KeyValue;
use kvraft_kv::protocol::Consistency;
use kvraft_types::LeaseId;

pub struct LeaseTtls {
    seconds: BTreeMap<LeaseId, u64>,
    /// False for the granted time, which is the same on all nodes and at all times.
    wants_remaining: bool,
    consistency: Consistency,
}

impl LeaseTtls {
    pub fn new(wants_remaining: bool, consistency: Consistency) -> LeaseTtls {
        LeaseTtls { seconds: BTreeMap::new(), wants_remaining, consistency }
    }

    /// Requests the leases of these keys that are not known yet.
    pub async fn fetch_missing(
        &mut self,
        client: &StoreClient,
        items: &[KeyValue],
    ) -> Result<(), Failure> {
        let mut unknown = BTreeSet::from_iter(items.iter().map(|item| item.lease));
        unknown.retain(|id| id.0 != 0 && !self.seconds.contains_key(id));
        let fetch = |id: &LeaseId| client.lease(*id, self.consistency);
        let found = try_join_all(unknown.iter().map(fetch)).await?;
        for (id, status) in unknown.into_iter().zip(found) {
            // A lease that has ended since the export's revision has no time left.
            let seconds = status.map_or(0, |lease| {
                let lacks_checkpoint =
                    self.consistency == Consistency::Stale && lease.remaining == 0;
                if self.wants_remaining && !lacks_checkpoint {
                    lease.remaining
                } else {
                    lease.granted
                }
            });
            self.seconds.insert(id, seconds);
        }
        Ok(())
    }

    /// Returns the lease of a key and its seconds.
    pub fn lease_of(&self, item: &KeyValue) -> Option<(LeaseId, u64)> {
        self.seconds.get(&item.lease).map(|seconds| (item.lease, *seconds))
    }
}
