//! Watches: every change of the keys, in order, without gaps and without repetitions.
//!
//! # The problem
//! A watch may last for days, but the connection under it does not. Changes that happen between two
//! connections must be delivered, and changes that were delivered must not be repeated.
//!
//! # The rule
//! A watcher stores the first revision that it has not delivered ([`Cursor`]). When its stream
//! breaks, it requests everything from that revision on from the next endpoint. It delivers only
//! whole revisions: if a revision arrives in several messages, it waits for all of them. An
//! interruption within a revision therefore does no harm.
//!
//! # What can go wrong
//! - *The missed changes are compacted.* The watch ends with [`WatchError::Compacted`]. Only a new
//!   read can show the current state.
//! - *The endpoint is partitioned from its leader.* The watch requests that the endpoint end the
//!   stream in this case.
//! - *The endpoint is paused.* Pings on the connection detect this (`pool`).
//! - *The cluster was restored or recovered.* It has another id then, and the same revision may
//!   stand for another change. The watch ends with [`WatchError::Canceled`].

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use tokio::time::{Instant, sleep_until};
use tonic::{Status, Streaming};

use super::call::{Method, RetryState};
use super::error::{self, AttemptFailure, Kind};
use super::pool::Pool;
use super::tap::TappedCall;
use super::{Client, Error, header_revision, pb, revision, signed};
use kvraft_types::Revision;

pub(super) const WATCH: Method = Method::read("/etcdserverpb.Watch/Watch").with_leader(true);

/// Maximum pause before the next attempt to find an endpoint.
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Pause after the first failure.
const MIN_BACKOFF: Duration = Duration::from_millis(20);

/// Keys to watch, and the form of the events.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WatchOptions {
    /// Start of the range. With [`range_end`](WatchOptions::range_end), in etcd's notation.
    pub key: Bytes,
    /// End of the range, exclusive. Empty: only `key`.
    pub range_end: Bytes,
    /// First revision to deliver. `None`: begin with the next change.
    pub start: Option<Revision>,
    /// True if events contain the previous value.
    pub prev_kv: bool,
    /// True to report the progress of the watch from time to time when there are no events.
    pub progress: bool,
    /// Kinds of events to omit.
    pub filters: Vec<pb::watch_create_request::FilterType>,
}

impl WatchOptions {
    /// Sets [`WatchOptions::key`].
    #[must_use]
    pub fn with_key(self, key: Bytes) -> WatchOptions {
        WatchOptions { key, ..self }
    }

    /// Sets [`WatchOptions::range_end`].
    #[must_use]
    pub fn with_range_end(self, range_end: Bytes) -> WatchOptions {
        WatchOptions { range_end, ..self }
    }

    /// Sets [`WatchOptions::start`].
    #[must_use]
    pub fn with_start(self, start: Option<Revision>) -> WatchOptions {
        WatchOptions { start, ..self }
    }

    /// Sets [`WatchOptions::prev_kv`].
    #[must_use]
    pub fn with_prev_kv(self, prev_kv: bool) -> WatchOptions {
        WatchOptions { prev_kv, ..self }
    }

    /// Sets [`WatchOptions::progress`].
    #[must_use]
    pub fn with_progress(self, progress: bool) -> WatchOptions {
        WatchOptions { progress, ..self }
    }

    /// Sets [`WatchOptions::filters`].
    #[must_use]
    pub fn with_filters(self, filters: Vec<pb::watch_create_request::FilterType>) -> WatchOptions {
        WatchOptions { filters, ..self }
    }
}

/// Change of a key. [`is_delete`] tells deletions from puts.
pub type Event = kvraft_schema::pb::mvccpb::Event;

/// Output of a watcher.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchResponse {
    /// The watch is established. It will deliver everything from this revision on.
    Created {
        /// First revision that can be delivered.
        from: Revision,
        /// Endpoint that serves the watch, as `host:port`.
        endpoint: String,
    },
    /// All events of the watch in one or more whole revisions.
    Events {
        /// Revision of the store at the time of the message.
        revision: Revision,
        /// The changes, in order.
        events: Vec<Event>,
    },
    /// Everything up to this revision was delivered.
    Progress(Revision),
    /// The connection broke, and the watch looks for another endpoint.
    Interrupted {
        /// Endpoint that was lost, as `host:port`.
        endpoint: String,
        /// Reason for people.
        why: String,
    },
}

