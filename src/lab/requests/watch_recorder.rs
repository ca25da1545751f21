//! Separates the watches of one stream, because the model checks each by itself.
//!
//! This is what a client does too: the server confirms the watches in the order of their requests,
//! and names an ID in each later message. A message that fits no watch goes to the newest one, for
//! which the model then finds it wrong.

use std::collections::{BTreeSet, VecDeque};

use crate::messages::{Sink, requests, responses};
use kvraft_schema::pb::etcdserverpb as pb;
use pb::watch_request::RequestUnion;

/// ID in a message that concerns the whole stream.
const WHOLE_STREAM: i64 = -1;

#[derive(Debug, Default)]
pub struct WatchRecorder {
    /// In the order of their requests.
    watches: Vec<RecordedWatch>,
    /// IDs that the client has asked to cancel.
    canceling: BTreeSet<i64>,
    /// Number of watches at each request for progress that has no answer yet.
    progress_requests: VecDeque<usize>,
}

#[derive(Debug)]
struct RecordedWatch {
    /// ID of its request in the history.
    request: u64,
    /// ID on the stream, once the server has named it.
    id: Option<i64>,
    has_ended: bool,
}

impl WatchRecorder {
    pub fn request(&mut self, request: pb::WatchRequest, sink: &mut dyn Sink) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                let request = sink.request(requests::watch(create));
                self.watches.push(RecordedWatch { request, id: None, has_ended: false });
            }
            Some(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })) => {
                self.canceling.insert(watch_id);
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                self.progress_requests.push_back(self.watches.len());
            }
            None => {}
        }
    }

    pub fn response(&mut self, response: pb::WatchResponse, sink: &mut dyn Sink) {
        let is_progress = response.events.is_empty() && !response.created && !response.canceled;
        if is_progress && response.watch_id == WHOLE_STREAM {
            return self.notify_all(&response, sink);
        }
        let is_canceling = self.canceling.contains(&response.watch_id);
        let Some(watch) = self.receiver(&response) else { return };
        // While etcd cancels a watch, it forgets its options. It also confirms the request for a
        // watch that a compaction has ended. Clients discard both.
        let is_discarded = match watch.has_ended {
            false => !response.created && !response.canceled,
            true => response.canceled,
        };
        if is_canceling && is_discarded {
            return;
        }
        if response.created {
            watch.id.get_or_insert(response.watch_id);
        }
        watch.has_ended |= response.canceled;
        for (header, line) in responses::of_watch(response, is_canceling) {
            sink.response(watch.request, header, line);
        }
    }

    fn receiver(&mut self, response: &pb::WatchResponse) -> Option<&mut RecordedWatch> {
        let with_id = |id| self.watches.iter().position(|it| it.id == id);
        let named = with_id(Some(response.watch_id)).filter(|_| response.watch_id != WHOLE_STREAM);
        match named.or(with_id(None).filter(|_| response.created)) {
            Some(index) => self.watches.get_mut(index),
            None => self.watches.last_mut(),
        }
    }

    /// A notification may be older than a watch that was confirmed before it. A server may also
    /// ignore requests for progress. So it covers only the watches before the oldest such request.
    fn notify_all(&mut self, response: &pb::WatchResponse, sink: &mut dyn Sink) {
        let covered = self.progress_requests.pop_front().unwrap_or(self.watches.len());
        let is_active = |watch: &&RecordedWatch| {
            !watch.has_ended && watch.id.is_some_and(|id| !self.canceling.contains(&id))
        };
        for watch in self.watches[..covered].iter().filter(is_active) {
            for (header, line) in responses::of_watch(response.clone(), false) {
                sink.response(watch.request, header, line);
            }
        }
    }

    /// Returns the history's IDs of the watches that have not ended.
    pub fn open_requests(&self) -> impl Iterator<Item = u64> {
        self.watches.iter().filter(|it| !it.has_ended).map(|it| it.request)
    }
}
