//! Leases: grants, revocations and requests about them.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;

use super::call::Method;
use super::pool::Pool;
use super::survey::lacks_role;
use super::{Client, Error, pb};
use kvraft_types::LeaseId;

const GRANT: Method = Method::write("/etcdserverpb.Lease/LeaseGrant");
const REVOKE: Method = Method::write("/etcdserverpb.Lease/LeaseRevoke");
const TIME_TO_LIVE: Method = Method::read("/etcdserverpb.Lease/LeaseTimeToLive").with_leader(true);
const LEASES: Method = Method::read("/etcdserverpb.Lease/LeaseLeases");

/// Lease that was granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantedLease {
    /// ID with which a put attaches a key.
    pub id: LeaseId,
    /// Duration in whole seconds. The server may grant more than was requested.
    pub ttl: Duration,
    /// Time of the request. The lease lasts for at least `ttl` from then on.
    pub asked_at: tokio::time::Instant,
}

/// Remaining time of a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeToLive {
    /// Whole seconds, rounded down.
    pub ttl: Duration,
    /// Time for which the lease was granted.
    pub granted: Duration,
    /// Keys of the lease, if they were requested.
    pub keys: Vec<Bytes>,
}

impl Client {
    /// Grants a lease of `ttl`, in whole seconds. If `id` is zero, the server chooses one.
    pub async fn lease_grant(&self, ttl: Duration, id: LeaseId) -> Result<GrantedLease, Error> {
        let seconds = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let asked_at = tokio::time::Instant::now();
        let request = pb::LeaseGrantRequest { ttl: seconds, id: id.0 as i64 };
        let answer: pb::LeaseGrantResponse = self.call(GRANT, request).await?;
        Ok(GrantedLease { id: LeaseId(answer.id as u64), ttl: seconds_of(answer.ttl), asked_at })
    }

    /// Revokes a lease, which deletes its keys.
    pub async fn lease_revoke(&self, id: LeaseId) -> Result<(), Error> {
        let request = pb::LeaseRevokeRequest { id: id.0 as i64 };
        self.call::<_, pb::LeaseRevokeResponse>(REVOKE, request).await.map(drop)
    }

    /// Returns the remaining time of a lease, or `None` if it does not exist.
    pub async fn lease_ttl(&self, id: LeaseId, keys: bool) -> Result<Option<TimeToLive>, Error> {
        let request = pb::LeaseTimeToLiveRequest { id: id.0 as i64, keys };
        let answer: pb::LeaseTimeToLiveResponse = self.call(TIME_TO_LIVE, request).await?;
        let left = || TimeToLive {
            ttl: seconds_of(answer.ttl),
            granted: seconds_of(answer.granted_ttl),
            keys: answer.keys,
        };
        Ok((answer.ttl >= 0).then(left))
    }

    /// Same as [`Client::leases`], but the list has every lease that was granted before the call.
    ///
    /// A member lists its leases without asking the leader, so a linearizable read on the same
    /// member comes first. A member also catches up before it denies that read.
    #[doc(hidden)]
    pub async fn current_leases(&self) -> Result<Vec<LeaseId>, Error> {
        let key = Bytes::from_static(b"health");
        let read = self.range(pb::RangeRequest { key, count_only: true, ..Default::default() });
        if let Err(error) = read.await
            && !lacks_role(&error)
        {
            return Err(error);
        }
        let member = Pool::new(vec![self.pool.pick().clone()]);
        Client { pool: Rc::new(member), ..self.clone() }.leases().await
    }

    /// Returns all leases that the server knows. A leader sorts them by expiry, soonest first.
    pub async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let answer: pb::LeaseLeasesResponse = self.call(LEASES, pb::LeaseLeasesRequest {}).await?;
        Ok(answer.leases.into_iter().map(|lease| LeaseId(lease.id as u64)).collect())
    }
}

pub(super) fn seconds_of(number: i64) -> Duration {
    Duration::from_secs(u64::try_from(number).unwrap_or(0))
}