/// Reason why a watch has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchError {
    /// The next changes are compacted. The remaining history begins at `compacted`.
    Compacted {
        /// Next revision that the watch had to deliver.
        wanted: Revision,
        /// Oldest revision that is left.
        compacted: Revision,
    },
    /// The server ended the watch.
    Canceled {
        /// Endpoint of that server, as `host:port`.
        endpoint: String,
        /// The server's text.
        reason: String,
    },
    /// The call itself has failed.
    Failed(Error),
}

impl std::error::Error for WatchError {}

impl fmt::Display for WatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WatchError::Compacted { wanted, compacted } => write!(
                f,
                "revision {wanted} is compacted: the history before revision {compacted} has been \
                 discarded"
            ),
            WatchError::Canceled { endpoint, reason } => {
                write!(f, "{endpoint} canceled the watch: {reason}")
            }
            WatchError::Failed(error) => error.fmt(f),
        }
    }
}

/// True if the event is a deletion.
pub fn is_delete(event: &Event) -> bool {
    event.r#type == kvraft_schema::pb::mvccpb::event::EventType::Delete as i32
}

/// Watch that survives broken connections.
#[derive(Debug)]
pub struct Watcher {
    client: Client,
    options: WatchOptions,
    cursor: Cursor,
    /// Id of the cluster whose revisions the cursor counts.
    cluster: Option<u64>,
    stream: Option<OpenStream>,
    pending: VecDeque<WatchResponse>,
    reconnect: ReconnectState,
}

/// Open stream. Dropping it ends its requests.
#[derive(Debug)]
struct OpenStream {
    endpoint: String,
    answers: Streaming<pb::WatchResponse>,
    requests: mpsc::Sender<pb::WatchRequest>,
    tapped: TappedCall,
}

impl Client {
    /// Watches keys. Sends nothing before the first [`Watcher::next`].
    pub fn watch(&self, options: WatchOptions) -> Watcher {
        Watcher {
            client: self.clone(),
            cursor: Cursor { next: options.start, ..Cursor::default() },
            options,
            stream: None,
            cluster: None,
            pending: VecDeque::new(),
            reconnect: ReconnectState::new(self.options.timeout),
        }
    }
}

/// Makes a watcher pass on events that a correct server would not have sent, for a checker.
pub fn unfiltered(mut watcher: Watcher) -> Watcher {
    watcher.cursor.keeps_repeats = true;
    watcher
}

impl Watcher {
    /// Returns the next output. The future can be dropped at any time, and the method called again,
    /// without any loss. Fails if no endpoint serves the watch within the client's timeout at the
    /// beginning. Later, it looks for an endpoint for as long as it takes.
    pub async fn next(&mut self) -> Result<WatchResponse, WatchError> {
        loop {
            if let Some(output) = self.pending.pop_front() {
                return Ok(output);
            }
            let Some(open) = &mut self.stream else {
                self.open().await?;
                continue;
            };
            let (endpoint, message) = (open.endpoint.clone(), open.answers.message().await);
            open.tapped.streamed(&message);
            match message {
                Ok(Some(answer)) => self.handle_response(answer, endpoint)?,
                Ok(None) => {
                    self.handle_disconnect(&Status::unavailable("the server ended the stream"))?
                }
                Err(status) => self.handle_disconnect(&status)?,
            }
        }
    }

    /// Requests the progress of the watch. [`WatchResponse::Progress`] follows once everything up
    /// to that revision was delivered. Does nothing if there is no open stream.
    ///
    /// etcd before 3.5.8 answers at once, and may send events of earlier revisions afterwards.
    pub fn ask_progress(&mut self) {
        let progress = pb::watch_request::RequestUnion::ProgressRequest(Default::default());
        let request = pb::WatchRequest { request_union: Some(progress) };
        if let Some(open) = &mut self.stream {
            // If the channel is full, the previous request is still unanswered, and its answer will
            // suffice.
            let _ = open.requests.try_send(request);
        }
    }

