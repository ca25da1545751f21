//! `v3lockpb.Lock`: locks held by leases.

use std::rc::Rc;

use tonic::Status;

use super::applied::Applied;
use super::call::{Call, TIMEOUT};
use super::convert;
use super::header::header;
use super::kv::Kv;
use super::lease::LeaseService;
use super::response::GrpcResponse;
use super::waiter_queue::{Joined, WaiterQueue, with_unknown_code};
use kvraft_schema::pb::{etcdserverpb, v3lockpb as pb};

/// Time to live, in seconds, of the lease created for a client that has none.
const TTL: u64 = 60;

/// Lock service of one call.
pub struct Lock {
    pub kv: Rc<Kv>,
    pub leases: Rc<LeaseService>,
}

impl Lock {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let it = self;
        Some(match method {
            "Lock" => {
                call.unary_without_deadline(async move |message, _| {
                    it.lock(message).await.map_err(with_unknown_code)
                })
                .await
            }
            "Unlock" => {
                call.unary(async move |message, _| {
                    it.unlock(message).await.map_err(with_unknown_code)
                })
                .await
            }
            _ => return None,
        })
    }

    async fn lock(&self, request: pb::LockRequest) -> Result<Applied<pb::LockResponse>, Status> {
        let lease = ensure_lease(&self.leases, request.lease).await?;
        let queue = WaiterQueue::new(&self.kv, &request.name);
        let wait = async |mut joined: Joined| {
            let mut revision = joined.revision;
            if !joined.is_first {
                queue.wait(&joined.queued).await?;
                let (read, exists) = joined.queued.exists().await?;
                if !exists {
                    return Ok(None);
                }
                revision = read;
            }
            joined.queued.keep();
            let header = Some(header(&*self.kv.backend, revision));
            Ok(Some(pb::LockResponse { header, key: joined.queued.key.clone() }))
        };
        let locked = queue.join(lease, Default::default()).await?.then(wait).await?;
        locked.or_verdict(|| Status::unknown("mutex: session is expired"))
    }

    async fn unlock(
        &self,
        request: pb::UnlockRequest,
    ) -> Result<Applied<pb::UnlockResponse>, Status> {
        let key = request.key;
        let delete = etcdserverpb::DeleteRangeRequest { key, ..Default::default() };
        let applied = self.kv.delete(convert::delete_range(delete)?, TIMEOUT).await?;
        Ok(applied.map(|deleted| pb::UnlockResponse { header: deleted.header }))
    }
}

/// Returns the lease that a client names, or grants a new one.
pub async fn ensure_lease(leases: &LeaseService, named: i64) -> Result<i64, Status> {
    match named {
        0 => Ok(leases.grant_with_id(0, TTL, TIMEOUT).await?.into_preparation().0),
        named => Ok(named),
    }
}
