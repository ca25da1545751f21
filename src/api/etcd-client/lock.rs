//! Locks of the lock service.

use bytes::Bytes;

use super::call::Method;
use super::{Client, Error};
use kvraft_schema::pb::v3lockpb;
use kvraft_types::LeaseId;

const LOCK: Method = Method::wait("/v3lockpb.Lock/Lock");
const UNLOCK: Method = Method::write("/v3lockpb.Lock/Unlock");

impl Client {
    /// Waits, without a time limit, until `lease` holds the lock. Returns the key that represents
    /// the lock. Drop the future to give up.
    ///
    /// Does not renew the lease. After an error with an unknown outcome, do not call this again
    /// with the same lease: the server of the first call may still delete its key, which is also
    /// the key of the second call. Revoke the lease and use another one.
    pub async fn lock(&self, name: Bytes, lease: LeaseId) -> Result<Bytes, Error> {
        let request = v3lockpb::LockRequest { name, lease: lease.0 as i64 };
        let answer: v3lockpb::LockResponse = self.call(LOCK, request).await?;
        Ok(answer.key)
    }

    /// Releases the lock that `key` represents.
    pub async fn unlock(&self, key: Bytes) -> Result<(), Error> {
        let request = v3lockpb::UnlockRequest { key };
        self.call::<_, v3lockpb::UnlockResponse>(UNLOCK, request).await.map(drop)
    }
}
