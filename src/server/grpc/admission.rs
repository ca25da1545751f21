//! Resources that a call holds, from its first byte until its answer is taken.
//!
//! # The rule
//! Each call needs a share of the node's [budget](kvraft_net::memory_budget). Its method, and the
//! other calls of its connection, decide [how soon](kvraft_types::limits::ledger) it is refused.
//! Most calls need nothing else. For larger messages a call has one reservation, its *room*, which
//! its response takes over from its request. So a call cannot keep one while it waits for another.
//!
//! | message | is reserved | if there is no room |
//! |---|---|---|
//! | request | when its length is known | it waits, or is refused if too many do |
//! | response to a read | when it is made | it is dropped, and made again when there is room |
//! | result of a write | before the write, by an estimate | the write waits |
//! | larger result than that | when it is made | the [outcome is unknown](crate::applied) |
//! | message of a stream | before it is encoded | the stream waits |
//!
//! A refused call has no share. Its response head waits in the library, limited by the number of
//! calls that each connection may have.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tonic::Status;

use super::method_kind::MethodKind;
use kvraft_net::memory_budget::{MemoryBudget, Reservation, SMALL_BYTES};
use kvraft_net::pacer::Pacer;
use kvraft_net::stall_timer::tight_timeout;
use kvraft_net::sync::lock;
use kvraft_types::limits::ledger::{CallKind, Class};
use kvraft_types::limits::{Limits, max_wait};

/// A message needs no reservation of its own up to this fraction of the memory of its call.
const INCLUDED_DIVISOR: usize = 6;

/// Number of threads that work on requests. More would only compete for the CPUs.
const THREADS: usize = 2;

/// Memory of a connection outside the budget: its task, and the buffers of the libraries.
const CONNECTION_BYTES: usize = 48 << 10;

/// Limits shared by all sockets of the server.
#[derive(Clone)]
pub struct AdmissionControl {
    threads: Arc<Semaphore>,
    pub budget: Arc<MemoryBudget>,
    pub pacer: Pacer,
    /// True once the server has asked its clients to leave.
    pub is_stopping: watch::Sender<bool>,
}

/// Admission of one connection's calls.
pub struct Admission {
    control: Arc<AdmissionControl>,
    /// Number of its open calls of each [`CallKind`].
    open: [AtomicUsize; 4],
}

/// Resources held by one call. All parts of the call share them.
pub struct CallPermit {
    connection: Arc<Admission>,
    pub method: MethodKind,
    /// Time for which the caller waits.
    pub timeout: Duration,
    room: Mutex<Option<Reservation>>,
    is_unary: AtomicBool,
    memory: Reservation,
}

impl AdmissionControl {
    pub fn new(budget: Arc<MemoryBudget>) -> Arc<AdmissionControl> {
        Arc::new(AdmissionControl {
            threads: Arc::new(Semaphore::new(THREADS)),
            pacer: Pacer::on(&budget.runtime),
            budget,
            is_stopping: watch::Sender::new(false),
        })
    }

    /// Returns a control with the same limits, and with the pacer of another thread.
    pub fn for_another_thread(&self) -> Arc<AdmissionControl> {
        Arc::new(AdmissionControl { pacer: Pacer::on(&self.budget.runtime), ..self.clone() })
    }

    /// Returns the number of connections that together take twice the budget. There is room for
    /// fewer lasting calls, so these cannot occupy all connections.
    pub fn max_connections(&self) -> usize {
        self.budget.limit() / CONNECTION_BYTES * 2
    }

    pub fn for_connection(self: &Arc<Self>) -> Arc<Admission> {
        Arc::new(Admission { control: Arc::clone(self), open: Default::default() })
    }
}

impl Admission {
    pub fn limits(&self) -> &Limits {
        &self.control.budget.limits
    }

    /// Returns the number of its open calls, and the bytes that all connections use.
    #[cfg(test)]
    pub fn usage(&self) -> (usize, usize) {
        let open = self.open.iter().map(|count| count.load(Ordering::Relaxed));
        (open.sum(), self.control.budget.used())
    }

