//! Defragmentation of one member, which answers no reads meanwhile and may need minutes.

use std::time::Duration;

use tokio::time::timeout;

use super::call::Method;
use super::{Client, Code, Error, Kind, pb};

const DEFRAGMENT: Method = Method::wait("/etcdserverpb.Maintenance/Defragment").with_leader(false);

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
        });
    };
    answer.map(drop)
}

/// Waits until `member` answers a read. A refusal, such as that of a user without rights, counts.
pub async fn read_from(member: &Client, serializable: bool) -> Result<(), Error> {
    let key = "health".into();
    let read = pb::RangeRequest { key, serializable, count_only: true, ..Default::default() };
    match member.range(read).await {
        Err(error) if error.kind != Kind::Refused => Err(error),
        _ => Ok(()),
    }
}
