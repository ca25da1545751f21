//! Defragmentation of one member, which answers no reads meanwhile and may need minutes.

use std::time::Duration;

use tokio::time::timeout;

use super::call::Method;
use super::health::prove_quorum;
use super::{Client, Code, Error, Kind, is_etcd, pb};

const DEFRAGMENT: Method = Method::wait("/etcdserverpb.Maintenance/Defragment").with_leader(false);
const COMPACT: Method = Method::wait("/etcdserverpb.KV/Compact");

/// Same as [`Client::defragment`], but the answer may take until `limit`. The client's own limit
/// applies only while the member is down or rejects the call, as a learner does.
pub async fn defragment(member: &Client, limit: Duration) -> Result<(), Error> {
    let call = member.call::<_, pb::DefragmentResponse>(DEFRAGMENT, pb::DefragmentRequest {});
    let Ok(answer) = timeout(limit, call).await else {
        return Err(Error {
            kind: Kind::Unknown,
            endpoint: member.endpoint().to_owned(),
            code: Code::DeadlineExceeded,
            text: "the server did not answer in time".to_owned(),
            waited: limit,
            found_no_server: false,
        });
    };
    answer.map(drop)
}

/// Waits until `member` has removed the compacted revisions from its file. Returns false if it is
/// still busy with that after `limit`. It returns at once for kvraft, and without a quorum.
///
/// Each member of etcd does this work in the background, in batches with pauses, and an earlier
/// defragmentation would copy those revisions. A physical compaction waits for the work, even if it
/// is refused because its revision is compacted already. The revision -1 always is.
pub async fn finish_compaction(member: &Client, limit: Duration) -> bool {
    if prove_quorum(member).await.is_err() || !is_etcd(member).await {
        return true;
    }
    let request = pb::CompactionRequest { revision: -1, physical: true };
    timeout(limit, member.call::<_, pb::CompactionResponse>(COMPACT, request)).await.is_ok()
}
