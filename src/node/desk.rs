//! Clients' requests that wait for their responses.
//!
//! This table passes each request to the replica under a unique ID, and keeps a slot for the
//! response, which arrives some turns later. It also limits the requests in flight: their number
//! per connection, their total number, and their size in bytes. Beyond these limits the client is
//! told "busy, retry after …" at once, before anything is stored for it.
//!
//! Within these limits, a write waits if the cluster cannot accept it yet. A large write waits for
//! its turn (`write_gate`). Any write is submitted again if the replica reports that it is busy,
//! which means that nothing was written. Both kinds of waiting end with the client's timeout.
//!
//! If a client disconnects, the library drops the call. The table then informs the replica that the
//! response is not needed, and frees the slot.
//!
//! Slots are reused, and each request ID contains a generation number. So a late response to a
//! forgotten request ID is discarded and never reaches the wrong client.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use super::inbox::Inbox;
use crate::observe::trace;
use crate::replica::{Event, Refused, Request, Response};
use crate::rpc::client::request_size;
use crate::types::{Ticket, TraceContext};

mod write_gate;

use write_gate::{LARGE, Turn, WriteGate};

/// Limits for the requests in flight, including writes that wait.
#[derive(Clone, Copy, Debug)]
pub struct DeskLimits {
    pub requests: usize,
    pub requests_of_one_connection: usize,
    pub bytes: usize,
}

impl Default for DeskLimits {
    fn default() -> DeskLimits {
        DeskLimits { requests: 16_384, requests_of_one_connection: 4096, bytes: 256 << 20 }
    }
}

/// Retry delay returned when too many requests are in flight.
const RETRY_AFTER_MILLIS: u32 = 20;

/// Maximum delay before a write is submitted again. The replica determines the first delay, and
/// each further one is twice as long.
const MAX_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
enum Slot {
    Free,
    Waiting(Option<Waker>),
    Answered(Response),
}

/// Clients' requests in flight, and the limits for them.
#[derive(Debug)]
pub struct Desk {
    inbox: Rc<Inbox>,
    limits: DeskLimits,
    slots: RefCell<Vec<(u32, Slot)>>,
    free: RefCell<Vec<u32>>,
    waiting: Cell<usize>,
    bytes: Cell<usize>,
    gate: Rc<WriteGate>,
    closed: Cell<bool>,
}

/// Number of requests in flight on one connection.
#[derive(Debug, Default)]
pub struct Share {
    waiting: Cell<usize>,
}

impl Desk {
    /// Creates a table that passes requests to `inbox`.
    pub fn new(inbox: Rc<Inbox>, limits: DeskLimits) -> Desk {
        Desk {
            inbox,
            limits,
            slots: RefCell::default(),
            free: RefCell::default(),
            waiting: Cell::new(0),
            bytes: Cell::new(0),
            gate: Rc::default(),
            closed: Cell::new(false),
        }
    }

    /// Number of requests in flight.
    pub fn waiting(&self) -> usize {
        self.waiting.get()
    }

    /// True if new requests are refused.
    pub fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Refuses all further requests and the writes that are still waiting.
    pub fn close(&self) {
        self.closed.set(true);
        self.gate.wake_all();
    }

    /// Submits a request. The returned future resolves to the response. If it is dropped, the
    /// request is forgotten.
    pub fn ask(
        self: &Rc<Desk>,
        share: &Rc<Share>,
        request: Request,
        timeout: Duration,
    ) -> Result<Answer, Response> {
        if self.closed.get() {
            return Err(stopping());
        }
        let size = request_size(&request);
        if share.waiting.get() >= self.limits.requests_of_one_connection {
            return Err(busy("too many requests are in flight on this connection"));
        }
        if self.waiting.get() >= self.limits.requests || self.bytes.get() + size > self.limits.bytes
        {
            return Err(busy("too many requests are in flight on this node"));
        }
        share.waiting.set(share.waiting.get() + 1);
        self.waiting.set(self.waiting.get() + 1);
        self.bytes.set(self.bytes.get() + size);
        let (desk, share, trace) = (self.clone(), share.clone(), trace::current());
        let write = matches!(request, Request::Write { .. }).then(|| {
            let turn = (size > LARGE).then(|| self.gate.arrive(size));
            let (request, deadline) = (request.clone(), Instant::now() + timeout);
            let pause = Duration::ZERO;
            Box::new(Write { request, trace, deadline, turn, pause, timer: None })
        });
        let mut answer = Answer { desk, share, ticket: None, size, write };
        if answer.write.as_mut().is_none_or(|write| write.may_begin(None)) {
            answer.ticket = Some(self.hand_in(request, timeout, trace));
        }
        Ok(answer)
    }

