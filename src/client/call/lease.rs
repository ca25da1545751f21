//! Requests about leases.

use bytes::Bytes;

use super::{Attempts, ClientError, EndpointChoice};
use crate::Client;
use kvraft_kv::{Answer, LeaseStatus, Query, Refusal};
use kvraft_protocol::{Consistency, LeaseRequest, Request, Response};
use kvraft_types::LeaseId;

impl Client {
    /// Returns the remaining time of a lease, which only the leader knows, or `None` if the lease
    /// does not exist.
    #[doc(hidden)]
    pub async fn lease(&self, id: LeaseId) -> Result<Option<LeaseStatus>, ClientError> {
        let mut attempts = Attempts::new(false);
        let _turn = self.acquire_permit(&attempts).await?;
        let request = Request::Lease { id, ask: LeaseRequest::TimeToLive };
        match self.execute(&request, EndpointChoice::Leader, &mut attempts).await?.response {
            Response::Answer(bytes) => match Answer::decode(&bytes) {
                Ok(Answer { refused: Some(Refusal::LeaseNotFound), .. }) => Ok(None),
                Ok(Answer { refused: Some(why), .. }) => Err(ClientError::Refused(why.into())),
                Ok(answer) => Ok(answer.leases.into_iter().next()),
                Err(error) => {
                    Err(ClientError::Refused(format!("malformed response: {error}").into()))
                }
            },
            _ => Err(ClientError::Refused("the node sent an unexpected response".into())),
        }
    }

    /// Returns a lease as stored in the state of any replica: with the time left at its last
    /// checkpoint, if there was one. Equal states return the same.
    #[doc(hidden)]
    pub async fn stale_lease(&self, id: LeaseId) -> Result<Option<LeaseStatus>, ClientError> {
        let query = Query::Lease { id, keys: false, after: Bytes::new() };
        match self.query(&query, Consistency::Stale).await {
            Ok((answer, _)) => Ok(answer.leases.into_iter().next()),
            Err(error) if error.refusal() == Some(Refusal::LeaseNotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
