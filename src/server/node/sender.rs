//! Task that sends messages to one peer.
//!
//! ```text
//!   event loop ──push──► SendQueue ─take──► deliver ┬─► at most WINDOW in flight, each with a
//!                        (bounded)                  │   deadline; one more for urgent messages
//!                                                   └─► returns: flow control, never evidence
//! ```
//!
//! All messages that wait at the end of a turn go into one `deliver` call. The peer returns the
//! call when it has accepted the messages; until then they count as in flight. A paused peer
//! returns nothing. Then the window fills up, the queue fills up and drops messages, and memory use
//! stays constant.
//!
//! Heartbeats and other messages without a client's data travel as deltas: only the bytes that
//! differ from an earlier message are sent.
//!
//! # Slow links
//!
//! Over TCP, a second connection carries the urgent messages while the main one has a backlog
//! ([`transport`](kvraft_replica::transport)). It also shows whether the peer is alive while a long
//! transfer is under way, and carries small requests past a large one. The two connections begin
//! and end together.
//!
//! # Connecting
//!
//! While the peer is unreachable, the sender tries again after 10 ms, then after twice as long each
//! time, up to half a second. If the peer sends a message, it is running, and the sender tries
//! again at once. Every connection therefore begins with an empty batch, which only has the
//! sender's id and address. It tells the peer that this node is running, so a node that has just
//! started is connected to without delay. (Link faults do not stop this batch, because they apply
//! to messages.) A connection also begins with a window of one, until the first return shows that
//! the peer reads its socket. The kernel accepts connections even for a stopped process.
//!
//! If a connection ends and the next attempt fails too, the peer has probably exited. The event
//! loop passes this hint on, so that the followers of a dead leader need not wait for a timeout.
//!
//! If the peer has several URLs, the sender tries each of them
//! ([`kvraft_host::discovery::peer_connector`]) before it pauses.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::{LocalBoxFuture, OptionFuture};
use futures::stream::FuturesUnordered;
use prometheus::Histogram;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

use super::send_queue::{BatchLimits, OutgoingBatch, QueuedMessage, SendQueue, SendQueueLimits};
use crate::peer::{self as peer_messages, WireFormat};
use kvraft_config::PeerUrls;
use kvraft_host::discovery::peer_connector::{PeerConnector, Reach};
use kvraft_net::rate_limit::LogThrottle;
use kvraft_net::tls::{Credentials, until_rejected};
use kvraft_replica::PeerMessage;
use kvraft_replica::transport::{delivery_timeout, is_congested, is_large_forward};
use kvraft_rpc::{Connection, Limits, Socket};
use kvraft_schema::peer_capnp::peer as schema;
use kvraft_simplex::keys::Ed25519;
use kvraft_types::{ClusterId, NodeId};

/// Maximum size of a batch in bytes, unless a single message is larger.
const MAX_BATCH_BYTES: usize = 512 << 10;

/// Maximum number of `deliver` calls in flight that contain bulk messages.
const WINDOW: usize = 32;

/// Maximum number of bytes in flight.
const WINDOW_BYTES: usize = 4 << 20;

/// Interval between two checks of the urgent connection while the main one has calls in flight.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// Number of such intervals after which it is checked in any case, so that no firewall forgets it.
const IDLE_INTERVALS: u64 = 60;

const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// Minimum interval between two log lines about the same peer.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Time for which a delivery says something about the state of its link.
const LATENCY_LIFETIME: Duration = Duration::from_secs(2);

/// Limits of a connection between peers. A message may be as large as a batch, and a single entry
/// may be larger.
pub const PEER_LIMITS: Limits =
    Limits { max_message_bytes: 16 << 20, max_outbox_bytes: 256 << 10, reads_deltas: true };

/// State of the link to one peer, shared by the event loop and the sender's task.
#[derive(Debug)]
pub struct PeerLink<C: WireFormat> {
    queue: RefCell<SendQueue<C>>,
    /// Number of bulk messages that have left the queue, and that the peer has not accepted yet.
    bulk_in_flight: Cell<usize>,
    /// Signals that the queue has a new message.
    filled: Notify,
    /// Signals that the peer is running, so that the sender connects without further delay.
    reconnect: Notify,
    /// True if the peer seems to have exited, until the event loop has noticed that.
    pub(crate) has_exited: Cell<bool>,
    /// Wakes the event loop.
    notifier: Arc<Notify>,
    /// Address of this node, for a peer whose log lacks it.
    pub(crate) reply_to: RefCell<Option<PeerUrls>>,
    /// Latest delivery of a batch that had only urgent messages.
    urgent_delivery: Cell<Option<Delivery>>,
    pub connected: Cell<bool>,
    pub sent_messages: Cell<u64>,
    pub sent_bytes: Cell<u64>,
    pub failures: Cell<u64>,
    /// Time in seconds from a message being ready until the peer has accepted it.
    delivery: Histogram,
}

