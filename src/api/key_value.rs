//! The operations that both clients have in common.

use bytes::Bytes;

use crate::etcd_client::pb;
use crate::{client, etcd_client};
use kvraft_consensus::types::Revision;
use kvraft_engine::replica::Consistency;

/// Reads and writes single keys through either API. All calls need a tokio `LocalSet`.
pub trait KeyValueClient {
    /// Failure of a call. Its `is_without_effect` tells whether a write may have been applied.
    type Error: std::error::Error + Send + Sync + 'static;

    /// Returns the value of a key, or `None` if the key does not exist.
    fn get_value(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> impl Future<Output = Result<Option<Bytes>, Self::Error>>;

    /// Sets a key and returns the revision of the change.
    fn put_value(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> impl Future<Output = Result<Revision, Self::Error>>;

    /// Deletes a key. Returns true if it existed.
    fn delete_key(&self, key: impl Into<Bytes>) -> impl Future<Output = Result<bool, Self::Error>>;
}

impl KeyValueClient for client::Client {
    type Error = client::ClientError;

    async fn get_value(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Option<Bytes>, Self::Error> {
        Ok(self.get(key, consistency).await?.item.map(|item| item.value))
    }

    async fn put_value(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Self::Error> {
        Ok(self.put(key, value).await?.revision)
    }

    async fn delete_key(&self, key: impl Into<Bytes>) -> Result<bool, Self::Error> {
        Ok(self.delete(key).await?.existed)
    }
}

impl KeyValueClient for etcd_client::Client {
    type Error = etcd_client::Error;

    async fn get_value(
        &self,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Option<Bytes>, Self::Error> {
        let serializable = consistency == Consistency::Stale;
        let request = pb::RangeRequest { key: key.into(), serializable, ..Default::default() };
        Ok(self.range(request).await?.kvs.pop().map(|item| item.value))
    }

    async fn put_value(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Self::Error> {
        let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        let header = self.put(request).await?.header.unwrap_or_default();
        Ok(etcd_client::revision(header.revision))
    }

    async fn delete_key(&self, key: impl Into<Bytes>) -> Result<bool, Self::Error> {
        let request = pb::DeleteRangeRequest { key: key.into(), ..Default::default() };
        Ok(self.delete_range(request).await?.deleted > 0)
    }
}
