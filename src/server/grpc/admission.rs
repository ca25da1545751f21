//! Limits on the resources that calls hold, from their first byte until their answer is taken.
//!
//! `node/in_flight.rs` has a further limit, which covers the native protocol too.
//!
//! # The problem
//! A client can send requests and never read the answers. Each answer then stays in memory for as
//! long as the client is connected, and a single answer may contain the whole store.
//!
//! # The rule
//! Each call takes one of a limited number of slots. It keeps it until the last byte of its answer
//! has left for the client, or the call is cancelled. A small answer needs nothing else: all small
//! answers together take at most the number of slots times [`SMALL_RESPONSE_BYTES`]. A larger
//! answer takes its bytes from a budget before it is handed out, and returns them with its slot. If
//! too few bytes are left, it waits for as long as its caller would. The answers that wait have a
//! budget of the same size; an answer that exceeds it is discarded and its call refused. An answer
//! that is larger than the whole budget takes all of it, and only one such answer can wait.
//!
//! # Caveats
//! An answer counts only when it is complete; `query_offload.rs` limits how many are being made. A
//! refused call has no slot. Its response head waits in the library, limited by the number of calls
//! that each connection may have.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::status;

/// Maximum size in bytes of an answer that does not count against the budget.
pub const SMALL_RESPONSE_BYTES: usize = 16 << 10;

/// Limits shared by all sockets of the server.
pub struct AdmissionControl {
    calls: Arc<Semaphore>,
    /// Free bytes for answers that are handed out.
    unread: Arc<Semaphore>,
    /// Free bytes for answers that wait to be handed out.
    waiting: Semaphore,
    budget: u32,
}

/// Resources held by one call. All parts of the call share them.
pub struct CallPermit {
    admission: Arc<AdmissionControl>,
    /// Share of the budget for a large answer. Unset until there is an answer, and always for a
    /// stream.
    response_bytes: OnceLock<Option<OwnedSemaphorePermit>>,
    /// Share of the budget for the data that a stream still has to send.
    stream_bytes: OnceLock<OwnedSemaphorePermit>,
    _slot: OwnedSemaphorePermit,
}

impl AdmissionControl {
    /// Sets limits of `calls` concurrent calls and `budget` bytes of large answers.
    pub fn new(calls: usize, budget: u32) -> AdmissionControl {
        AdmissionControl {
            calls: Arc::new(Semaphore::new(calls)),
            unread: Arc::new(Semaphore::new(budget as usize)),
            waiting: Semaphore::new(budget as usize),
            budget,
        }
    }

    /// Admits a call if a slot is free.
    pub fn admit(self: &Arc<Self>) -> Result<Arc<CallPermit>, Status> {
        let slot = Arc::clone(&self.calls).try_acquire_owned();
        let slot = slot.map_err(|_| status::too_many_requests())?;
        Ok(Arc::new(CallPermit {
            admission: Arc::clone(self),
            response_bytes: OnceLock::new(),
            stream_bytes: OnceLock::new(),
            _slot: slot,
        }))
    }

    /// Returns the number of free slots and of free bytes.
    #[cfg(test)]
    pub fn free(&self) -> (usize, usize) {
        (self.calls.available_permits(), self.unread.available_permits())
    }
}

impl CallPermit {
    /// Reserves room for an answer of one message that is about to be handed out. Waits for at most
    /// `timeout`.
    ///
    /// # Errors
    /// Too many bytes wait already, or there was no room in time.
    pub async fn reserve_response(&self, bytes: usize, timeout: Duration) -> Result<(), Status> {
        let share = match bytes > SMALL_RESPONSE_BYTES {
            true => Some(self.admission.reserve(bytes, timeout).await?),
            false => None,
        };
        let _ = self.response_bytes.set(share);
        Ok(())
    }

    /// Reserves room for the data that a stream has to send. Waits for at most `timeout`.
    ///
    /// # Errors
    /// Same as for [`answer`](CallPermit::reserve_response).
    pub async fn reserve_stream(&self, bytes: usize, timeout: Duration) -> Result<(), Status> {
        if bytes > SMALL_RESPONSE_BYTES {
            let _ = self.stream_bytes.set(self.admission.reserve(bytes, timeout).await?);
        }
        Ok(())
    }

    /// True if the answer is a single message, not a stream.
    pub fn is_unary(&self) -> bool {
        self.response_bytes.get().is_some()
    }
}

impl AdmissionControl {
    async fn reserve(
        &self,
        bytes: usize,
        timeout: Duration,
    ) -> Result<OwnedSemaphorePermit, Status> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.budget);
        if let Ok(share) = Arc::clone(&self.unread).try_acquire_many_owned(bytes) {
            return Ok(share);
        }
        let too_many = |_| status::too_many_requests();
        let _waiting = self.waiting.try_acquire_many(bytes).map_err(too_many)?;
        // First come, first served: small answers cannot keep out a large one for ever.
        let share = Arc::clone(&self.unread).acquire_many_owned(bytes);
        match tokio::time::timeout(timeout, share).await {
            Ok(Ok(share)) => Ok(share),
            Ok(Err(_)) | Err(_) => Err(status::too_many_requests()),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);
    const BUDGET: u32 = 100 << 10;
    const HALF: usize = 50 << 10;

    #[test]
    fn small_answers_are_not_counted_and_large_ones_wait_in_order() {
        let admission = Arc::new(AdmissionControl::new(10, BUDGET));
        let ask = |bytes: usize| {
            let permit = admission.admit().unwrap();
            async move { permit.reserve_response(bytes, TIMEOUT).await.map(|()| permit) }
                .boxed_local()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let half = ask(HALF).await.unwrap_or_else(|_| panic!("the answer should fit"));
            // Larger than the whole budget, so it waits for all of it.
            let mut oversized = ask(usize::MAX);
            assert!(futures::poll!(&mut oversized).is_pending());
            let refused = ask(HALF).await.map(drop).unwrap_err();
            assert_eq!(refused.message(), "etcdserver: too many requests");
            let small = ask(SMALL_RESPONSE_BYTES).now_or_never().unwrap();
            assert!(small.is_ok_and(|permit| permit.is_unary()));
            drop(half);
            let oversized =
                oversized.await.unwrap_or_else(|_| panic!("the budget should be free now"));
            assert_eq!(admission.free(), (9, 0));
            let mut next = [ask(HALF), ask(HALF)];
            assert!(next.iter_mut().all(|it| it.now_or_never().is_none()));
            drop(oversized);
            let [first, second] = next;
            let both = (first.await, second.await);
            assert!(both.0.is_ok() && both.1.is_ok() && admission.free() == (8, 0));
            drop(both);
            assert_eq!(admission.free(), (10, BUDGET as usize));
        });
    }

    #[test]
    fn a_timed_out_reservation_is_refused_and_leaks_nothing() {
        let admission = Arc::new(AdmissionControl::new(10, BUDGET));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (first, second) = (admission.admit().unwrap(), admission.admit().unwrap());
            first.reserve_response(HALF + 1, TIMEOUT).await.unwrap();
            let soon = Duration::from_millis(10);
            assert!(second.reserve_response(HALF, soon).await.is_err());
            // A waiting answer whose client goes away.
            assert!(second.reserve_response(HALF, TIMEOUT).now_or_never().is_none());
            drop(first);
            second.reserve_response(BUDGET as usize, TIMEOUT).now_or_never().unwrap().unwrap();
        });
    }
}