    fn hand_in(&self, request: Request, timeout: Duration, trace: Option<TraceContext>) -> Ticket {
        let ticket = self.open_slot();
        self.inbox.push(Event::Client { ticket, request, timeout, trace });
        ticket
    }

    /// Delivers a response. The client may have disconnected.
    pub fn answer(&self, ticket: Ticket, response: Response) {
        if let Some((_, slot)) =
            self.slots.borrow_mut().get_mut(index(ticket)).filter(|(generation, slot)| {
                *generation == generation_of(ticket) && matches!(slot, Slot::Waiting(_))
            })
            && let Slot::Waiting(Some(waker)) = std::mem::replace(slot, Slot::Answered(response))
        {
            waker.wake();
        }
    }

    fn open_slot(&self) -> Ticket {
        let mut slots = self.slots.borrow_mut();
        let at = self.free.borrow_mut().pop().unwrap_or_else(|| {
            slots.push((0, Slot::Free));
            slots.len() as u32 - 1
        });
        let (generation, slot) = &mut slots[at as usize];
        *generation = generation.wrapping_add(1);
        *slot = Slot::Waiting(None);
        Ticket(u64::from(*generation) << 32 | u64::from(at))
    }

    /// Takes the response to `ticket`, if there is one, and frees its slot.
    fn take(&self, ticket: Ticket, waker: &Waker) -> Poll<Response> {
        let mut slots = self.slots.borrow_mut();
        let (_, slot) = &mut slots[index(ticket)];
        match std::mem::replace(slot, Slot::Free) {
            Slot::Answered(response) => {
                self.free.borrow_mut().push(index(ticket) as u32);
                Poll::Ready(response)
            }
            Slot::Waiting(_) | Slot::Free => {
                *slot = Slot::Waiting(Some(waker.clone()));
                Poll::Pending
            }
        }
    }

    /// Frees the slot of `ticket`, whose response is not needed.
    fn forget(&self, ticket: Ticket) {
        let slot = std::mem::replace(&mut self.slots.borrow_mut()[index(ticket)].1, Slot::Free);
        self.free.borrow_mut().push(index(ticket) as u32);
        if matches!(slot, Slot::Waiting(_)) {
            self.inbox.push(Event::Forget { ticket });
        }
    }
}

fn index(ticket: Ticket) -> usize {
    (ticket.0 & u64::from(u32::MAX)) as usize
}

fn generation_of(ticket: Ticket) -> u32 {
    (ticket.0 >> 32) as u32
}

/// Returns a refusal with the given message.
pub fn refused(why: Refused, message: &str) -> Response {
    Response::Refused { why, message: message.to_owned() }
}

fn busy(message: &str) -> Response {
    refused(Refused::Busy { retry_after_millis: RETRY_AFTER_MILLIS }, message)
}

fn stopping() -> Response {
    refused(Refused::Stopping, "this node is stopping; try another node")
}

/// Future response to a request.
#[derive(Debug)]
pub struct Answer {
    desk: Rc<Desk>,
    share: Rc<Share>,
    /// `None` while a write waits, and after the response was taken.
    ticket: Option<Ticket>,
    size: usize,
    write: Option<Box<Write>>,
}

/// Data for submitting a write later or again.
#[derive(Debug)]
struct Write {
    request: Request,
    trace: Option<TraceContext>,
    deadline: Instant,
    /// Place of a large write in the queue.
    turn: Option<Turn>,
    /// Last delay; zero before the first.
    pause: Duration,
    /// Ends the current delay, or otherwise the time for the write.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Write {
    fn may_begin(&mut self, waker: Option<&Waker>) -> bool {
        self.turn.as_mut().is_none_or(|turn| turn.begins(waker))
    }