    /// Admits a call of the method at `path` if there is room for it.
    pub fn admit(
        self: &Arc<Self>,
        path: &str,
        timeout: Duration,
    ) -> Result<Arc<CallPermit>, Status> {
        let method = MethodKind::of(path);
        let open = &self.open[method.call as usize];
        let memory = self.control.budget.admit(method.call, open.load(Ordering::Relaxed));
        let memory = memory.ok_or_else(|| method.refusal())?;
        open.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(CallPermit {
            connection: Arc::clone(self),
            method,
            timeout,
            room: Mutex::default(),
            is_unary: AtomicBool::new(false),
            memory,
        }))
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.connection.open[self.method.call as usize].fetch_sub(1, Ordering::Relaxed);
    }
}

impl CallPermit {
    pub fn budget(&self) -> &Arc<MemoryBudget> {
        &self.connection.control.budget
    }

    pub fn limits(&self) -> &Limits {
        self.connection.limits()
    }

    /// Completes when the server stops, if the call would not end by itself.
    pub async fn until_dismissed(&self) {
        let lasts = matches!(self.method.call, CallKind::Lasting | CallKind::KeepAlive);
        let mut is_stopping = self.connection.control.is_stopping.subscribe();
        let _ = is_stopping.wait_for(|is_stopping| *is_stopping && lasts).await;
    }

    /// Waits for the turn of a step that handles this many bytes, unless they are few.
    pub async fn pace(&self, bytes: usize) {
        if bytes > SMALL_BYTES {
            self.connection.control.pacer.turn(bytes).await;
        }
    }