#[derive(Clone, Copy, Debug)]
struct Delivery {
    since: Instant,
    latency: Duration,
}

impl<C: WireFormat> PeerLink<C> {
    pub fn new(limits: SendQueueLimits, delivery: Histogram, notifier: Arc<Notify>) -> PeerLink<C> {
        PeerLink {
            queue: RefCell::new(SendQueue::with_limits(limits)),
            bulk_in_flight: Cell::new(0),
            filled: Notify::new(),
            reconnect: Notify::new(),
            has_exited: Cell::new(false),
            notifier,
            reply_to: RefCell::new(None),
            urgent_delivery: Cell::new(None),
            connected: Cell::new(false),
            sent_messages: Cell::new(0),
            sent_bytes: Cell::new(0),
            failures: Cell::new(0),
            delivery,
        }
    }

    /// Adds a message to the queue.
    pub fn push(&self, message: QueuedMessage<C>) {
        self.queue.borrow_mut().push(message);
        self.filled.notify_one();
    }

    /// Ends the delay before the next connection attempt, because the peer has sent a message.
    pub fn reconnect_now(&self) {
        if !self.connected.get() {
            self.reconnect.notify_waiters();
        }
    }

    /// Number of messages dropped because the queue was full or the peer was unreachable.
    pub fn dropped(&self) -> u64 {
        self.queue.borrow().dropped()
    }

    /// Returns copies of the waiting messages.
    pub(crate) fn messages(&self) -> Vec<PeerMessage<C::Message>> {
        self.queue.borrow().messages().map(|queued| queued.message.clone()).collect()
    }

    pub(crate) fn undelivered_bulk(&self) -> usize {
        self.queue.borrow().bulk_messages() + self.bulk_in_flight.get()
    }

    /// Returns the time that urgent messages have just taken, or zero if there were none.
    pub(crate) fn urgent_latency(&self) -> Duration {
        let recent = self
            .urgent_delivery
            .get()
            .filter(|it| it.since.elapsed() < it.latency + LATENCY_LIFETIME);
        recent.map_or(Duration::ZERO, |delivery| delivery.latency)
    }

    /// Resets the state that a sender leaves behind if its task is aborted.
    pub(crate) fn forget_connection(&self) {
        self.bulk_in_flight.set(0);
        self.connected.set(false);
    }

    /// Size of the waiting messages in bytes.
    pub fn queued_bytes(&self) -> usize {
        self.queue.borrow().bytes()
    }
}

/// Sends messages to one peer until dropped.
pub struct PeerSender<C: WireFormat> {
    pub link: Rc<PeerLink<C>>,
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
    pub urls: PeerUrls,
    pub reach: Reach,
    /// Credentials for TLS on TCP connections.
    pub tls: Option<Credentials>,
    /// Keys with which this node introduces itself, if nodes may lie.
    pub keys: Option<Rc<Ed25519>>,
}

