//! Members of the cluster.

use super::call::Method;
use super::{Client, Error, pb};
use kvraft_types::NodeId;

const LIST: Method = Method::read("/etcdserverpb.Cluster/MemberList");
const ADD: Method = Method::write("/etcdserverpb.Cluster/MemberAdd");
const REMOVE: Method = Method::write("/etcdserverpb.Cluster/MemberRemove");
const PROMOTE: Method = Method::write("/etcdserverpb.Cluster/MemberPromote");

#[doc(hidden)]
impl Client {
    /// Returns all members, sorted by ID. Unless `linearizable` is set, the list may be out of
    /// date.
    pub async fn member_list(&self, linearizable: bool) -> Result<Vec<pb::Member>, Error> {
        let method = LIST.with_leader(linearizable);
        let answer: pb::MemberListResponse =
            self.call(method, pb::MemberListRequest { linearizable }).await?;
        Ok(answer.members)
    }

    pub async fn member_add(
        &self,
        request: pb::MemberAddRequest,
    ) -> Result<pb::MemberAddResponse, Error> {
        self.call(ADD, request).await
    }

    /// Removes a member and returns the remaining ones.
    pub async fn member_remove(&self, id: NodeId) -> Result<Vec<pb::Member>, Error> {
        let request = pb::MemberRemoveRequest { id: id.0 };
        let answer: pb::MemberRemoveResponse = self.call(REMOVE, request).await?;
        Ok(answer.members)
    }

    /// Promotes a learner to a voter and returns all members.
    pub async fn member_promote(&self, id: NodeId) -> Result<Vec<pb::Member>, Error> {
        let request = pb::MemberPromoteRequest { id: id.0 };
        let answer: pb::MemberPromoteResponse = self.call(PROMOTE, request).await?;
        Ok(answer.members)
    }
}