    /// Schedules another attempt after the replica was busy and wrote nothing. Returns false if the
    /// deadline comes first.
    fn is_put_off(&mut self, retry_after_millis: u32) -> bool {
        let first = Duration::from_millis(retry_after_millis.into());
        self.pause = (self.pause * 2).max(first).min(MAX_PAUSE);
        let end = Instant::now() + self.pause;
        if end >= self.deadline {
            return false;
        }
        if let Some(turn) = &mut self.turn {
            turn.is_put_off();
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
                    return Poll::Ready(Some(deadline.saturating_duration_since(Instant::now())));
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

impl Future for Answer {
    type Output = Response;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let Answer { desk, ticket, write, .. } = self.get_mut();
        loop {
            if let Some(asked) = *ticket {
                let response = ready!(desk.take(asked, cx.waker()));
                *ticket = None;
                let Some(write) = write else { return Poll::Ready(response) };
                match &response {
                    Response::Refused { why: Refused::Busy { retry_after_millis }, .. }
                        if write.is_put_off(*retry_after_millis) => {}
                    _ => {
                        if let (Some(turn), Response::Written(_)) = (&mut write.turn, &response) {
                            turn.succeeds();
                        }
                        return Poll::Ready(response);
                    }
                }
            }
            if desk.is_closed() {
                return Poll::Ready(stopping());
            }
            let Some(write) = write else { return Poll::Pending };
            let Some(left) = ready!(write.poll_begin(cx)) else {
                return Poll::Ready(busy("the write timed out while waiting behind other writes"));
            };
            *ticket = Some(desk.hand_in(write.request.clone(), left, write.trace));
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        let desk = &self.desk;
        self.share.waiting.set(self.share.waiting.get() - 1);
        desk.waiting.set(desk.waiting.get() - 1);
        desk.bytes.set(desk.bytes.get() - self.size);
        self.ticket.into_iter().for_each(|ticket| desk.forget(ticket));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;

    use super::*;

    fn desk(limits: DeskLimits) -> (Rc<Inbox>, Rc<Desk>, Rc<Share>) {
        let inbox = Rc::new(Inbox::default());
        (inbox.clone(), Rc::new(Desk::new(inbox, limits)), Rc::default())
    }

    fn write() -> Request {
        Request::Write { command: Bytes::from_static(b"12345678") }
    }

    fn ask(desk: &Rc<Desk>, share: &Rc<Share>) -> Result<Answer, Response> {
        desk.ask(share, write(), Duration::from_secs(1))
    }

    fn is_busy(result: Result<Answer, Response>) -> bool {
        matches!(result, Err(Response::Refused { why: Refused::Busy { .. }, .. }))
    }

    #[test]
    fn each_response_reaches_its_caller() {
        let (inbox, desk, share) = desk(DeskLimits::default());
        let mut first = ask(&desk, &share).unwrap();
        let mut second = ask(&desk, &share).unwrap();
        assert!((&mut first).now_or_never().is_none());
        desk.answer(second.ticket.unwrap(), Response::Unknown("b".into()));
        desk.answer(first.ticket.unwrap(), Response::Unknown("a".into()));
        assert_eq!((&mut first).now_or_never(), Some(Response::Unknown("a".into())));
        assert_eq!((&mut second).now_or_never(), Some(Response::Unknown("b".into())));
        drop((first, second));
        assert_eq!(desk.waiting(), 0);
        let events: Vec<_> = std::iter::from_fn(|| inbox.pop()).collect();
        assert!(matches!(events[..], [Event::Client { .. }, Event::Client { .. }]), "{events:?}");
    }

    #[test]
    fn a_late_response_to_a_dropped_request_is_discarded() {
        let (inbox, desk, share) = desk(DeskLimits::default());
        let gone = ask(&desk, &share).unwrap();
        let ticket = gone.ticket.unwrap();
        drop(gone);
        let mut next = ask(&desk, &share).unwrap();
        assert_eq!(index(next.ticket.unwrap()), index(ticket), "the slot is used again");
        desk.answer(ticket, Response::Unknown("late".into()));
        assert!((&mut next).now_or_never().is_none());
        let events: Vec<_> = std::iter::from_fn(|| inbox.pop()).collect();
        assert_eq!(events[1], Event::Forget { ticket });
    }

    #[test]
    fn requests_beyond_each_limit_are_refused_as_busy() {
        let limits = DeskLimits { requests: 3, requests_of_one_connection: 2, bytes: 20 };
        let (_inbox, desk, share) = desk(limits);
        let kept = [ask(&desk, &share).unwrap(), ask(&desk, &share).unwrap()];
        assert!(is_busy(ask(&desk, &share)), "two of one connection");
        let other = Rc::default();
        assert!(is_busy(ask(&desk, &other)), "twenty bytes");
        drop(kept);
        assert!(ask(&desk, &share).is_ok());
    }

    fn large() -> Request {
        Request::Write { command: Bytes::from(vec![0; 3 << 20]) }
    }

    /// Returns the IDs of the requests submitted since the last call.
    fn asked(inbox: &Inbox) -> Vec<Ticket> {
        let ticket = |event| match event {
            Event::Client { ticket, .. } => Some(ticket),
            _ => None,
        };
        std::iter::from_fn(|| inbox.pop()).filter_map(ticket).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_of_large_writes_waits_and_small_ones_overtake_it() {
        let (inbox, desk, share) = desk(DeskLimits::default());
        let time = Duration::from_secs(5);
        let mut writes: Vec<_> =
            (0..10).map(|_| desk.ask(&share, large(), time).unwrap()).collect();
        let small = ask(&desk, &share).unwrap();
        let first = asked(&inbox);
        assert_eq!(first.len(), 3, "two large ones fill the window");
        assert_eq!(first[2], small.ticket.unwrap());
        let done = Response::Written(Bytes::new());
        for ticket in &first[..2] {
            desk.answer(*ticket, done.clone());
        }
        for write in writes.drain(..2) {
            assert_eq!(write.await, done);
        }
        assert!(writes.iter_mut().all(|write| write.now_or_never().is_none()));
        assert_eq!(asked(&inbox).len(), 2, "the next two");
        // Without responses, the waiting writes end at their deadlines and report that nothing was
        // written.
        let last = writes.pop().unwrap().await;
        assert!(matches!(last, Response::Refused { why: Refused::Busy { .. }, .. }), "{last:?}");
        drop((writes, small));
        assert_eq!((desk.waiting(), desk.bytes.get()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_is_resubmitted_while_the_replica_is_busy() {
        for request in [write(), large()] {
            let (inbox, desk, share) = desk(DeskLimits::default());
            let mut answer = desk.ask(&share, request, Duration::from_secs(5)).unwrap();
            let refusal = refused(Refused::Busy { retry_after_millis: 25 }, "busy");
            for _ in 0..5 {
                desk.answer(asked(&inbox)[0], refusal.clone());
                assert!((&mut answer).now_or_never().is_none());
                assert!(asked(&inbox).is_empty(), "not at once");
                tokio::time::sleep(MAX_PAUSE).await;
                assert!((&mut answer).now_or_never().is_none());
            }
            let done = Response::Written(Bytes::new());
            desk.answer(asked(&inbox)[0], done.clone());
            assert_eq!(answer.await, done);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn closing_refuses_the_waiting_writes() {
        let (_inbox, desk, share) = desk(DeskLimits::default());
        let time = Duration::from_secs(5);
        let mut writes: Vec<_> = (0..4).map(|_| desk.ask(&share, large(), time).unwrap()).collect();
        let last = writes.pop().unwrap();
        desk.close();
        assert!(matches!(last.await, Response::Refused { why: Refused::Stopping, .. }));
    }

    #[test]
    fn new_requests_are_refused_after_closing() {
        let (_inbox, desk, share) = desk(DeskLimits::default());
        desk.close();
        let response = ask(&desk, &share).unwrap_err();
        assert!(matches!(response, Response::Refused { why: Refused::Stopping, .. }));
    }
}
