//! `etcdserverpb.Cluster`: lists and changes the members.
//!
//! Any member accepts a change and forwards it to the leader, which checks it by etcd's rules
//! ([`replica::member_requests`](kvraft_replica::member_requests)).

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;

use super::applied::Applied;
use super::backend::Backend;
use super::call::Call;
use super::header::header;
use super::kv::{Kv, unexpected_response};
use super::member;
use super::response::GrpcResponse;
use super::status::{self, denied};
use kvraft_kv::protocol::{MemberRequest, MemberResult, Response};
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::{NodeId, Revision};

/// Cluster service of one call.
pub struct Cluster {
    pub backend: Rc<dyn Backend>,
    pub kv: Rc<Kv>,
}

impl Cluster {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let it = self;
        Some(match method {
            "MemberList" => call.unary(async move |m, time| it.list(m, time).await).await,
            "MemberAdd" => call.unary(async move |m, time| it.add(m, time).await).await,
            "MemberPromote" => call.unary(async move |m, time| it.promote(m, time).await).await,
            "MemberRemove" => call.unary(async move |m, time| it.remove(m, time).await).await,
            "MemberUpdate" => call.unary(async move |m, time| it.update(m, time).await).await,
            _ => return None,
        })
    }

    async fn list(
        &self,
        request: pb::MemberListRequest,
        timeout: Duration,
    ) -> Result<pb::MemberListResponse, Status> {
        if request.linearizable {
            self.kv.catch_up(timeout).await?;
        }
        let members = self.members().await;
        Ok(pb::MemberListResponse { header: self.header(), members })
    }

    async fn add(
        &self,
        request: pb::MemberAddRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::MemberAddResponse>, Status> {
        let address = self.address_of(&request.peer_ur_ls)?;
        let change = MemberRequest::Add { address, learner: request.is_learner };
        Ok(self.change(change, timeout).await?.map(|(node, members)| {
            let member = members.iter().find(|member| member.id == node.0).cloned();
            pb::MemberAddResponse { header: self.header(), member, members }
        }))
    }

    async fn promote(
        &self,
        request: pb::MemberPromoteRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::MemberPromoteResponse>, Status> {
        let change = MemberRequest::Promote { node: member_id(request.id)? };
        let applied = self.change(change, timeout).await?;
        Ok(applied.map(|(_, members)| pb::MemberPromoteResponse { header: self.header(), members }))
    }

    async fn remove(
        &self,
        request: pb::MemberRemoveRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::MemberRemoveResponse>, Status> {
        let change = MemberRequest::Remove { node: member_id(request.id)? };
        let applied = self.change(change, timeout).await?;
        Ok(applied.map(|(_, members)| pb::MemberRemoveResponse { header: self.header(), members }))
    }

    async fn update(
        &self,
        request: pb::MemberUpdateRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::MemberUpdateResponse>, Status> {
        let node = member_id(request.id)?;
        // As in etcd, a missing member is reported before invalid URLs.
        if !self.members().await.iter().any(|member| member.id == node.0) {
            self.kv.catch_up(timeout).await?;
            if !self.members().await.iter().any(|member| member.id == node.0) {
                return Err(no_such_member());
            }
        }
        let address = self.address_of(&request.peer_ur_ls)?;
        let applied = self.change(MemberRequest::Update { node, address }, timeout).await?;
        Ok(applied.map(|(_, members)| pb::MemberUpdateResponse { header: self.header(), members }))
    }

    fn address_of(&self, urls: &[String]) -> Result<String, Status> {
        let state = self.backend.state().ok_or_else(status::no_leader)?;
        member::address_of(urls, state.version())
    }

    /// Sends the change to the leader. Returns the changed member, and all members after the
    /// change.
    async fn change(
        &self,
        change: MemberRequest,
        timeout: Duration,
    ) -> Result<Applied<(NodeId, Vec<pb::Member>)>, Status> {
        let state = self.backend.state().ok_or_else(status::no_leader)?;
        if state.version() < CLUSTER_INFO_VERSION {
            return Err(status::not_capable());
        }
        let deadline = Instant::now() + timeout * 9 / 10;
        let catch_up =
            async || self.kv.catch_up(deadline.saturating_duration_since(Instant::now())).await;
        let removed = match change {
            MemberRequest::Remove { node } => Some(node),
            _ => None,
        };
        let was_member = match removed {
            Some(node) => self.is_member(node).await,
            None => false,
        };
        match self.kv.access.change_members(change, timeout).await.map_err(denied)? {
            Response::Member(MemberResult::Done { node }) => {
                let describe = async |node| {
                    // The leader has applied the change, but this member may be behind. A member
                    // that removed itself receives no further entries, so it does not wait.
                    if removed != Some(self.backend.identity().node)
                        && let Err(status) = catch_up().await
                        && removed.is_none()
                        && !self.is_member(node).await
                    {
                        // The answer must describe the member.
                        return Err(status.into());
                    }
                    Ok((node, self.members_without(removed).await))
                };
                Ok(Applied::new(node).then(describe).await?)
            }
            Response::Member(MemberResult::Refused(why)) => Err(status::from_member_refusal(why)),
            // The leader may have changed before it answered. IDs are never used again, so the
            // next one knows whether the removal took effect.
            Response::Unknown(_) if was_member => match (catch_up().await, removed) {
                (Ok(()), Some(node)) if !self.is_member(node).await => {
                    Ok(Applied::new((node, self.members_without(removed).await)))
                }
                _ => Err(status::timed_out()),
            },
            Response::Written(_) | Response::Answer(_) => Err(unexpected_response()),
            other => Err(status::from_response(&other)),
        }
    }

    /// True if `node` is a voter or a learner that is not on its way out.
    async fn is_member(&self, node: NodeId) -> bool {
        let configuration = self.backend.status().await.consensus.configuration;
        configuration.voters.contains(&node) || configuration.learners.contains(&node)
    }

    async fn members_without(&self, removed: Option<NodeId>) -> Vec<pb::Member> {
        let mut members = self.members().await;
        members.retain(|member| Some(NodeId(member.id)) != removed);
        members
    }

    async fn members(&self) -> Vec<pb::Member> {
        let status = self.backend.status().await;
        let state = self.backend.state();
        member::list(&status.consensus.configuration, state.as_ref(), self.backend.identity())
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(header(&*self.backend, Revision(0)))
    }
}

/// Converts a member ID. Zero denotes no member.
fn member_id(id: u64) -> Result<NodeId, Status> {
    if id == 0 { Err(no_such_member()) } else { Ok(NodeId(id)) }
}

fn no_such_member() -> Status {
    status::from_member_refusal(kvraft_kv::protocol::MemberRefusal::NotFound)
}
