//! Stream of one client: its requests, and the order of the messages that it gets.
//!
//! A message is created when the client is ready to take it. Until then the stream holds a few
//! earlier messages, the answers to a few requests ([`MAX_PENDING_RESPONSES`]; it does not read
//! more), and its [`Feed`].
//!
//! A stream has neither a socket nor a timer. `service.rs` gives it both.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use tonic::Status;

use super::event::EventList;
use super::feed::{Feed, FeedOutput};
use super::hub::{Hub, WatchRefusal};
use super::message::{self, FRAGMENT_BYTES, NO_ID, WatchMessage};
use super::range::{EventFilter, KeyRange};
use crate::access::{Access, AccessError, Action, WatchPermit};
use crate::backend::Backend;
use crate::response::Framed;
use crate::status::{self, denied};
use kvraft_kv::auth::Requirement;
use kvraft_kv::protocol::etcd::signed;
use kvraft_kv::{StateMachine, enabled_bug};
use kvraft_net::memory_budget::Reservation;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_create_request::FilterType;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_types::Revision;
use kvraft_types::known_bugs::StoreBug;
use kvraft_types::limits::ledger::Class;

/// Number of waiting answers at which the stream stops reading requests.
const MAX_PENDING_RESPONSES: usize = 16;

/// A watch takes this fraction of the memory of a call, beside its range.
const WATCH_DIVISOR: usize = 24;

impl From<WatchRefusal> for Status {
    fn from(why: WatchRefusal) -> Status {
        match why {
            WatchRefusal::TooMany => status::retry_later(),
            WatchRefusal::Repairing => status::no_leader(),
            WatchRefusal::NoHistory => status::not_capable(),
        }
    }
}

fn current_rights(hub: &Hub) -> Option<(u64, bool)> {
    hub.peek(|machine| machine.auth().generation())
}

pub struct WatchStream {
    backend: Rc<dyn Backend>,
    access: Access,
    /// Generation of the users and roles against which the watches were last checked.
    checked_rights: Option<(u64, bool)>,
    hub: Rc<Hub>,
    feed: Feed,
    /// Watches, by their number in the feed.
    watches: BTreeMap<u64, Watch>,
    /// Numbers of the watches, by the ID that the client knows.
    numbers: BTreeMap<i64, u64>,
    /// Next ID to try. All smaller ones from 0 on were used.
    next_id: i64,
    /// Rest of a message that is being sent in fragments.
    fragmented: Option<WatchMessage>,
    /// Answers to requests.
    outbox: VecDeque<pb::WatchResponse>,
    /// Revision that all watches must reach before a progress request is answered.
    progress_target: Option<Revision>,
    /// Watches whose progress notification is due.
    due: VecDeque<u64>,
}

/// Options that the client chose for a watch.
struct Watch {
    id: i64,
    fragment: bool,
    /// `None` if the client does not want progress notifications. True if the watch has sent
    /// nothing since the last one was due.
    is_silent: Option<bool>,
    _permit: Option<WatchPermit>,
    _memory: Reservation,
}

impl WatchStream {
    pub fn new(backend: Rc<dyn Backend>, access: Access) -> WatchStream {
        let hub = Rc::clone(backend.hub());
        WatchStream {
            feed: Feed::new(&hub),
            checked_rights: current_rights(&hub),
            hub,
            backend,
            access,
            watches: BTreeMap::new(),
            numbers: BTreeMap::new(),
            next_id: 0,
            fragmented: None,
            outbox: VecDeque::new(),
            progress_target: None,
            due: VecDeque::new(),
        }
    }

    pub fn has_room(&self) -> bool {
        self.outbox.len() < MAX_PENDING_RESPONSES
    }

    pub fn has_more(&self) -> bool {
        self.feed.has_more()
            || self.has_other_message()
            || self.checked_rights != current_rights(&self.hub)
    }

    /// Cancels the watches that the caller has lost the right to.
    fn cancel_forbidden_watches(&mut self) {
        let rights = current_rights(&self.hub);
        if std::mem::replace(&mut self.checked_rights, rights) == rights {
            return;
        }
        let forbidden = self.hub.peek(|machine| {
            let check = |(number, range): (u64, &KeyRange)| {
                let (start, end) = range.bounds();
                let (needed, action) =
                    (Requirement::Read { start, end }, Action::Watch { start, end });
                let error = self.access.recheck(machine, needed, action).err()?;
                Some((self.watches.get(&number)?.id, status::cancel_reason(error)))
            };
            self.feed.ranges().filter_map(check).collect::<Vec<_>>()
        });
        forbidden.into_iter().flatten().for_each(|(id, reason)| self.cancel(id, reason));
    }

