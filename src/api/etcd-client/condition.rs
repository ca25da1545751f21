//! Condition of an etcd member, for the [judgement of health](kvraft_health).

use std::collections::BTreeSet;

use super::scrape::Metrics;
use super::{Client, Revision, pb};
use kvraft_health::{Alarm, StateSummary};
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_types::LogIndex;

/// Size of the largest database that is hashed. etcd reads all of it for that.
const MAX_HASHED_BYTES: i64 = 32 << 20;

/// Returns the alarms that a text of etcd names, such as `memberID:7 alarm:NOSPACE` in a status or
/// `ALARM NOSPACE` on its health page.
pub fn alarms_in(text: &str) -> BTreeSet<Alarm> {
    let is_named = |alarm: &Alarm| text.contains(&alarm.as_str().to_uppercase());
    Alarm::ALL.into_iter().filter(is_named).collect()
}

/// Returns a member's quota in bytes, which is zero if it has none. The status has it only since
/// etcd 3.6, and rightly only since 3.6.6.
pub fn quota(status: Option<&pb::StatusResponse>, metrics: Option<&Metrics>) -> Option<u64> {
    let of_metrics = metrics.and_then(|it| it.value("etcd_server_quota_backend_bytes"));
    let of_status = status.map(|it| it.db_size_quota).filter(|bytes| *bytes != 0);
    of_metrics.map(|bytes| bytes as i64).or(of_status).map(unsigned)
}

/// Returns the state of the `member` that has just sent `status`, or `None` if it is busy.
///
/// etcd reads its revision and its applied index at different moments. They belong together only
/// if the member has nothing to apply, and a second status shows that nothing has changed.
pub async fn idle_state(member: &Client, status: &pb::StatusResponse) -> Option<StateSummary> {
    let (index, revision) = idle_position(status)?;
    // The hash needs the role root. The revisions can be compared without it.
    let hashed = match status.db_size <= MAX_HASHED_BYTES {
        true => member.hash_kv(Revision(0)).await.ok(),
        false => None,
    };
    if idle_position(&member.status().await.ok()?)? != (index, revision) {
        return None;
    }
    let compacted = hashed.as_ref().map_or(0, |it| it.compact_revision);
    Some(StateSummary {
        index,
        revision,
        hash: hashed.map(|it| format!("{:08x}", it.hash)),
        hash_basis: format!("etcd {}, compacted at {compacted}", status.version),
    })
}

/// Returns the applied index and the revision, if the member has applied all committed entries.
pub fn idle_position(status: &pb::StatusResponse) -> Option<(LogIndex, Revision)> {
    let revision = Revision(unsigned(status.header?.revision));
    let is_idle = status.raft_applied_index == status.raft_index;
    is_idle.then_some((LogIndex(status.raft_index), revision))
}
