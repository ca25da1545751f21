//! Resources that a call holds, from its first byte until its answer is taken.
//!
//! # The rule
//! Each call takes one of a limited number of slots, and [`CALL_BYTES`] of the node's
//! [budget](kvraft_net::memory_budget). Most calls need nothing else. A larger message needs a
//! reservation of its own:
//!
//! | message | is reserved | if there is no room |
//! |---|---|---|
//! | request | when its length is known | it waits, or is refused if too many do |
//! | response to a read | when it is made | it is dropped, and made again when there is room |
//! | result of a write | when it is made | the [outcome is unknown](crate::applied) |
//! | message of a stream | before it is encoded | the stream waits |
//!
//! A refused call has no slot. Its response head waits in the library, limited by the number of
//! calls that each connection may have.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::status;
use kvraft_net::memory_budget::{MemoryBudget, Reservation, SMALL_BYTES};
use kvraft_net::pacer::Pacer;
use kvraft_net::stall_timer::tight_timeout;

/// Memory of a call: its task, its state in the libraries, and messages of [`INCLUDED_BYTES`].
const CALL_BYTES: usize = 12 << 10;

/// Size up to which a message needs no reservation of its own.
const INCLUDED_BYTES: usize = 2 << 10;

/// Time for which a request waits for room. Same as the timeout of a call.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Number of threads that work on requests. More would only compete for the CPUs.
const THREADS: usize = 2;

/// Memory of a connection outside the budget: its task, and the buffers of the libraries.
const CONNECTION_BYTES: usize = 48 << 10;

/// Limits shared by all sockets of the server.
pub struct AdmissionControl {
    calls: Arc<Semaphore>,
    threads: Arc<Semaphore>,
    pub budget: Arc<MemoryBudget>,
    pub pacer: Pacer,
}

/// Resources held by one call. All parts of the call share them.
pub struct CallPermit {
    admission: Arc<AdmissionControl>,
    request: Mutex<Option<Reservation>>,
    response: Mutex<Option<Reservation>>,
    is_unary: AtomicBool,
    _memory: Reservation,
    _slot: OwnedSemaphorePermit,
}

impl AdmissionControl {
    /// Sets a limit of `calls` concurrent calls.
    pub fn new(calls: usize, budget: Arc<MemoryBudget>) -> Arc<AdmissionControl> {
        let [calls, threads] = [calls, THREADS].map(|count| Arc::new(Semaphore::new(count)));
        Arc::new(AdmissionControl { calls, threads, budget, pacer: Pacer::default() })
    }

    /// Returns the number of connections that together take twice the budget.
    pub fn max_connections(&self) -> usize {
        self.budget.limit() / CONNECTION_BYTES * 2
    }

    /// Admits a call if there is room for it.
    pub fn admit(self: &Arc<Self>) -> Result<Arc<CallPermit>, Status> {
        let slot = Arc::clone(&self.calls).try_acquire_owned();
        Ok(Arc::new(CallPermit {
            _slot: slot.map_err(|_| status::too_many_requests())?,
            _memory: self.budget.try_reserve(CALL_BYTES).ok_or_else(status::too_many_requests)?,
            admission: Arc::clone(self),
            request: Mutex::default(),
            response: Mutex::default(),
            is_unary: AtomicBool::new(false),
        }))
    }

    /// Returns the number of free slots and of used bytes.
    #[cfg(test)]
    pub fn usage(&self) -> (usize, usize) {
        (self.calls.available_permits(), self.budget.used())
    }
}

impl CallPermit {
    pub fn budget(&self) -> &Arc<MemoryBudget> {
        &self.admission.budget
    }

    /// Waits for the turn of a step that handles this many bytes, unless they are few.
    pub async fn pace(&self, bytes: usize) {
        if bytes > SMALL_BYTES {
            self.admission.pacer.turn(bytes).await;
        }
    }

