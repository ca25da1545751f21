//! Size of a whole running store, and its quota.

use std::fmt;
use std::time::Duration;

use tokio::time::timeout;

use super::share;
use crate::Global;
use crate::common::units::short_size;
use kvraft_etcd_client::condition;
use kvraft_etcd_client::scrape::Metrics;
use kvraft_etcd_client::survey::Contact;
use kvraft_supervisor::diagnosis::remedy::Store;

/// Time limit for each question. The sizes of the prefixes are of use without the answers.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub struct Space {
    /// Bytes of all keys, with their old revisions and overhead.
    pub stored_bytes: u64,
    /// Bytes that count against the quota. etcd also counts the free pages of its file.
    pub counted_bytes: u64,
    /// Zero if the store has no quota, and `None` if it does not tell.
    pub quota_bytes: Option<u64>,
}

impl Space {
    /// Returns the largest sizes of any voter, because one full member stops all writes.
    pub async fn of_store(global: &Global) -> Option<Space> {
        let survey = timeout(TIMEOUT, global.cluster().survey()).await.ok()?.ok()?;
        let stored = survey.voters().map(|it| it.status.db_size_in_use.unsigned_abs()).max()?;
        let fullest = survey.voters().max_by_key(|it| it.status.db_size)?;
        let metrics = metrics(global, fullest).await;
        Some(Space {
            stored_bytes: stored,
            counted_bytes: fullest.status.db_size.unsigned_abs(),
            quota_bytes: condition::quota(Some(&fullest.status), metrics.as_ref()),
        })
    }
}

/// Returns the metrics of a member that may be an etcd, whose status may lack the quota.
async fn metrics(global: &Global, member: &Contact) -> Option<Metrics> {
    if global.remote.endpoints.is_empty() && matches!(global.cluster().store(), Store::Kvraft) {
        return None;
    }
    let tls = global.tls.credentials(None).ok()?;
    timeout(TIMEOUT, Metrics::fetch(member.client.endpoint(), tls.as_ref())).await.ok()?.ok()
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = short_size(self.counted_bytes);
        write!(f, "with old revisions and overhead, the store uses {used}")?;
        match self.quota_bytes {
            None => Ok(()),
            Some(0) => f.write_str("; it has no quota"),
            Some(quota) => {
                let share = share(self.counted_bytes, quota);
                write!(f, ": {share} of its quota of {}", short_size(quota))
            }
        }
    }
}
