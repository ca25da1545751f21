//! Clients' requests that wait for their responses.
//!
//! This table passes each request to the replica under a unique ID, and keeps a slot for the
//! response, which arrives some turns later. It also limits the requests in flight: their number
//! per connection, and their memory, which counts against the node's budget.
//! Beyond these limits the client is told "busy, retry after …" at once, before anything is stored
//! for it.
//!
//! Within these limits, a write waits if the cluster cannot accept it yet. A large write waits for
//! its turn (`write_gate`). Any write is submitted again if the replica reports that it is busy,
//! which means that nothing was written. Both kinds of waiting end before the client's timeout.
//!
//! If a client disconnects, the library drops the call. The table then informs the replica that the
//! response is not needed, and frees the slot.
//!
//! Slots are reused, and each request ID contains a generation number. So a late response to a
//! forgotten request ID is discarded and never reaches the wrong client.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures::future::Either;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};

use super::inbox::{Arrival, Arrivals, Inbox};
use super::scheduling::ThreadLoad;
use crate::peer::WireFormat;
use kvraft_core_api::SignedCommand;
use kvraft_grpc::read_batcher::ReadBatcher;
use kvraft_kv::Command;
use kvraft_kv::auth::Envelope;
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_net::memory_budget::{MemoryBudget, Reservation};
use kvraft_net::pacer::Pacer;
use kvraft_net::trace;
use kvraft_rpc::client_messages::{request_size, response_size};
use kvraft_types::limits::ledger::{CallKind, Class};
use kvraft_types::limits::max_wait;
use kvraft_types::{RequestId, Term, TraceContext};
use own_sessions::OwnSessions;
use write_counts::WriteCounts;
use write_gate::{LARGE_WRITE_BYTES, WriteGate, WritePermit};

mod own_sessions;
mod write_counts;
mod write_gate;

/// Maximum number of requests in flight on one connection, including writes that wait.
const MAX_OF_CONNECTION: usize = 4096;

/// Retry delay returned when too many requests are in flight.
const RETRY_AFTER_MILLIS: u32 = 20;

/// Memory of a request besides its bytes, and the size up to which that covers its response.
const REQUEST_BYTES: usize = 2 << 10;

/// Maximum delay before a write is submitted again. The replica determines the first delay, and
/// each further one is twice as long.
const MAX_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Debug)]
enum Slot {
    Free,
    Waiting { waker: Option<Waker>, is_prepaid: bool },
    Answered { response: Response, _memory: Option<Reservation> },
}

/// Clients' requests in flight, and the limits for them.
#[derive(Debug)]
pub struct InFlightRequests {
    inbox: Rc<Arrivals>,
    slots: RefCell<Vec<(u32, Slot)>>,
    free: RefCell<Vec<u32>>,
    waiting: Cell<usize>,
    pub(crate) budget: Arc<MemoryBudget>,
    pub(crate) pacer: Pacer,
    write_gate: Rc<WriteGate>,
    closed: Cell<bool>,
    pub(crate) writes: WriteCounts,
    pub(crate) own_sessions: OwnSessions,
    /// Term of the known leader, for the clients that wait for a new one.
    pub(crate) leader_term: watch::Sender<Option<Term>>,
}

/// Number of requests in flight on one connection.
#[derive(Debug, Default)]
pub struct ConnectionShare {
    waiting: Cell<usize>,
    /// True if the connection's server has admitted each request, with the memory of its response.
    is_prepaid: bool,
}

impl ConnectionShare {
    pub(crate) fn prepaid() -> ConnectionShare {
        ConnectionShare { waiting: Cell::new(0), is_prepaid: true }
    }
}

impl InFlightRequests {
    /// Creates a table that passes requests to `inbox`.
    pub fn new<C: WireFormat>(inbox: Rc<Inbox<C>>, budget: Arc<MemoryBudget>) -> InFlightRequests {
        InFlightRequests {
            inbox: inbox.arrivals(),
            slots: RefCell::default(),
            free: RefCell::default(),
            waiting: Cell::new(0),
            budget,
            pacer: Pacer::default(),
            write_gate: Rc::default(),
            closed: Cell::new(false),
            writes: WriteCounts::default(),
            own_sessions: OwnSessions::default(),
            leader_term: watch::Sender::default(),
        }
    }