    /// Runs a step that cannot be divided on another thread, as soon as one is free.
    pub async fn offload<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let thread = Arc::clone(&self.admission.threads).acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            step()
        });
        done.await.map_err(|error| Status::internal(error.to_string()))
    }

    /// Reserves room for a request of this length, unless the call has it already.
    pub fn hold_request(&self, length: usize) -> Result<(), Status> {
        match length <= INCLUDED_BYTES || self.try_grow(&self.request, length) {
            true => Ok(()),
            false => Err(status::too_many_requests()),
        }
    }

    /// Same as [`CallPermit::hold_request`], but waits for room. Up to `window` bytes of the
    /// request arrive meanwhile.
    pub async fn wait_for_request(&self, length: usize, window: usize) -> Result<(), Status> {
        if self.hold_request(length).is_ok() {
            return Ok(());
        }
        let arriving = self.budget().try_reserve_while_waiting(length.min(window));
        let _arriving = arriving.ok_or_else(status::too_many_requests)?;
        Box::pin(self.wait_for_room(&self.request, length, REQUEST_TIMEOUT)).await
    }

    /// Waits for the next `part` of a request of this length. Refuses a large request whose client
    /// has stopped sending while others need its room.
    pub async fn next_part<T>(
        &self,
        length: usize,
        part: impl Future<Output = T>,
    ) -> Result<T, Status> {
        if length <= SMALL_BYTES {
            return Ok(part.await);
        }
        tokio::select! {
            biased;
            part = part => Ok(part),
            () = Box::pin(tight_timeout(self.budget())) => Err(status::too_many_requests()),
        }
    }

    pub fn release_request(&self) {
        lock(&self.request).take();
    }

    /// Reserves room for the response to a call that has had no effect.
    pub fn hold_response(&self, bytes: usize) -> Result<(), Status> {
        match bytes <= INCLUDED_BYTES || self.try_grow(&self.response, bytes) {
            true => Ok(()),
            false => Err(status::too_many_requests()),
        }
    }

    /// Reserves room for the result of a write.
    pub fn hold_result(&self, bytes: usize) -> Result<(), Status> {
        if self.hold_response(bytes).is_err() {
            let room = self.budget().try_reserve_result(bytes);
            *lock(&self.response) = Some(room.ok_or_else(status::too_many_requests)?);
        }
        Ok(())
    }

    /// Returns an answer for which the call holds room. If there is none, it drops the answer,
    /// waits for at most `timeout`, and reads again. So a read that waits takes no memory.
    pub async fn read_with_room<A>(
        &self,
        timeout: Duration,
        size: impl Fn(&A) -> usize,
        read: impl AsyncFn() -> Result<A, Status>,
    ) -> Result<A, Status> {
        let mut has_waited = false;
        loop {
            let answer = read().await?;
            let bytes = size(&answer);
            match self.hold_response(bytes) {
                Ok(()) => return Ok(answer),
                Err(refusal) if has_waited => return Err(refusal),
                Err(_) => drop(answer),
            }
            // The range may grow in the meantime.
            let wanted = bytes + bytes / 8;
            Box::pin(self.wait_for_room(&self.response, wanted, timeout)).await?;
            has_waited = true;
        }
    }

    /// Records that the answer is a single message, not a stream.
    pub fn mark_unary(&self) {
        self.is_unary.store(true, Ordering::Relaxed);
    }

    pub fn is_unary(&self) -> bool {
        self.is_unary.load(Ordering::Relaxed)
    }

    fn try_grow(&self, place: &Mutex<Option<Reservation>>, bytes: usize) -> bool {
        lock(place).get_or_insert_with(|| self.budget().nothing()).try_grow(bytes)
    }

    async fn wait_for_room(
        &self,
        place: &Mutex<Option<Reservation>>,
        bytes: usize,
        timeout: Duration,
    ) -> Result<(), Status> {
        lock(place).take();
        let room = tokio::time::timeout(timeout, Arc::clone(self.budget()).reserve(bytes)).await;
        *lock(place) = Some(room.map_err(|_| status::too_many_requests())?);
        Ok(())
    }
}

fn lock(place: &Mutex<Option<Reservation>>) -> MutexGuard<'_, Option<Reservation>> {
    place.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the permit of a call that has a budget to itself.
#[cfg(test)]
pub fn test_permit() -> Arc<CallPermit> {
    AdmissionControl::new(1, MemoryBudget::new(1 << 30)).admit().unwrap()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(20);
    const MIB: usize = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn a_read_without_room_waits_and_reads_again() {
        let admission = AdmissionControl::new(10, MemoryBudget::new(8 * MIB));
        let other = admission.budget.try_reserve(4 * MIB);
        let permit = admission.admit().unwrap();
        let reads = Cell::new(0);
        let read = async || {
            reads.update(|count| count + 1);
            Ok(3 * MIB)
        };
        let refused = permit.read_with_room(TIMEOUT, |bytes| *bytes, read).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: too many requests");
        assert_eq!(admission.usage(), (9, 4 * MIB + CALL_BYTES));
        let mut waiting = pin!(permit.read_with_room(TIMEOUT, |bytes| *bytes, read));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(other);
        assert_eq!((waiting.await.unwrap(), reads.get()), (3 * MIB, 3));
    }

    #[test]
    fn small_calls_are_admitted_when_large_requests_are_refused() {
        let admission = AdmissionControl::new(10, MemoryBudget::new(8 * MIB));
        let permits = [0; 4].map(|_| admission.admit().unwrap());
        let held = permits.each_ref().map(|permit| permit.hold_request(2 * MIB).is_ok());
        assert_eq!(held, [true, true, false, false]);
        assert!(admission.admit().unwrap().hold_request(10_000).is_ok());
        drop(permits);
        assert_eq!(admission.usage(), (10, 0));
    }
}
