//! The operations that both clients have in common.

use bytes::Bytes;

use crate::protocol::Consistency;
use kvraft_types::Revision;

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
