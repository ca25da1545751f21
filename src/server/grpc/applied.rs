//! Result of a write that has been applied, after which its call can no longer be refused.
//!
//! # The problem
//! A client repeats a write that was refused, because a refusal means that it had no effect. But a
//! call often has work left after its write: it waits for the local state, reads the deleted
//! values, or needs memory for its response. Each of these steps can be refused in turn.
//!
//! # The rule
//! A write returns its result as [`Applied`]. Later steps get at the result only through its
//! methods, which turn every error into an [`UnknownOutcome`].

use bytes::Buf;
use tonic::Status;

use super::admission::CallPermit;
use super::response::{Framed, Reply};
use super::status;

/// See the [module](self).
#[must_use = "a call that has written must answer through this value"]
#[derive(Debug)]
pub struct Applied<T>(T);

/// Error that does not claim that the write had no effect.
#[derive(Debug)]
pub struct UnknownOutcome(Status);

impl UnknownOutcome {
    /// Creates an error whose text is none of etcd's refusals.
    pub fn explained(text: &'static str) -> UnknownOutcome {
        UnknownOutcome(Status::unknown(text))
    }
}

impl From<Status> for UnknownOutcome {
    fn from(_: Status) -> UnknownOutcome {
        // etcd's clients know that this text leaves the outcome open.
        UnknownOutcome(status::timed_out())
    }
}

impl From<UnknownOutcome> for Status {
    fn from(UnknownOutcome(status): UnknownOutcome) -> Status {
        status
    }
}

impl<T> Applied<T> {
    pub fn new(result: T) -> Applied<T> {
        Applied(result)
    }

    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Applied<U> {
        Applied(convert(self.0))
    }

    pub fn try_map<U>(
        self,
        convert: impl FnOnce(T) -> Result<U, Status>,
    ) -> Result<Applied<U>, UnknownOutcome> {
        Ok(Applied(convert(self.0)?))
    }

    /// Continues the call with steps that may fail.
    pub async fn then<U>(
        self,
        steps: impl AsyncFnOnce(T) -> Result<U, UnknownOutcome>,
    ) -> Result<Applied<U>, UnknownOutcome> {
        steps(self.0).await.map(Applied)
    }

    /// Returns the result of a write that only prepares the one that the client has asked for. Its
    /// effect must be harmless and end by itself.
    pub fn into_preparation(self) -> T {
        self.0
    }
}

impl<T> Applied<Option<T>> {
    /// Returns `verdict` if the write has turned out to leave nothing behind.
    pub fn or_verdict(self, verdict: impl FnOnce() -> Status) -> Result<Applied<T>, Status> {
        self.0.map(Applied).ok_or_else(verdict)
    }
}

impl<A: Reply> Reply for Applied<A> {
    fn framed(self) -> Result<Framed, Status> {
        Ok(self.try_map(A::framed)?.0)
    }

    fn copied_bytes(&self) -> usize {
        self.0.copied_bytes()
    }

    fn into_response(self, permit: &CallPermit) -> Result<Framed, Status> {
        let response = self.framed()?;
        permit.hold_result(response.remaining()).map_err(UnknownOutcome::from)?;
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::admission::permit_within;
    use kvraft_net::memory_budget::MemoryBudget;
    use kvraft_schema::pb::{etcdserverpb as pb, mvccpb};
    use kvraft_types::limits::ledger::Class;

    const TIMED_OUT: &str = "etcdserver: request timed out";

    #[test]
    fn a_refusal_after_the_write_leaves_the_outcome_open() {
        let later_step = Applied::new(()).then(async |()| Err::<(), _>(status::no_leader().into()));
        let error = Status::from(later_step.now_or_never().unwrap().unwrap_err());
        assert_eq!(error.message(), TIMED_OUT);
    }

    #[test]
    fn a_result_has_room_where_a_read_has_none_and_is_never_refused() {
        let budget = MemoryBudget::new(8 << 20);
        let _full = [8, 8, 3].map(|parts| budget.try_reserve(Class::Large, parts << 18).unwrap());
        let previous = mvccpb::KeyValue { value: vec![0; 600 << 10].into(), ..Default::default() };
        let response = pb::PutResponse { header: None, prev_kv: Some(previous) };
        let permits = [0; 3].map(|_| permit_within(&budget, "Put"));
        let read = response.clone().into_response(&permits[0]).err().unwrap();
        assert_eq!(read.message(), "etcdserver: too many requests");
        assert!(Applied::new(response.clone()).into_response(&permits[1]).is_ok());
        let beyond = Applied::new(response).into_response(&permits[2]).err().unwrap();
        assert_eq!(beyond.message(), TIMED_OUT);
    }
}
