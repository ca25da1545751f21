//! `v3electionpb.Election`: leader elections among clients. A lease holds the leadership, and
//! clients can observe the value that the leader publishes.

use std::rc::Rc;

use bytes::Bytes;
use tonic::Status;

use super::applied::Applied;
use super::call::{Call, Replies, TIMEOUT, reply};
use super::convert::{key_value, lease_id};
use super::header::header;
use super::key_watcher::{KeyEvent, KeyWatcher};
use super::kv::Kv;
use super::lease::LeaseService;
use super::lock::ensure_lease;
use super::response::GrpcResponse;
use super::status::denied;
use super::waiter_queue::{
    Joined, WaiterQueue, delete_created_at, is_created_at, with_unknown_code,
};
use super::watch::KeyRange;
use crate::access::Action;
use kvraft_kv::auth::Requirement;
use kvraft_kv::protocol::etcd::signed;
use kvraft_kv::{KeyValue, PutRequest, RequestOp, Transaction};
use kvraft_schema::pb::v3electionpb as pb;
use kvraft_types::Revision;

/// Election service of one call.
pub struct Election {
    pub kv: Rc<Kv>,
    pub leases: Rc<LeaseService>,
}

impl Election {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let it = self;
        Some(match method {
            "Campaign" => {
                call.unary_without_deadline(async move |message, _| {
                    it.campaign(message).await.map_err(with_unknown_code)
                })
                .await
            }
            "Proclaim" => {
                call.unary(async move |message, _| {
                    it.proclaim(message).await.map_err(with_unknown_code)
                })
                .await
            }
            "Leader" => {
                call.read(async move |message, _| {
                    it.leader(message).await.map_err(with_unknown_code)
                })
                .await
            }
            "Observe" => {
                call.server_stream(async move |message, replies| {
                    it.observe(message, replies).await.map_err(with_unknown_code)
                })
                .await
            }
            "Resign" => {
                call.unary(async move |message, _| {
                    it.resign(message).await.map_err(with_unknown_code)
                })
                .await
            }
            _ => return None,
        })
    }

    async fn campaign(
        &self,
        request: pb::CampaignRequest,
    ) -> Result<Applied<pb::CampaignResponse>, Status> {
        let lease = ensure_lease(&self.leases, request.lease).await?;
        let queue = WaiterQueue::new(&self.kv, &request.name);
        let wait = async |mut joined: Joined| {
            let leader = pb::LeaderKey {
                name: request.name,
                key: joined.queued.key.clone(),
                rev: signed(joined.queued.created.0),
                lease,
            };
            if !joined.is_first {
                queue.wait(&joined.queued).await?;
                // etcd does not check this, and tells a candidate without a lease that it leads.
                if !joined.queued.exists().await?.1 {
                    return Ok(None);
                }
            }
            joined.queued.keep();
            let header = Some(header(&*self.kv.backend, joined.revision));
            Ok(Some(pb::CampaignResponse { header, leader: Some(leader) }))
        };
        queue.join(lease, request.value).await?.then(wait).await?.or_verdict(not_leader)
    }

    async fn proclaim(
        &self,
        request: pb::ProclaimRequest,
    ) -> Result<Applied<pb::ProclaimResponse>, Status> {
        let leader = request.leader.ok_or_else(no_leader_field)?;
        let lease = ensure_lease(&self.leases, leader.lease).await?;
        let applied = self.announce(&leader, lease, request.value).await?;
        Ok(applied.map(|revision| pb::ProclaimResponse {
            header: Some(header(&*self.kv.backend, revision)),
        }))
    }

    /// Sets the value of the leader's key, unless the key was deleted or created again since.
    async fn announce(
        &self,
        leader: &pb::LeaderKey,
        lease: i64,
        value: Bytes,
    ) -> Result<Applied<Revision>, Status> {
        let (key, created) = key_of(leader)?;
        let Some(created) = created else { return Err(not_leader()) };
        let compare = vec![is_created_at(&key, created)];
        let put = PutRequest { key, value, lease: lease_id(lease), ..PutRequest::default() };
        let success = vec![RequestOp::Put(put)];
        let transaction = Transaction { compare, success, failure: Vec::new() };
        let applied = self.kv.transact(transaction, TIMEOUT).await?;
        applied
            .map(|(revision, result)| result.succeeded.then_some(revision))
            .or_verdict(not_leader)
    }

    async fn leader(&self, request: pb::LeaderRequest) -> Result<pb::LeaderResponse, Status> {
        match WaiterQueue::new(&self.kv, &request.name).first().await? {
            (revision, Some(leader)) => Ok(self.leader_response(revision, leader)),
            (_, None) => Err(Status::unknown("election: no leader")),
        }
    }

    fn leader_response(&self, revision: Revision, leader: KeyValue) -> pb::LeaderResponse {
        let header = Some(header(&*self.kv.backend, revision));
        pb::LeaderResponse { header, kv: Some(key_value(leader)) }
    }

    /// Sends the leader, each change of its value, and each next leader, until the client leaves.
    async fn observe(
        &self,
        request: pb::LeaderRequest,
        replies: Replies<pb::LeaderResponse>,
    ) -> Result<(), Status> {
        let queue = WaiterQueue::new(&self.kv, &request.name);
        // Key and revision that were sent last.
        let mut last_sent = (Bytes::new(), Revision(0));
        loop {
            let (revision, leader) = queue.first_with_retries().await?;
            let (leader, revision) = match leader {
                Some(leader) => (leader, revision),
                None => {
                    let keys = KeyRange::of(&queue.start, &queue.end);
                    let mut all = KeyWatcher::of(&*self.kv.backend, keys, revision)?;
                    let Some(first) = all.next_put().await else { continue };
                    let revision = first.mod_revision;
                    (first, revision)
                }
            };
            let mut watcher = KeyWatcher::key(&*self.kv.backend, &leader.key, revision)?;
            // After a gap, this may be what was sent before it.
            let current = (leader.key.clone(), leader.mod_revision);
            if current != last_sent {
                last_sent = current;
                self.may_observe(&queue)?;
                if reply(&replies, self.leader_response(revision, leader)).await.is_err() {
                    return Ok(());
                }
            }
            while let KeyEvent::Put(item) = watcher.next().await {
                last_sent.1 = item.mod_revision;
                self.may_observe(&queue)?;
                if reply(&replies, self.leader_response(last_sent.1, item)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }

    /// Checks that the caller still may read the candidates' keys.
    fn may_observe(&self, WaiterQueue { start, end, .. }: &WaiterQueue) -> Result<(), Status> {
        let (access, action) = (&self.kv.access, Action::Watch { start, end });
        let needed = Requirement::Read { start, end };
        access
            .connection
            .inspect(|machine| access.recheck(machine, needed, action))
            .flatten()
            .map_err(denied)
    }

    async fn resign(
        &self,
        request: pb::ResignRequest,
    ) -> Result<Applied<pb::ResignResponse>, Status> {
        let leader = request.leader.ok_or_else(no_leader_field)?;
        let (key, created) = key_of(&leader)?;
        // No key has such a high revision, so nothing is deleted.
        let transaction = delete_created_at(&key, created.unwrap_or(Revision(u64::MAX)));
        let applied = self.kv.transact(transaction, TIMEOUT).await?;
        Ok(applied.map(|(revision, _)| pb::ResignResponse {
            header: Some(header(&*self.kv.backend, revision)),
        }))
    }
}

/// Returns the leader's key and its creation revision, or `None` if the revision is negative.
fn key_of(leader: &pb::LeaderKey) -> Result<(Bytes, Option<Revision>), Status> {
    if leader.key.is_empty() {
        return Err(super::status::empty_key());
    }
    Ok((leader.key.clone(), u64::try_from(leader.rev).ok().map(Revision)))
}

fn not_leader() -> Status {
    Status::unknown("election: not leader")
}

fn no_leader_field() -> Status {
    Status::unknown("\"leader\" field must be provided")
}
