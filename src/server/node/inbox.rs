//! Queue of events for the next turn of the event loop.
//!
//! Connections add events, and the loop takes many of them at a time, which creates the batches.
//! The loop is woken once, however many events arrive.
//!
//! The queue is bounded but never loses an event. Clients' requests are limited where they arrive
//! ([`InFlightRequests`](super::in_flight::InFlightRequests)). Messages from peers are counted in
//! bytes. Above the limit, [`Inbox::room`] makes a `deliver` call wait, and its sender limits the
//! number of calls in flight.
//!
//! Requests enter through a queue that does not depend on the core, so that the servers of clients
//! and operators are compiled only once.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::peer::{self as peer_messages, WireFormat};
use kvraft_kv::protocol::{AdminRequest, Request};
use kvraft_replica::{Event, PeerMessage};
use kvraft_types::{NodeId, RequestId, TraceContext};

/// Maximum size in bytes of the waiting messages from peers.
const MAX_PEER_BYTES: usize = 16 << 20;

/// Waiting event. The variants other than `Other` are those of [`Event`].
#[derive(Debug)]
pub(crate) enum Arrival {
    Client {
        ticket: RequestId,
        request: Request,
        timeout: Duration,
        trace: Option<TraceContext>,
    },
    Forget {
        ticket: RequestId,
    },
    Order {
        ticket: RequestId,
        order: AdminRequest,
        timeout: Duration,
    },
    DiscardLog,
    /// Place of the next event whose type depends on the core.
    Other,
}

/// All waiting events, in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    queue: RefCell<VecDeque<Arrival>>,
    /// Shared with other threads, including the disk's.
    notify: Arc<Notify>,
}

impl Arrivals {
    /// Adds an event and wakes the event loop.
    pub(crate) fn push(&self, arrival: Arrival) {
        self.queue.borrow_mut().push_back(arrival);
        self.notify.notify_one();
    }
}

/// Events that wait for the replica.
pub struct Inbox<C: WireFormat> {
    arrivals: Rc<Arrivals>,
    /// One event for each [`Arrival::Other`].
    others: RefCell<VecDeque<Event<C::Message>>>,
    peer_bytes: Cell<usize>,
    emptied: Notify,
    /// Keeps the event loop from taking events.
    pub(crate) gate: Rc<Gate>,
}

impl<C: WireFormat> Default for Inbox<C> {
    fn default() -> Inbox<C> {
        let (arrivals, others, peer_bytes, emptied, gate) = Default::default();
        Inbox { arrivals, others, peer_bytes, emptied, gate }
    }
}

impl<C: WireFormat> Inbox<C> {
    /// Returns the signal that wakes the event loop.
    pub fn notifier(&self) -> &Arc<Notify> {
        &self.arrivals.notify
    }

    /// Returns the queue for the requests of clients and operators.
    pub(crate) fn arrivals(&self) -> Rc<Arrivals> {
        self.arrivals.clone()
    }

    /// Adds an event.
    pub fn push(&self, event: Event<C::Message>) {
        self.others.borrow_mut().push_back(event);
        self.arrivals.push(Arrival::Other);
    }

    /// Adds the messages that a peer has delivered. Returns their approximate size in bytes.
    pub fn deliver(&self, from: NodeId, messages: Vec<PeerMessage<C::Message>>) -> usize {
        let bytes: usize = messages.iter().map(peer_messages::size::<C>).sum();
        self.peer_bytes.set(self.peer_bytes.get() + bytes);
        self.arrivals.queue.borrow_mut().extend(messages.iter().map(|_| Arrival::Other));
        let messages = messages.into_iter().map(|message| Event::Peer { from, message });
        self.others.borrow_mut().extend(messages);
        self.notifier().notify_one();
        bytes
    }

    /// Returns copies of the waiting messages from peers, with their senders.
    pub(crate) fn peer_messages(&self) -> Vec<(NodeId, PeerMessage<C::Message>)> {
        let copy = |event: &Event<C::Message>| match event {
            Event::Peer { from, message } => Some((*from, message.clone())),
            _ => None,
        };
        self.others.borrow().iter().filter_map(copy).collect()
    }

    /// Waits until there is room for messages from a peer.
    pub async fn room(&self) {
        while self.peer_bytes.get() >= MAX_PEER_BYTES {
            self.emptied.notified().await;
        }
    }

    /// Removes and returns the oldest event.
    pub fn pop(&self) -> Option<Event<C::Message>> {
        let event = match self.arrivals.queue.borrow_mut().pop_front()? {
            Arrival::Client { ticket: request_id, request, timeout, trace } => {
                Event::Client { ticket: request_id, request, timeout, trace }
            }
            Arrival::Forget { ticket: request_id } => Event::Forget { ticket: request_id },
            Arrival::Order { ticket: request_id, order, timeout } => {
                Event::Order { ticket: request_id, order, timeout }
            }
            Arrival::DiscardLog => Event::DiscardLog,
            Arrival::Other => self.others.borrow_mut().pop_front()?,
        };
        if let Event::Peer { message, .. } = &event {
            let before = self.peer_bytes.get();
            let after = before - peer_messages::size::<C>(message);
            self.peer_bytes.set(after);
            if before >= MAX_PEER_BYTES && after < MAX_PEER_BYTES {
                self.emptied.notify_waiters();
            }
        }
        Some(event)
    }

    /// True if no event waits.
    pub fn is_empty(&self) -> bool {
        self.arrivals.queue.borrow().is_empty()
    }
}

/// Gate before the turns of the event loop.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    pub(crate) closed_until: Cell<Option<Instant>>,
    pub(crate) opened: Notify,
}

impl Gate {
    /// Returns once the node is not held.
    pub async fn pass(&self) {
        while let Some(until) = self.closed_until.get().filter(|until| *until > Instant::now()) {
            let _ = timeout_at(until, self.opened.notified()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use kvraft_consensus::raft::Raft;
    use kvraft_kv::protocol::Response;

    #[test]
    fn requests_and_messages_leave_in_the_order_of_their_arrival() {
        let inbox = Inbox::<Raft>::default();
        let (from, request_id) = (NodeId(2), RequestId(1));
        let message = |version| PeerMessage::Supports { version };
        inbox.deliver(from, vec![message(1), message(2)]);
        inbox.arrivals().push(Arrival::Forget { ticket: request_id });
        inbox.push(Event::Stop);
        let peer = |version| Event::Peer { from, message: message(version) };
        let events: Vec<_> = std::iter::from_fn(|| inbox.pop()).collect();
        assert_eq!(events, [peer(1), peer(2), Event::Forget { ticket: request_id }, Event::Stop]);
        assert!(inbox.is_empty());
    }

    #[test]
    fn a_flooding_peer_waits_until_the_inbox_has_room() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let inbox = Inbox::<Raft>::default();
            let response = Response::Written(Bytes::from(vec![0; 1 << 20]));
            let flood = PeerMessage::ForwardReply { ticket: RequestId(1), response, applied: None };
            inbox.deliver(NodeId(2), vec![flood; 16]);
            let brief = Duration::from_millis(20);
            assert!(tokio::time::timeout(brief, inbox.room()).await.is_err());
            let taken = async {
                tokio::task::yield_now().await;
                inbox.pop().unwrap();
            };
            tokio::join!(inbox.room(), taken);
            while inbox.pop().is_some() {}
            assert_eq!(inbox.peer_bytes.get(), 0);
        });
    }
}