impl<C: WireFormat> PeerSender<C> {
    /// Connects, sends messages, and connects again when the connection ends. Must run in a
    /// `LocalSet`.
    pub async fn run(self) {
        let throttle = LogThrottle::new(LOG_INTERVAL);
        let mut connector = PeerConnector::new(&self.urls, self.reach);
        let (mut backoff, mut was_connected) = (MIN_BACKOFF, false);
        loop {
            let ended = match connector.connect_both(self.cluster, self.tls.as_ref()).await {
                Ok((main, urgent)) => {
                    let rejected = until_rejected(main.remote());
                    tokio::select! {
                        biased;
                        why = rejected => why,
                        Err(why) = self.send_over(main, urgent) => why,
                    }
                }
                Err(error) => error,
            };
            self.link.bulk_in_flight.set(0);
            let should_wait = if self.link.connected.replace(false) {
                connector.works();
                (backoff, was_connected) = (MIN_BACKOFF, true);
                true
            } else {
                if std::mem::take(&mut was_connected) {
                    self.link.has_exited.set(true);
                    self.link.notifier.notify_one();
                }
                connector.fails()
            };
            self.link.failures.set(self.link.failures.get() + 1);
            self.link.queue.borrow_mut().drop_bulk();
            if let Some(held_back) = throttle.allow() {
                tracing::info!(peer = %self.to, held_back, "not connected: {ended}");
            }
            if !should_wait {
                continue;
            }
            // The peer may be running before the delay is over.
            let _ = tokio::time::timeout(backoff, self.link.reconnect.notified()).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Sends messages until a connection ends. Returns the reason for the end.
    async fn send_over(&self, main: Socket, urgent: Option<Socket>) -> Result<Infallible, String> {
        let mut main = PeerConnection::open(self, main).await?;
        let urgent = urgent.map(|socket| PeerConnection::open(self, socket));
        let mut urgent = OptionFuture::from(urgent).await.transpose()?;
        let has_urgent = urgent.is_some();
        main.may_be_slow = has_urgent;
        let (mut pings, mut intervals) = (tokio::time::interval(PING_INTERVAL), 0_u64);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if let Some(urgent) = &mut urgent
                && is_congested(main.bytes_in_flight + self.link.queued_bytes())
            {
                urgent.send_waiting(true);
                if main.large_forwards > 0 {
                    urgent.send_overtaking();
                }
            }
            main.send_waiting(false);
            tokio::select! {
                returned = main.returned() => returned?,
                Some(returned) = OptionFuture::from(urgent.as_mut().map(|it| it.returned())) => {
                    returned?;
                }
                () = self.link.filled.notified() => {}
                _ = pings.tick(), if has_urgent => {
                    intervals += 1;
                    let is_due = !main.calls.is_empty() || intervals.is_multiple_of(IDLE_INTERVALS);
                    if let Some(urgent) = urgent.as_mut().filter(|it| is_due && it.calls.is_empty())
                    {
                        urgent.deliver(OutgoingBatch::default(), 0);
                    }
                }
            }
        }
    }
}

/// Batch that the peer has accepted.
struct Delivered {
    bytes: usize,
    bulk_messages: usize,
    large_forwards: usize,
    has_data: bool,
    since: Option<Instant>,
    result: capnp::capability::Response<schema::deliver_results::Owned>,
}

/// State of one connection.
struct PeerConnection<'s, C: WireFormat> {
    sender: &'s PeerSender<C>,
    client: schema::Client,
    connection: Connection,
    calls: FuturesUnordered<LocalBoxFuture<'static, Result<Delivered, String>>>,
    window: usize,
    bytes_in_flight: usize,
    /// Number of large requests to the leader that are in flight.
    large_forwards: usize,
    /// Number of calls in flight that may contain a client's data.
    calls_with_data: usize,
    /// True if another connection checks that the peer is alive.
    may_be_slow: bool,
}

impl<'s, C: WireFormat> PeerConnection<'s, C> {
    async fn open(sender: &'s PeerSender<C>, socket: Socket) -> Result<Self, String> {
        let (client, connection) = Connection::open(socket, PEER_LIMITS);
        let (calls, limit) = (FuturesUnordered::new(), delivery_timeout(0));
        let mut opened = PeerConnection {
            sender,
            client,
            connection,
            calls,
            window: 1,
            bytes_in_flight: 0,
            large_forwards: 0,
            calls_with_data: 0,
            may_be_slow: false,
        };
        tokio::time::timeout(limit, opened.introduce())
            .await
            .map_err(|_| format!("no answer to the introduction in {limit:?}"))?
            .map_err(|error| error.to_string())?;
        opened.deliver(OutgoingBatch::default(), 0);
        Ok(opened)
    }

    /// Proves to the peer who this node is, if it has keys.
    async fn introduce(&self) -> Result<(), capnp::Error> {
        let PeerSender { from, to, keys: Some(keys), .. } = self.sender else { return Ok(()) };
        let answer = self.client.challenge_request().send().promise.await?;
        let challenge = answer.get()?.get_challenge()?.try_into().ok();
        let proof = challenge.and_then(|challenge| keys.introduce(*to, challenge));
        let proof = proof.ok_or(capnp::Error::failed("the challenge is malformed".to_owned()))?;
        let mut request = self.client.introduce_request();
        request.get().set_from(from.0);
        request.get().set_proof(proof.0.as_flattened());
        request.send().promise.await.map(drop)
    }