    pub fn handle_request(&mut self, request: pb::WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request)?,
            Some(RequestUnion::CancelRequest(request)) => {
                self.cancel(request.watch_id, String::new())
            }
            Some(RequestUnion::ProgressRequest(_)) if !self.feed.is_empty() => {
                self.progress_target = self.hub.peek(StateMachine::revision);
            }
            // Without a watch there is no progress to report. etcd does not answer either.
            Some(RequestUnion::ProgressRequest(_)) | None => {}
        }
        Ok(())
    }

    fn create(&mut self, request: pb::WatchCreateRequest) -> Result<(), Status> {
        let from = match u64::try_from(request.start_revision) {
            Ok(0) => None,
            Ok(from) => Some(Revision(from)),
            Err(_) => return self.refuse(status::compacted().message()),
        };
        let Some(range) = KeyRange::of(&request.key, &request.range_end) else {
            return self.refuse("mvcc: watcher range is empty");
        };
        let (start, end) = range.bounds();
        let action = Action::Watch { start, end };
        let allowed = self.access.check(Requirement::Read { start, end }, action);
        // A client gives up a watch that is refused, but resumes all those of a stream that fails.
        // So a limit refuses the watch only if this stream has reached it alone.
        let _permit = match allowed.and_then(|()| self.access.open_watch(action)) {
            Ok(permit) => permit,
            Err(AccessError::Limit(exceeded)) if self.watches.len() < exceeded.limit as usize => {
                return Err(status::retry_later());
            }
            Err(error @ AccessError::Replica(_)) => return Err(denied(error)),
            Err(error) => return self.refuse(&status::cancel_reason(error)),
        };
        if request.watch_id != 0 && self.numbers.contains_key(&request.watch_id) {
            return self.refuse("mvcc: duplicate watch ID provided on the WatchStream");
        }
        let leaves_out = |kind: FilterType| request.filters.contains(&(kind as i32));
        let event_filter = EventFilter {
            puts: !leaves_out(FilterType::Noput),
            deletes: !leaves_out(FilterType::Nodelete),
            previous: request.prev_kv,
        };
        let bytes = self.hub.budget.limits.call_bytes / WATCH_DIVISOR + range.bytes();
        let memory = self.hub.budget.try_reserve(Class::of_watch(self.watches.len()), bytes);
        let _memory = memory.ok_or_else(status::retry_later)?;
        let is_alone = self.watches.len() as u64 == self.hub.figures().watches;
        let (number, now) = match self.feed.watch(range, event_filter, from) {
            Ok(watching) => watching,
            Err(why @ WatchRefusal::TooMany) if is_alone => {
                return self.refuse(&format!("kvraft: {why}"));
            }
            Err(why) => return Err(why.into()),
        };
        let id = self.id(request.watch_id);
        let created = message::at_revision(&*self.backend, id, now);
        self.outbox.push_back(pb::WatchResponse { created: true, ..created });
        self.numbers.insert(id, number);
        let is_silent = request.progress_notify.then_some(true);
        let fragment = request.fragment;
        self.watches.insert(number, Watch { id, fragment, is_silent, _permit, _memory });
        Ok(())
    }

    fn refuse(&mut self, why: &str) -> Result<(), Status> {
        self.outbox.push_back(message::refused(&*self.backend, why));
        Ok(())
    }

    /// Returns the ID of a new watch: the requested one, or the next free one.
    fn id(&mut self, asked: i64) -> i64 {
        if asked != 0 {
            return asked;
        }
        while self.numbers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn cancel(&mut self, id: i64, cancel_reason: String) {
        let Some(number) = self.numbers.remove(&id) else { return };
        self.watches.remove(&number);
        self.feed.cancel(number);
        self.drop_progress_request_if_empty();
        let canceled = message::empty(&*self.backend, id);
        self.outbox.push_back(pb::WatchResponse { canceled: true, cancel_reason, ..canceled });
    }

    fn drop_progress_request_if_empty(&mut self) {
        if self.feed.is_empty() {
            self.progress_target = None;
        }
    }

    fn compacted(&self, id: i64, at: i64) -> pb::WatchResponse {
        let message = message::at_revision(&*self.backend, id, Revision(0));
        pb::WatchResponse { canceled: true, compact_revision: at, ..message }
    }

    /// Waits until there is something to send.
    pub async fn wait_for_more(&self) {
        while !self.has_more() {
            tokio::select! {
                biased;
                () = self.feed.notified() => {}
                () = self.hub.idle(), if self.progress_target.is_some() => {}
            }
        }
    }

    /// Waits until the next message may be created.
    pub async fn wait_for_turn(&mut self) {
        if !self.has_other_message() {
            self.feed.wait_for_turn().await;
        }
    }

    /// True if the next message has no events from the feed.
    fn has_other_message(&self) -> bool {
        self.fragmented.is_some()
            || !self.outbox.is_empty()
            || !self.due.is_empty()
            || self.progress().is_some()
    }

    /// Returns the messages that are ready, as far as they fit. Only the first reads the history.
    pub fn next_messages(&mut self) -> Result<Framed, Status> {
        let mut messages = Framed::default();
        while let Some(next) = self.next() {
            next.append_to(&mut messages)?;
            let is_last = !messages.has_room() || self.feed.reads_history_next();
            if is_last || self.feed.has_more() && self.hub.budget.is_tight() {
                break;
            }
        }
        Ok(messages)
    }

    /// Returns the next message, or `None` if it is not ready.
    pub fn next(&mut self) -> Option<WatchMessage> {
        self.cancel_forbidden_watches();
        if let Some(rest) = self.fragmented.take() {
            return Some(self.first_fragment(rest));
        }
        if let Some(message) = self.outbox.pop_front() {
            return Some(message.into());
        }
        if let Some(number) = self.due.pop_front() {
            return self.progress_notification(number).map(WatchMessage::from);
        }
        if let Some(revision) = self.progress() {
            self.progress_target = None;
            return Some(message::at_revision(&*self.backend, NO_ID, revision).into());
        }
        match self.feed.next() {
            FeedOutput::Events { watch, events } => self.events(watch, events),
            FeedOutput::Compacted { watch, at } => {
                let Watch { id, .. } = self.watches.remove(&watch)?;
                self.numbers.remove(&id);
                self.drop_progress_request_if_empty();
                Some(self.compacted(id, signed(at.0)).into())
            }
            FeedOutput::Later | FeedOutput::Nothing => None,
        }
    }

    fn events(&mut self, number: u64, list: Arc<EventList>) -> Option<WatchMessage> {
        let watch = self.watches.get_mut(&number)?;
        watch.is_silent = watch.is_silent.map(|_| false);
        self.hub.count_events(list.events.len());
        let message = WatchMessage::new(message::empty(&*self.backend, watch.id), list);
        Some(if watch.fragment { self.first_fragment(message) } else { message })
    }

    fn first_fragment(&mut self, mut message: WatchMessage) -> WatchMessage {
        self.fragmented = message.split_fragment(FRAGMENT_BYTES);
        message
    }

    /// Returns the revision that answers a progress request, once all watches have reached it. It
    /// is not older than the request.
    fn progress(&self) -> Option<Revision> {
        let wanted = self.progress_target?;
        if self.hub.peek(enabled_bug).is_some_and(|it| it.is(StoreBug::ProgressBeforeEvents)) {
            return Some(wanted);
        }
        self.feed.caught_up().filter(|revision| *revision >= wanted)
    }

    /// Schedules progress notifications for the watches that want them and have sent nothing since
    /// the last call.
    pub fn tick(&mut self) {
        self.due.clear();
        for (number, watch) in &mut self.watches {
            if watch.is_silent == Some(true) {
                self.due.push_back(*number);
            }
            watch.is_silent = watch.is_silent.map(|_| true);
        }
    }

    fn progress_notification(&self, number: u64) -> Option<pb::WatchResponse> {
        let watch = self.watches.get(&number)?;
        // A watch that is behind will send events anyway.
        let revision = self.feed.has_caught_up(number)?;
        Some(message::at_revision(&*self.backend, watch.id, revision))
    }
}