    /// Sends the requests of `batcher` through this table.
    pub(crate) async fn confirm_reads(self: Rc<Self>, batcher: Rc<ReadBatcher>) {
        // The waiting reads have been admitted already.
        let share = Rc::new(ConnectionShare::prepaid());
        batcher.run(|read, timeout| self.request(&share, read, timeout)).await;
    }

    /// Reserves the memory of a response. If there is none, returns the response that says so. That
    /// of a write is never a refusal, because the write has been applied.
    pub(crate) fn reserve_response(&self, response: Response) -> (Response, Option<Reservation>) {
        let bytes = response_size(&response);
        if bytes <= REQUEST_BYTES {
            return (response, None);
        }
        let (memory, otherwise) = match response {
            Response::Answer(_) => (
                self.budget.try_hold(Class::Modest, bytes),
                busy("this node has no memory left for the answer"),
            ),
            Response::Written(_) => (
                (self.budget.try_hold(Class::Modest, bytes))
                    .or_else(|| self.budget.try_reserve(Class::Output, bytes)),
                Response::Unknown("this node had no memory left for the write's result".into()),
            ),
            Response::Member(_) | Response::Refused { .. } | Response::Unknown(_) => {
                return (response, None);
            }
        };
        (if memory.is_some() { response } else { otherwise }, memory)
    }

    pub(crate) fn report_leader(&self, term: Option<Term>) {
        self.leader_term.send_if_modified(|known| std::mem::replace(known, term) != term);
    }

    /// Number of requests in flight.
    pub fn waiting(&self) -> usize {
        self.waiting.get()
    }

    /// Size in bytes of the large writes that have begun. A new write may have to wait for them.
    pub(crate) fn large_write_bytes(&self) -> usize {
        self.write_gate.bytes()
    }

    /// True if new requests are refused.
    pub fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Refuses all further requests and the writes that are still waiting.
    pub fn close(&self) {
        self.closed.set(true);
        self.write_gate.wake_all();
    }

    /// Counts a request of `size` bytes against the limits, until the result is dropped.
    pub(crate) fn reserve(
        self: &Rc<InFlightRequests>,
        share: &Rc<ConnectionShare>,
        size: usize,
        is_freeing: impl FnOnce() -> bool,
    ) -> Result<ResponseFuture, Response> {
        if self.closed.get() {
            return Err(stopping());
        }
        let _memory = match share.is_prepaid {
            true => None,
            false => Some(self.admit(share, size, is_freeing)?),
        };
        share.waiting.set(share.waiting.get() + 1);
        self.waiting.set(self.waiting.get() + 1);
        let (in_flight, share) = (self.clone(), share.clone());
        let _load = ThreadLoad::add_request();
        Ok(ResponseFuture { in_flight, share, request_id: None, _memory, _load, write: None })
    }

    fn admit(
        &self,
        share: &ConnectionShare,
        size: usize,
        is_freeing: impl FnOnce() -> bool,
    ) -> Result<Reservation, Response> {
        let class = Class::of_call(CallKind::Short, share.waiting.get());
        let why = if share.waiting.get() >= MAX_OF_CONNECTION {
            "too many requests are in flight on this connection"
        } else if let Some(memory) = self.budget.try_hold(class, REQUEST_BYTES + size) {
            return Ok(memory);
        } else if is_freeing()
            && let Some(memory) = self.budget.try_hold(Class::Freeing, REQUEST_BYTES + size)
        {
            return Ok(memory);
        } else {
            "this node has no memory left for the request"
        };
        Err(busy(why))
    }

    /// Submits a request. The returned future resolves to the response. If it is dropped, the
    /// request is forgotten.
    pub fn submit(
        self: &Rc<InFlightRequests>,
        share: &Rc<ConnectionShare>,
        request: Request,
        timeout: Duration,
    ) -> Result<ResponseFuture, Response> {
        let (size, trace) = (request_size(&request), trace::current());
        let mut answer = self.reserve(share, size, || is_freeing(&request))?;
        answer.write = matches!(request, Request::Write { .. }).then(|| {
            self.writes.begun.update(|count| count + 1);
            let permit = (size > LARGE_WRITE_BYTES).then(|| self.write_gate.enqueue(size));
            Box::new(RetryableWrite {
                request: request.clone(),
                trace,
                deadline: Instant::now() + max_wait(timeout),
                time_to_finish: timeout - max_wait(timeout),
                permit,
                backoff: Duration::ZERO,
                timer: None,
            })
        });
        if answer.write.as_mut().is_none_or(|write| write.may_begin(None)) {
            answer.request_id = Some(self.enqueue(share, request, timeout, trace));
        }
        Ok(answer)
    }

