//! Watches whose end is known, so that no comparison depends on time.

use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_schema::pb::mvccpb::Event;
use tokio::time::timeout;
use tonic::Streaming;

use super::request::Request;
use crate::support::etcd_client::Client;
use crate::support::etcd_client::watch_stream::key;
use crate::support::wait::TIMEOUT;

/// Result of a watch from a past revision. Servers may group the events into messages as they like.
#[derive(Clone, Debug, PartialEq)]
pub enum History {
    Events(Vec<Event>),
    Canceled { compact_revision: i64 },
}

/// Watch from a past revision.
#[derive(Clone, Debug)]
pub struct PastWatch {
    pub create: pb::WatchCreateRequest,
    /// Revision of the last event that the watch will get.
    pub until: i64,
}

impl PastWatch {
    pub async fn read(&self, client: &Client) -> History {
        let mut stream = open(client, self.create.clone()).await;
        read_until(&mut stream, self.until).await
    }
}

type WatchStream = Streaming<pb::WatchResponse>;

/// Sends the request with the call, because etcd does not accept a stream before its first answer.
async fn open(client: &Client, create: pb::WatchCreateRequest) -> WatchStream {
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let opened = timeout(TIMEOUT, client.stream_one("/etcdserverpb.Watch/Watch", request)).await;
    let mut stream = opened.expect("a stream in time").unwrap();
    let first = next(&mut stream).await;
    assert!(first.created && !first.canceled, "{first:?}");
    stream
}

async fn next(stream: &mut WatchStream) -> pb::WatchResponse {
    let message = timeout(TIMEOUT, stream.message()).await.expect("an event is missing");
    message.unwrap().expect("the watch has ended")
}

async fn read_until(stream: &mut WatchStream, revision: i64) -> History {
    let mut events: Vec<Event> = Vec::new();
    while events.last().and_then(|it| it.kv.as_ref()).is_none_or(|it| it.mod_revision < revision) {
        let message = next(stream).await;
        if message.canceled {
            return History::Canceled { compact_revision: message.compact_revision };
        }
        events.extend(message.events);
    }
    History::Events(events)
}

/// Watch of all keys, which gets the events of each revision as they happen.
pub struct LiveWatch {
    stream: WatchStream,
    /// Revision up to which the events were read.
    revision: i64,
}

impl LiveWatch {
    pub async fn open(client: &Client) -> LiveWatch {
        // The member answers this read only once it has applied every earlier write.
        let revision = Request::all_keys().send(client).await.revision().expect("a revision");
        let all = pb::WatchCreateRequest { range_end: "\0".into(), prev_kv: true, ..key("\0") };
        LiveWatch { stream: open(client, all).await, revision }
    }

    pub async fn events_up_to(&mut self, revision: i64) -> History {
        if revision <= self.revision {
            return History::Events(Vec::new());
        }
        self.revision = revision;
        read_until(&mut self.stream, revision).await
    }
}