    /// Returns the first revision that was not delivered, once it is known.
    pub fn position(&self) -> Option<Revision> {
        self.cursor.next
    }

    async fn open(&mut self) -> Result<(), WatchError> {
        self.reconnect.wait().await;
        let target = self.client.responsive_endpoint().await;
        let create = pb::WatchCreateRequest {
            key: self.options.key.clone(),
            range_end: self.options.range_end.clone(),
            start_revision: self.cursor.next.map_or(0, |next| signed(next.0)),
            progress_notify: self.options.progress,
            filters: self.options.filters.iter().map(|filter| *filter as i32).collect(),
            prev_kv: self.options.prev_kv,
            watch_id: 0,
            fragment: true,
        };
        let create = pb::watch_request::RequestUnion::CreateRequest(create);
        let (mut requests, outgoing) = mpsc::channel(1);
        let request = pb::WatchRequest { request_union: Some(create) };
        let tapped = TappedCall::begin(&self.client, &target, WATCH.path, &request);
        let opened = match requests.try_send(request) {
            Ok(()) => self.client.stream(&target, WATCH, outgoing).await,
            Err(error) => Err(Status::internal(error.to_string())),
        };
        match opened {
            Ok(answers) => {
                let endpoint = target.name.clone();
                self.stream = Some(OpenStream { endpoint, answers, requests, tapped });
            }
            Err(status) => {
                tapped.failure(&status);
                self.reconnect
                    .failed(&self.client.pool, &target.name, &status)
                    .map_err(WatchError::Failed)?;
            }
        }
        Ok(())
    }

    /// Reports that the stream broke. The next call opens another one.
    fn handle_disconnect(&mut self, status: &Status) -> Result<(), WatchError> {
        self.cursor.held.clear();
        let Some(open) = self.stream.take() else { return Ok(()) };
        self.reconnect
            .failed(&self.client.pool, &open.endpoint, status)
            .map_err(WatchError::Failed)?;
        if self.reconnect.was_established {
            let why = error::describe(status);
            self.pending.push_back(WatchResponse::Interrupted { endpoint: open.endpoint, why });
        }
        Ok(())
    }

    fn handle_response(
        &mut self,
        answer: pb::WatchResponse,
        endpoint: String,
    ) -> Result<(), WatchError> {
        let at = header_revision(answer.header.as_ref());
        if let Some(id) = answer.header.as_ref().map(|it| it.cluster_id).filter(|id| *id != 0)
            && *self.cluster.get_or_insert(id) != id
        {
            self.stream = None;
            let reason =
                "the cluster was replaced, as by a restore: read the keys again".to_owned();
            return Err(WatchError::Canceled { endpoint, reason });
        }
        if answer.canceled {
            self.stream = None;
            return Err(match answer.compact_revision {
                0 => WatchError::Canceled { endpoint, reason: answer.cancel_reason },
                compacted => WatchError::Compacted {
                    wanted: self.cursor.next.unwrap_or(at),
                    compacted: revision(compacted),
                },
            });
        }
        if answer.created {
            self.reconnect.mark_established();
            let from = *self.cursor.next.get_or_insert(Revision(at.0 + 1));
            self.pending.push_back(WatchResponse::Created { from, endpoint });
            return Ok(());
        }
        if answer.events.is_empty() && !answer.fragment {
            self.cursor.advance_past(at);
            self.pending.push_back(WatchResponse::Progress(at));
            return Ok(());
        }
        let events = self.cursor.push(answer.events, answer.fragment);
        if !events.is_empty() {
            self.pending.push_back(WatchResponse::Events { revision: at, events });
        }
        Ok(())
    }
}

/// Position of a watch.
#[derive(Debug, Default)]
struct Cursor {
    /// First revision that was not delivered.
    next: Option<Revision>,
    /// Events of a revision that may be incomplete.
    held: Vec<Event>,
    keeps_repeats: bool,
}

/// Returns the revision of an event.
pub fn event_revision(event: &Event) -> Revision {
    revision(event.kv.as_ref().map_or(0, |kv| kv.mod_revision))
}

