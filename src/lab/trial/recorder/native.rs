//! Requests of the native API, recorded as their equivalents in etcd's.

use bytes::Bytes;

use super::Recorder;
use kvraft_checker::history::message::{Header, Request, Response};
use kvraft_client::{
    CasResponse, Client, ClientError, Consistency, DeleteResponse, GetResponse, PutResponse,
};
use kvraft_requests::messages::native;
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
        let convert =
            |GetResponse { revision, item, node: _ }: &_| (*revision, native::found(item.as_ref()));
        self.record(native::get(key.as_bytes(), consistency == Consistency::Stale), call, convert)
            .await
    }

    pub async fn put(self, key: &str, value: &Bytes) -> Result<PutResponse, ClientError> {
        let call = self.client.put(key.to_owned(), value.clone());
        let convert =
            |&PutResponse { revision, existed, .. }: &_| (revision, native::written(existed));
        self.record(native::put(key.as_bytes(), value), call, convert).await
    }

    pub async fn delete(self, key: &str) -> Result<DeleteResponse, ClientError> {
        let request = Request::delete(key.to_owned());
        let convert =
            |&DeleteResponse { revision, existed }: &_| (revision, native::deleted(existed));
        self.record(request, self.client.delete(key.to_owned()), convert).await
    }

    pub async fn compare_and_swap(
        self,
        key: &str,
        old: &Option<Bytes>,
        new: Bytes,
    ) -> Result<CasResponse, ClientError> {
        let request = native::compare_and_swap(key.as_bytes(), old.as_deref(), &new);
        let convert = |response: &CasResponse| match response {
            CasResponse::Swapped { revision } => (*revision, native::swapped()),
            CasResponse::Unchanged { revision, found } => {
                (*revision, native::unchanged(found.as_ref()))
            }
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
