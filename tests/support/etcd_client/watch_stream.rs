//! Client for watch streams.

use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_schema::pb::{etcdserverpb as pb, mvccpb};
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::{Client, end_of_prefix};
use crate::support::wait::TIMEOUT;

/// Watch stream whose responses are read in order.
pub struct WatchStream {
    /// Set to `None` to close the client's half of the stream.
    pub requests: Option<UnboundedSender<pb::WatchRequest>>,
    answers: Streaming<pb::WatchResponse>,
}

impl Client {
    pub async fn watch(&self, hasleader: bool) -> Result<WatchStream, Status> {
        let (requests, outgoing) = unbounded();
        let mut request = Request::new(outgoing);
        if hasleader {
            request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        }
        let answers = self.stream("/etcdserverpb.Watch/Watch", request).await?;
        Ok(WatchStream { requests: Some(requests), answers })
    }
}

impl WatchStream {
    pub fn send(&self, request: RequestUnion) {
        let request = pb::WatchRequest { request_union: Some(request) };
        self.requests.as_ref().unwrap().unbounded_send(request).unwrap();
    }

    pub fn create(&self, request: pb::WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request));
    }

    /// Creates a watch and waits for the confirmation. Returns the revision in its header.
    pub async fn create_and_wait(&mut self, request: pb::WatchCreateRequest) -> i64 {
        self.create(request);
        let created = self.next().await.unwrap();
        assert!(created.created && !created.canceled, "{created:?}");
        created.header.unwrap().revision
    }

    /// Returns the next message, or the status with which the stream ended.
    pub async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        let next = tokio::time::timeout(TIMEOUT, self.answers.message());
        let next = next.await.expect("a message in time")?;
        next.ok_or_else(|| Status::ok("the end"))
    }

    /// Returns the next `count` events, each with its watch id.
    pub async fn events(&mut self, count: usize) -> Vec<(i64, mvccpb::Event)> {
        let mut events = Vec::new();
        while events.len() < count {
            let message = self.next().await.unwrap();
            assert!(!message.canceled && !message.created, "{message:?}");
            let id = message.watch_id;
            events.extend(message.events.into_iter().map(|event| (id, event)));
        }
        assert_eq!(events.len(), count);
        events
    }

    /// Returns the revisions of the next `count` events, which must belong to one watch.
    pub async fn revisions(&mut self, count: usize) -> Vec<i64> {
        let revision = |(_, event): (i64, mvccpb::Event)| event.kv.unwrap().mod_revision;
        self.events(count).await.into_iter().map(revision).collect()
    }
}

pub fn key(key: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: Bytes::from(key.to_owned()), ..Default::default() }
}

/// Returns a request to watch all keys with this prefix.
pub fn prefix(start: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { range_end: end_of_prefix(start), ..key(start) }
}