    /// Same as [`InFlightRequests::submit`], with a refusal as the response.
    pub(crate) fn request(
        self: &Rc<InFlightRequests>,
        share: &Rc<ConnectionShare>,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Response> + use<> {
        match self.submit(share, request, timeout) {
            Ok(response) => Either::Left(response),
            Err(refusal) => Either::Right(std::future::ready(refusal)),
        }
    }

    fn enqueue(
        &self,
        share: &ConnectionShare,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    ) -> RequestId {
        let request_id = self.open_slot(share.is_prepaid);
        self.inbox.push(Arrival::Client { ticket: request_id, request, timeout, trace });
        request_id
    }

    /// Delivers a response. The client may have disconnected.
    pub fn answer(&self, request_id: RequestId, response: Response) {
        let mut slots = self.slots.borrow_mut();
        let Some((generation, slot)) = slots.get_mut(index(request_id)) else { return };
        if *generation == generation_of(request_id)
            && let Slot::Waiting { waker, is_prepaid } = slot
        {
            let waker = waker.take();
            let (response, _memory) =
                if *is_prepaid { (response, None) } else { self.reserve_response(response) };
            *slot = Slot::Answered { response, _memory };
            waker.into_iter().for_each(Waker::wake);
        }
    }

    fn open_slot(&self, is_prepaid: bool) -> RequestId {
        let mut slots = self.slots.borrow_mut();
        let at = self.free.borrow_mut().pop().unwrap_or_else(|| {
            slots.push((0, Slot::Free));
            slots.len() as u32 - 1
        });
        let (generation, slot) = &mut slots[at as usize];
        *generation = generation.wrapping_add(1);
        *slot = Slot::Waiting { waker: None, is_prepaid };
        RequestId(u64::from(*generation) << 32 | u64::from(at))
    }

    /// Takes the response to `request_id`, if there is one, and frees its slot.
    fn take(&self, request_id: RequestId, waker: &Waker) -> Poll<Response> {
        let mut slots = self.slots.borrow_mut();
        let (_, slot) = &mut slots[index(request_id)];
        if let Slot::Waiting { waker: waiting, .. } = slot {
            *waiting = Some(waker.clone());
            return Poll::Pending;
        }
        let Slot::Answered { response, .. } = std::mem::replace(slot, Slot::Free) else {
            unreachable!("only its own request frees a slot")
        };
        self.free.borrow_mut().push(index(request_id) as u32);
        Poll::Ready(response)
    }

    /// Frees the slot of `request_id`, whose response is not needed.
    fn forget(&self, request_id: RequestId) {
        let slot = std::mem::replace(&mut self.slots.borrow_mut()[index(request_id)].1, Slot::Free);
        self.free.borrow_mut().push(index(request_id) as u32);
        if matches!(slot, Slot::Waiting { .. }) {
            self.inbox.push(Arrival::Forget { ticket: request_id });
        }
    }
}

/// True if a request frees something, or keeps a lease alive.
pub(crate) fn is_freeing(request: &Request) -> bool {
    match request {
        Request::Write { command } => {
            let command = Command::decode(Envelope::open(SignedCommand::strip(command)).command);
            command.is_ok_and(|command| command.operation.cost() == 0)
        }
        Request::Lease { .. } => true,
        Request::Read { .. } | Request::Member(_) => false,
    }
}

fn index(request_id: RequestId) -> usize {
    (request_id.0 & u64::from(u32::MAX)) as usize
}

fn generation_of(request_id: RequestId) -> u32 {
    (request_id.0 >> 32) as u32
}

/// Returns a refusal with the given message.
pub fn refused(why: RefusalReason, message: &str) -> Response {
    Response::Refused { why, message: message.to_owned() }
}

fn busy(message: &str) -> Response {
    refused(RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS }, message)
}

