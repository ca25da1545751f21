//! Requests of the native API, recorded as their equivalents in etcd's.

use bytes::Bytes;

use super::Recorder;
use super::etcd_messages::text;
use kvraft_checker::history::message::{Expected, Header, Id, Item, Range, Request, Response};
use kvraft_client::{
    CasResponse, Client, ClientError, Consistency, DeleteResponse, GetResponse, PutResponse,
};
use kvraft_kv::KeyValue;
use kvraft_types::{NodeId, Revision};

#[derive(Clone, Copy)]
pub(crate) struct RecordedClient<'a> {
    pub client: &'a Client,
    pub recorder: Option<(&'a Recorder, NodeId)>,
}

impl RecordedClient<'_> {
    pub async fn get(
        self,
        key: &str,
        consistency: Consistency,
    ) -> Result<GetResponse, ClientError> {
        let call = self.client.get(key.to_owned(), consistency);
        let convert = |GetResponse { revision, item, node: _ }: &_| (*revision, found(item));
        self.record(read(key, consistency), call, convert).await
    }

    pub async fn put(self, key: &str, value: &Bytes) -> Result<PutResponse, ClientError> {
        let call = self.client.put(key.to_owned(), value.clone());
        let convert = |&PutResponse { revision, existed }: &_| {
            (revision, Response::Put { previous: None, existed: Some(existed) })
        };
        self.record(put(key, value), call, convert).await
    }

    pub async fn delete(self, key: &str) -> Result<DeleteResponse, ClientError> {
        let request = Request::Delete { key: key.to_owned(), previous: false };
        let convert = |&DeleteResponse { revision, existed }: &_| {
            (revision, Response::Delete { deleted: existed.into(), previous: Box::default() })
        };
        self.record(request, self.client.delete(key.to_owned()), convert).await
    }

    pub async fn compare_and_swap(
        self,
        key: &str,
        old: &Option<Bytes>,
        new: Bytes,
    ) -> Result<CasResponse, ClientError> {
        let condition = old.as_ref().map_or(Expected::Absent, |it| Expected::Value(text(it)));
        let request = Request::Txn {
            compare: vec![(key.to_owned(), condition)],
            success: vec![put(key, &new)],
            failure: vec![read(key, Consistency::Linearizable)],
        };
        let convert = |response: &CasResponse| {
            let (revision, succeeded, step) = match response {
                CasResponse::Swapped { revision } => {
                    (revision, true, Response::Put { previous: None, existed: None })
                }
                CasResponse::Unchanged { revision, found: item } => (revision, false, found(item)),
            };
            (*revision, Response::Txn { succeeded, responses: [(Header::default(), step)].into() })
        };
        let expected = old.clone().map_or(kvraft_kv::Expected::Absent, kvraft_kv::Expected::Value);
        let call = self.client.compare_and_swap(key.to_owned(), expected, new);
        self.record(request, call, convert).await
    }

    async fn record<T>(
        self,
        request: Request,
        call: impl Future<Output = Result<T, ClientError>>,
        convert: impl FnOnce(&T) -> (Revision, Response),
    ) -> Result<T, ClientError> {
        let Some((recorder, node)) = self.recorder else { return call.await };
        let id = recorder.request(node, true, request);
        let result = call.await;
        let (revision, response) = match &result {
            Ok(response) => convert(response),
            Err(error) if error.is_without_effect() => {
                (Revision(0), Response::Refused { reason: None, error: error.brief() })
            }
            Err(error) => (Revision(0), Response::Unknown { error: error.brief() }),
        };
        recorder.response(id, Header::at(revision.0.cast_signed()), response);
        result
    }
}

fn read(key: &str, consistency: Consistency) -> Request {
    let stale = consistency == Consistency::Stale;
    Request::Range(Range { key: key.to_owned(), stale, ..Range::default() })
}

fn put(key: &str, value: &Bytes) -> Request {
    Request::Put { key: key.to_owned(), value: text(value), lease: Id::NONE, previous: false }
}

fn found(item: &Option<KeyValue>) -> Response {
    let convert =
        |KeyValue { key, value, create_revision, mod_revision, version, lease }: &_| Item {
            key: text(key),
            value: text(value),
            modified: mod_revision.0.cast_signed(),
            created: create_revision.0.cast_signed(),
            version: version.cast_signed(),
            lease: Id(lease.0),
        };
    let items = item.iter().map(convert).collect();
    Response::Range { items, count: item.is_some().into(), more: false }
}
