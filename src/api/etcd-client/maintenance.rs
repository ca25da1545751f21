//! State and maintenance of a member. Use [`Client::each`] to address a certain member.

use tonic::Streaming;

use super::call::{Method, RetryState};
use super::{Client, Error, pb};
use kvraft_types::{NodeId, Revision};
use pb::alarm_request::AlarmAction;

const STATUS: Method = Method::read("/etcdserverpb.Maintenance/Status");
const ALARM_GET: Method = Method::read("/etcdserverpb.Maintenance/Alarm");
const ALARM: Method = Method::write("/etcdserverpb.Maintenance/Alarm");
const DEFRAGMENT: Method = Method::write("/etcdserverpb.Maintenance/Defragment").with_leader(false);
const HASH_KV: Method = Method::read("/etcdserverpb.Maintenance/HashKV");
const MOVE_LEADER: Method = Method::write("/etcdserverpb.Maintenance/MoveLeader");
const SNAPSHOT: Method = Method::read("/etcdserverpb.Maintenance/Snapshot");

#[doc(hidden)]
impl Client {
    /// Returns the member's status. Works without a leader.
    pub async fn status(&self) -> Result<pb::StatusResponse, Error> {
        self.call(STATUS, pb::StatusRequest {}).await
    }

    /// Returns, activates or deactivates alarms.
    pub async fn alarm(&self, request: pb::AlarmRequest) -> Result<Vec<pb::AlarmMember>, Error> {
        let method = if request.action == AlarmAction::Get as i32 { ALARM_GET } else { ALARM };
        let answer: pb::AlarmResponse = self.call(method, request).await?;
        Ok(answer.alarms)
    }

    /// Returns the active alarms of all members.
    pub async fn alarms(&self) -> Result<Vec<pb::AlarmMember>, Error> {
        self.alarm(pb::AlarmRequest::default()).await
    }

    /// Deactivates an alarm. Returns the deactivated alarms.
    pub async fn disarm(&self, alarm: &pb::AlarmMember) -> Result<Vec<pb::AlarmMember>, Error> {
        let pb::AlarmMember { member_id, alarm } = *alarm;
        let action = AlarmAction::Deactivate as i32;
        self.alarm(pb::AlarmRequest { action, member_id, alarm }).await
    }

    /// Gives the space that compaction has freed back to the file system. This may take a while.
    pub async fn defragment(&self) -> Result<(), Error> {
        let request = pb::DefragmentRequest {};
        self.call::<_, pb::DefragmentResponse>(DEFRAGMENT, request).await.map(drop)
    }

    /// Returns a hash of the keys up to `revision`, or up to now if that is zero. Members with the
    /// same keys return the same hash.
    pub async fn hash_kv(&self, revision: Revision) -> Result<pb::HashKvResponse, Error> {
        self.call(HASH_KV, pb::HashKvRequest { revision: super::signed(revision.0) }).await
    }

    /// Transfers the leadership. Only the leader can do so: address it with [`Client::each`].
    pub async fn move_leader(&self, to: NodeId) -> Result<(), Error> {
        let request = pb::MoveLeaderRequest { target_id: to.0 };
        self.call::<_, pb::MoveLeaderResponse>(MOVE_LEADER, request).await.map(drop)
    }

    /// Returns the whole state of the member in pieces. The last message contains their checksum.
    pub async fn snapshot(&self) -> Result<Streaming<pb::SnapshotResponse>, Error> {
        let mut retries = RetryState::new(self.options.timeout);
        loop {
            let target = self.responsive_endpoint().await;
            let one = futures::stream::iter([pb::SnapshotRequest {}]);
            match self.stream(&target, SNAPSHOT, one).await {
                Ok(stream) => return Ok(stream),
                Err(status) => self.prepare_retry(&mut retries, &target, &status).await?,
            }
        }
    }
}
