//! Leases of imported records.
//!
//! An exported record names its lease and the time that the lease had left. Records that shared a
//! lease share a new one, which is granted for that time.

use std::collections::HashMap;
use std::rc::Rc;

use bytes::Bytes;
use tokio::sync::OnceCell;

use kvraft_client::ClientError;
use kvraft_handle::StoreClient;
use kvraft_kv::{Operation, PutRequest, Refusal, RequestOp, Transaction};
use kvraft_types::LeaseId;

/// New leases by the IDs of the old ones.
#[derive(Debug, Default)]
pub struct LeaseMap(HashMap<LeaseId, NewLease>);

/// Lease that is granted when its first record is put.
#[derive(Clone, Debug)]
pub struct NewLease {
    seconds: u64,
    id: Rc<OnceCell<LeaseId>>,
}

impl LeaseMap {
    /// Returns the new lease that replaces `old`, which had `seconds` left.
    pub fn replacement_for(&mut self, old: LeaseId, seconds: u64) -> NewLease {
        let new = || NewLease { seconds: seconds.max(1), id: Rc::default() };
        self.0.entry(old).or_insert_with(new).clone()
    }

    /// Returns the number of leases granted.
    pub fn granted(&self) -> u64 {
        self.0.values().filter(|lease| lease.id.initialized()).count() as u64
    }
}

impl NewLease {
    async fn id(&self, client: &StoreClient) -> Result<LeaseId, ClientError> {
        let grant = || async {
            // Positive, as etcd's clients expect.
            let id = LeaseId(rand::random_range(1..=i64::MAX as u64));
            client.grant_lease(id, self.seconds).await?;
            Ok::<_, ClientError>(id)
        };
        self.id.get_or_try_init(grant).await.copied()
    }
}

/// Puts a record and attaches it to its lease, if it has one.
pub async fn put(
    client: &StoreClient,
    key: Bytes,
    value: Bytes,
    lease: Option<NewLease>,
) -> Result<(), ClientError> {
    let Some(lease) = lease else { return client.put(key, value).await };
    let lease = lease.id(client).await?;
    let put = PutRequest { key, value, lease, ..PutRequest::default() };
    let transaction = Transaction { success: vec![RequestOp::Put(put)], ..Transaction::default() };
    match client.write(Operation::Transaction(transaction)).await {
        // The lease expired before this put, so the key would already be gone.
        Err(error) if error.refusal() == Some(Refusal::LeaseNotFound) => Ok(()),
        done => done.map(drop),
    }
}