    /// Runs a step that cannot be divided on another thread, as soon as one is free.
    pub async fn offload<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let thread = Arc::clone(&self.connection.control.threads).acquire_owned();
        let thread = tokio::time::timeout(max_wait(self.timeout), thread).await;
        let thread = thread.map_err(|_| self.method.refusal())?;
        let done = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            step()
        });
        done.await.map_err(|error| Status::internal(error.to_string()))
    }

    /// Grows the room for a message of this length. The call must have had no effect.
    pub fn hold(&self, bytes: usize) -> Result<(), Status> {
        let fits = self.is_included(bytes)
            || lock(&self.room).get_or_insert_with(|| self.no_room()).try_grow(bytes);
        if fits { Ok(()) } else { Err(self.method.refusal()) }
    }

    /// Returns the room that a message of this length does not need.
    pub fn keep_only(&self, bytes: usize) {
        match &mut *lock(&self.room) {
            Some(room) if !self.is_included(bytes) => room.shrink(bytes),
            room => *room = None,
        }
    }

    /// Waits for room for a request. Up to `window` bytes of it arrive meanwhile.
    pub async fn wait_for_request(&self, length: usize, window: usize) -> Result<(), Status> {
        if self.hold(length).is_ok() {
            return Ok(());
        }
        self.replace_room(self.budget().try_reserve(Class::Waiting, length.min(window)))?;
        Box::pin(self.wait_for_room(length)).await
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
            () = Box::pin(tight_timeout(self.budget())) => Err(self.method.refusal()),
        }
    }

    /// Grows the room for the result of a write.
    pub fn hold_result(&self, bytes: usize) -> Result<(), Status> {
        let as_output = |_| self.replace_room(self.budget().try_reserve(Class::Output, bytes));
        self.hold(bytes).or_else(as_output)
    }

    /// Waits for room for the result of a write that has not begun.
    pub async fn expect_result(&self, bytes: usize) -> Result<(), Status> {
        if self.hold_result(bytes).is_ok() {
            return Ok(());
        }
        Box::pin(self.wait_for_room(bytes)).await
    }

    /// Returns an answer for which the call holds room. If there is none, it drops the answer,
    /// waits, and reads again. So a read that waits keeps only its request.
    pub async fn read_with_room<A>(
        &self,
        size: impl Fn(&A) -> usize,
        read: impl AsyncFn() -> Result<A, Status>,
    ) -> Result<A, Status> {
        let mut has_waited = false;
        loop {
            let answer = read().await?;
            let bytes = size(&answer);
            match self.hold(bytes) {
                Ok(()) => return Ok(answer),
                Err(refusal) if has_waited => return Err(refusal),
                Err(_) => drop(answer),
            }
            // The range may grow in the meantime.
            let wanted = bytes + bytes / 8;
            Box::pin(self.wait_for_room(wanted)).await?;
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

    fn is_included(&self, bytes: usize) -> bool {
        bytes <= self.limits().call_bytes / INCLUDED_DIVISOR
    }

    fn no_room(&self) -> Reservation {
        self.budget().nothing(self.memory.class())
    }

    /// Refuses the call if there is no `room`.
    fn replace_room(&self, room: Option<Reservation>) -> Result<(), Status> {
        *lock(&self.room) = Some(room.ok_or_else(|| self.method.refusal())?);
        Ok(())
    }

    async fn wait_for_room(&self, bytes: usize) -> Result<(), Status> {
        let held = lock(&self.room).take().unwrap_or_else(|| self.no_room());
        self.replace_room(held.exchange(bytes, self.timeout).await)
    }
}

/// Returns the permit of a call of `method`, on a connection of its own.
#[cfg(test)]
pub fn permit_within(budget: &Arc<MemoryBudget>, method: &str) -> Arc<CallPermit> {
    let connection = AdmissionControl::new(Arc::clone(budget)).for_connection();
    connection.admit(&format!("/{method}"), Duration::from_secs(7)).unwrap()
}

/// Returns the permit of a call that has a budget to itself.
#[cfg(test)]
pub fn test_permit() -> Arc<CallPermit> {
    permit_within(&MemoryBudget::new(1 << 30), "Range")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;

    use tonic::Code;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(7);
    const MIB: usize = 1 << 20;

    fn fill(budget: &Arc<MemoryBudget>, class: Class) -> Vec<Reservation> {
        Vec::from_iter(std::iter::from_fn(|| budget.try_reserve(class, MIB)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_without_room_waits_and_reads_again() {
        let budget = MemoryBudget::new(32 * MIB);
        let other = fill(&budget, Class::Large);
        let permit = permit_within(&budget, "Range");
        let reads = Cell::new(0);
        let read = async || {
            reads.update(|count| count + 1);
            Ok(3 * MIB)
        };
        let refused = permit.read_with_room(|bytes| *bytes, read).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable);
        assert_eq!(budget.used(), other.len() * MIB + budget.limits.call_bytes);
        let mut waiting = pin!(permit.read_with_room(|bytes| *bytes, read));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(other);
        assert_eq!((waiting.await.unwrap(), reads.get()), (3 * MIB, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_for_the_room_of_its_result_and_is_refused_as_in_etcd() {
        let budget = MemoryBudget::new(32 * MIB);
        let others = [Class::Large, Class::Output].map(|class| fill(&budget, class));
        let permit = permit_within(&budget, "Txn");
        let refused = permit.expect_result(MIB).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: too many requests");
        let mut waiting = pin!(permit.expect_result(MIB));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(others);
        waiting.await.unwrap();
        let _again = [Class::Large, Class::Output].map(|class| fill(&budget, class));
        assert!(permit.hold_result(MIB).is_ok());
    }

    #[test]
    fn a_greedy_connection_keeps_out_neither_others_nor_its_own_unlock() {
        let control = AdmissionControl::new(MemoryBudget::new(16 * MIB));
        let [greedy, modest] = [0; 2].map(|_| control.for_connection());
        let flood = |path| Vec::from_iter(std::iter::from_fn(|| greedy.admit(path, TIMEOUT).ok()));
        let held = ["/Lock", "/Put", "/LeaseKeepAlive"].map(flood);
        assert!(greedy.admit("/Unlock", TIMEOUT).is_ok());
        for path in ["/Range", "/Put", "/Watch", "/LeaseKeepAlive", "/Status"] {
            assert!(modest.admit(path, TIMEOUT).is_ok(), "{path}");
        }
        drop(held);
        assert_eq!(control.budget.used(), 0);
    }
}