    /// Waits until the peer returns a call. Fails if the connection ends.
    async fn returned(&mut self) -> Result<(), String> {
        let delivered = tokio::select! {
            biased;
            Some(returned) = self.calls.next() => returned?,
            why = self.connection.closed() => return Err(why),
        };
        let Delivered { bytes, bulk_messages, large_forwards, has_data, since, result } = delivered;
        let link = &self.sender.link;
        let result = result.get().map_err(|error| error.to_string())?;
        let delay = Duration::from_micros(result.get_delay_micros().into());
        self.calls_with_data -= usize::from(has_data);
        self.connection.send_deltas(result.get_reads_deltas() && self.calls_with_data == 0);
        self.bytes_in_flight -= bytes;
        self.large_forwards -= large_forwards;
        link.bulk_in_flight.update(|count| count - bulk_messages);
        if let Some(since) = since {
            let latency = since.elapsed().saturating_sub(delay);
            link.delivery.observe(latency.as_secs_f64());
            // A message that later ones have overtaken says nothing about the link.
            if bulk_messages == 0 && link.urgent_delivery.get().is_none_or(|it| it.since < since) {
                link.urgent_delivery.set(Some(Delivery { since, latency }));
            }
        }
        self.window = WINDOW;
        if !link.connected.replace(true) {
            tracing::info!(peer = %self.sender.to, "connected");
        }
        Ok(())
    }

    /// Sends as many of the waiting messages as the window allows.
    fn send_waiting(&mut self, urgent_only: bool) {
        let mut queue = self.sender.link.queue.borrow_mut();
        while self.calls.len() <= self.window {
            let is_full = self.calls.len() == self.window || self.bytes_in_flight >= WINDOW_BYTES;
            let bulk_before = queue.bulk_messages();
            let batch = queue.take(BatchLimits {
                messages: peer_messages::MAX_MESSAGES,
                bytes: MAX_BATCH_BYTES,
                urgent_only: urgent_only || is_full,
            });
            if batch.messages.is_empty() {
                return;
            }
            self.deliver(batch, bulk_before - queue.bulk_messages());
        }
    }

    /// Sends the small requests that would otherwise wait behind a large one. The limit of their
    /// size takes the place of the window.
    fn send_overtaking(&mut self) {
        let batch = self.sender.link.queue.borrow_mut().take_overtaking(self.bytes_in_flight);
        let count = batch.messages.len();
        if count > 0 {
            self.deliver(batch, count);
        }
    }

    fn deliver(&mut self, batch: OutgoingBatch<C>, bulk_messages: usize) {
        let OutgoingBatch { bytes, since, messages } = batch;
        let PeerSender { link, cluster, from, to, .. } = self.sender;
        let is_consensus = |message| matches!(message, &PeerMessage::Consensus(_));
        let has_data = bulk_messages > 0 || !messages.iter().all(is_consensus);
        if has_data {
            self.calls_with_data += 1;
            self.connection.send_deltas(false);
        }
        let mut request = deliver_request(&self.client, bytes);
        let route = (*cluster, *from, *to);
        let mut batch = request.get().init_batch();
        if messages.is_empty()
            && let Some(urls) = &*link.reply_to.borrow()
        {
            batch.set_reply_to(urls.to_string());
        }
        peer_messages::write_batch::<C>(route, messages.iter(), batch);
        link.sent_messages.set(link.sent_messages.get() + messages.len() as u64);
        link.sent_bytes.set(link.sent_bytes.get() + bytes as u64);
        link.bulk_in_flight.update(|count| count + bulk_messages);
        self.bytes_in_flight += bytes;
        let large_forwards = messages.iter().filter(|message| is_large_forward(message)).count();
        self.large_forwards += large_forwards;
        let limit = delivery_timeout(if self.may_be_slow { self.bytes_in_flight } else { 0 });
        let returned = tokio::time::timeout(limit, request.send().promise);
        self.calls.push(Box::pin(async move {
            match returned.await {
                Ok(Ok(result)) => {
                    Ok(Delivered { bytes, bulk_messages, large_forwards, has_data, since, result })
                }
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => Err(format!("a message was not accepted within {limit:?}")),
            }
        }));
    }
}

/// Creates a request like the generated `deliver_request`, but allocates memory for the whole
/// message at once.
fn deliver_request(
    client: &schema::Client,
    bytes: usize,
) -> capnp::capability::Request<schema::deliver_params::Owned, schema::deliver_results::Owned> {
    use capnp::traits::HasTypeId;
    const FRAME_WORDS: u64 = 64;
    const DELIVER: u16 = 0;
    let size = capnp::MessageSize { word_count: bytes as u64 / 8 + FRAME_WORDS, cap_count: 0 };
    client.client.new_call(schema::Client::TYPE_ID, DELIVER, Some(size))
}