fn stopping() -> Response {
    refused(RefusalReason::Stopping, "this node is stopping; try another node")
}

/// Future response to a request.
#[derive(Debug)]
pub struct ResponseFuture {
    in_flight: Rc<InFlightRequests>,
    share: Rc<ConnectionShare>,
    /// `None` while a write waits, and after the response was taken.
    request_id: Option<RequestId>,
    _memory: Option<Reservation>,
    _load: ThreadLoad,
    write: Option<Box<RetryableWrite>>,
}

/// Data for submitting a write later or again.
#[derive(Debug)]
struct RetryableWrite {
    request: Request,
    trace: Option<TraceContext>,
    /// End of all waiting, and the time that its client has left then.
    deadline: Instant,
    time_to_finish: Duration,
    /// Place of a large write in the queue.
    permit: Option<WritePermit>,
    /// Last delay; zero before the first.
    backoff: Duration,
    /// Ends the current delay, or otherwise the time for the write.
    timer: Option<Pin<Box<Sleep>>>,
}

impl RetryableWrite {
    fn may_begin(&mut self, waker: Option<&Waker>) -> bool {
        self.permit.as_mut().is_none_or(|permit| permit.try_start(waker))
    }

    /// Schedules another attempt after the replica was busy and wrote nothing. Returns false if the
    /// deadline comes first.
    fn schedule_retry(&mut self, retry_after_millis: u32) -> bool {
        let first = Duration::from_millis(retry_after_millis.into());
        self.backoff = (self.backoff * 2).max(first).min(MAX_BACKOFF);
        let end = Instant::now() + self.backoff;
        if end >= self.deadline {
            return false;
        }
        if let Some(permit) = &mut self.permit {
            permit.requeue();
        }
        self.timer = Some(Box::pin(sleep_until(end)));
        true
    }

    /// Waits until the write may be submitted. Returns the remaining time, or `None` if the
    /// deadline has passed.
    fn poll_begin(&mut self, cx: &mut Context<'_>) -> Poll<Option<Duration>> {
        loop {
            let deadline = self.deadline;
            let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
            let is_pause = timer.deadline() < deadline;
            if timer.as_mut().poll(cx).is_pending() {
                if !is_pause && self.may_begin(Some(cx.waker())) {
                    let left = deadline.saturating_duration_since(Instant::now());
                    return Poll::Ready(Some(left + self.time_to_finish));
                }
                return Poll::Pending;
            }
            if !is_pause {
                return Poll::Ready(None);
            }
            self.timer = None;
        }
    }
}

impl Future for ResponseFuture {
    type Output = Response;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let ResponseFuture { in_flight, share, request_id, write, .. } = self.get_mut();
        loop {
            if let Some(asked) = *request_id {
                let response = ready!(in_flight.take(asked, cx.waker()));
                *request_id = None;
                let Some(write) = write else { return Poll::Ready(response) };
                match &response {
                    Response::Refused {
                        why: RefusalReason::Busy { retry_after_millis }, ..
                    } if write.schedule_retry(*retry_after_millis) => {}
                    _ => {
                        if let (Some(permit), Response::Written(_)) = (&mut write.permit, &response)
                        {
                            permit.on_success();
                        }
                        in_flight.writes.count(&response);
                        return Poll::Ready(response);
                    }
                }
            }
            if in_flight.is_closed() {
                return Poll::Ready(stopping());
            }
            let Some(write) = write else { return Poll::Pending };
            let Some(left) = ready!(write.poll_begin(cx)) else {
                return Poll::Ready(busy("the write timed out while waiting behind other writes"));
            };
            *request_id = Some(in_flight.enqueue(share, write.request.clone(), left, write.trace));
        }
    }
}

impl Drop for ResponseFuture {
    fn drop(&mut self) {
        let in_flight = &self.in_flight;
        self.share.waiting.set(self.share.waiting.get() - 1);
        in_flight.waiting.set(in_flight.waiting.get() - 1);
        in_flight.writes.ended.update(|count| count + u64::from(self.write.is_some()));
        self.request_id.into_iter().for_each(|request_id| in_flight.forget(request_id));
    }
}

#[cfg(test)]
mod tests;