impl Cursor {
    /// Adds events and returns those that can be delivered. If `more` is set, the last revision may
    /// be incomplete.
    fn push(&mut self, events: Vec<Event>, more: bool) -> Vec<Event> {
        let next = self.next.filter(|_| !self.keeps_repeats).unwrap_or_default();
        self.held.extend(events.into_iter().filter(|event| event_revision(event) >= next));
        let Some(last) = self.held.last().map(event_revision) else { return Vec::new() };
        let whole = match more {
            true => self.held.partition_point(|event| event_revision(event) < last),
            false => self.held.len(),
        };
        let rest = self.held.split_off(whole);
        let output = std::mem::replace(&mut self.held, rest);
        if let Some(last) = output.last() {
            self.advance_past(event_revision(last));
        }
        output
    }

    fn advance_past(&mut self, revision: Revision) {
        let after = Revision(revision.0 + 1);
        self.next = Some(self.next.map_or(after, |next| next.max(after)));
    }
}

/// Decides when to open a broken stream again, and when to give up.
#[derive(Debug)]
pub(super) struct ReconnectState {
    retries: RetryState,
    timeout: Duration,
    /// True if the stream was ever established. From then on, only a refusal ends it.
    pub(super) was_established: bool,
    not_before: Instant,
    backoff: Duration,
}

impl ReconnectState {
    pub(super) fn new(timeout: Duration) -> ReconnectState {
        let (retries, not_before) = (RetryState::new(timeout), Instant::now());
        ReconnectState {
            retries,
            timeout,
            was_established: false,
            not_before,
            backoff: MIN_BACKOFF,
        }
    }

    pub(super) async fn wait(&self) {
        sleep_until(self.not_before).await;
    }

    pub(super) fn mark_established(&mut self) {
        self.was_established = true;
        self.backoff = MIN_BACKOFF;
        self.retries = RetryState::new(self.timeout);
    }

    /// Handles a failed attempt or a broken stream. Returns an error if it is time to give up.
    pub(super) fn failed(
        &mut self,
        pool: &Pool,
        endpoint: &str,
        status: &Status,
    ) -> Result<(), Error> {
        pool.failed(endpoint);
        if error::classify(status) == AttemptFailure::Refused {
            return Err(self.retries.error(Kind::Refused, endpoint, status));
        }
        if !self.was_established && self.retries.is_expired() {
            return Err(self.retries.error(Kind::Unavailable, endpoint, status));
        }
        self.not_before = Instant::now() + self.backoff;
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_schema::pb::mvccpb;

    fn events(revisions: &[i64]) -> Vec<Event> {
        let kv = |mod_revision| mvccpb::KeyValue { mod_revision, ..Default::default() };
        revisions.iter().map(|it| Event { kv: Some(kv(*it)), ..Default::default() }).collect()
    }

    fn delivered(cursor: &mut Cursor, revisions: &[i64], more: bool) -> Vec<u64> {
        cursor.push(events(revisions), more).iter().map(|it| event_revision(it).0).collect()
    }

    #[test]
    fn a_fragmented_revision_is_delivered_once_it_is_complete() {
        let mut cursor = Cursor::default();
        assert_eq!(delivered(&mut cursor, &[5, 5, 6], true), [5, 5]);
        assert_eq!(cursor.next, Some(Revision(6)));
        assert_eq!(delivered(&mut cursor, &[6], true), [0; 0]);
        assert_eq!(delivered(&mut cursor, &[6], false), [6, 6, 6]);
        assert_eq!(cursor.next, Some(Revision(7)));
    }

    #[test]
    fn a_break_within_a_revision_neither_skips_nor_repeats_anything() {
        let mut cursor = Cursor::default();
        assert_eq!(delivered(&mut cursor, &[5, 6], true), [5]);
        cursor.held.clear();
        // The next endpoint is asked from revision 6 on. Anything earlier that it sends is ignored.
        assert_eq!(delivered(&mut cursor, &[5, 6, 6, 7], false), [6, 6, 7]);
        assert_eq!(cursor.next, Some(Revision(8)));
        cursor.advance_past(Revision(3));
        assert_eq!(cursor.next, Some(Revision(8)), "the cursor never moves backwards");
    }
}
