//! Requests about leases.

use bytes::Bytes;

use super::{Attempts, ClientError, EndpointChoice};
use crate::{Client, read_answer};
use kvraft_kv::protocol::{Consistency, LeaseRequest, Request};
use kvraft_kv::{Answer, LeaseStatus, Query, Refusal};
use kvraft_types::LeaseId;

impl Client {
    /// Returns the remaining time of a lease, which only the leader knows, or `None` if the lease
    /// does not exist.
    #[doc(hidden)]
    pub async fn lease(&self, id: LeaseId) -> Result<Option<LeaseStatus>, ClientError> {
        let mut attempts = Attempts::new(false);
        let _turn = self.acquire_permit(&attempts).await?;
        let request = Request::Lease { id, ask: LeaseRequest::TimeToLive };
        let reply = self.execute(&request, EndpointChoice::Leader, &mut attempts).await?;
        lease_in(read_answer(reply.response))
    }

    /// Returns a lease as stored in the state of any replica: with the time left at its last
    /// checkpoint, if there was one. Equal states return the same.
    #[doc(hidden)]
    pub async fn stale_lease(&self, id: LeaseId) -> Result<Option<LeaseStatus>, ClientError> {
        let query = Query::Lease { id, keys: false, after: Bytes::new() };
        lease_in(self.query(&query, Consistency::Stale).await.map(|(answer, _)| answer))
    }
}

fn lease_in(answer: Result<Answer, ClientError>) -> Result<Option<LeaseStatus>, ClientError> {
    match answer {
        Ok(answer) => Ok(answer.leases.into_iter().next()),
        Err(error) if error.refusal() == Some(Refusal::LeaseNotFound) => Ok(None),
        Err(error) => Err(error),
    }
}
