//! Requests, and the calls that send them.

use futures::TryStreamExt;
use futures::future::join_all;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::range_request::SortTarget;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use kvraft_schema::pb::etcdserverpb::{ResponseOp, response_op};
use kvraft_schema::pb::mvccpb::KeyValue;
use prost::Message;
use tonic::Status;

use super::answer::Answer;
use super::watch::PastWatch;
use crate::support::etcd_client::Client;

#[derive(Clone, Debug)]
pub enum Request {
    Range(pb::RangeRequest),
    RangeStream(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    LeaseGrant(pb::LeaseGrantRequest),
    LeaseRevoke(pb::LeaseRevokeRequest),
    KeepAlive(pb::LeaseKeepAliveRequest),
    TimeToLive(pb::LeaseTimeToLiveRequest),
    Leases,
    /// Only the first answer counts.
    CreateWatch(pb::WatchCreateRequest),
    /// Several at once, because etcd serves past revisions only ten times per second.
    Watches(Vec<PastWatch>),
}

impl Request {
    pub fn all_keys() -> Request {
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        Request::Range(all)
    }

    pub async fn send(&self, client: &Client) -> Answer {
        match self.clone() {
            Request::Watches(watches) => {
                // A node may not have applied the last compaction yet.
                catch_up(client).await;
                Answer::Watches(join_all(watches.iter().map(|watch| watch.read(client))).await)
            }
            Request::Range(request) => {
                let target = request.sort_target();
                let called = client.call("/etcdserverpb.KV/Range", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::RangeResponse| &mut it.header,
                    |mut response| {
                        order_ties(&mut response.kvs, target);
                        Answer::Range(response)
                    },
                )
            }
            Request::RangeStream(request) => {
                let called = range_stream(client, request).await;
                Answer::of(
                    called,
                    |parts| &mut parts.last_mut().unwrap().header,
                    Answer::RangeStream,
                )
            }
            Request::CreateWatch(create) => {
                let request_union = Some(RequestUnion::CreateRequest(create));
                let request = pb::WatchRequest { request_union };
                let called = first_answer(client, "/etcdserverpb.Watch/Watch", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::WatchResponse| &mut it.header,
                    Answer::WatchCreated,
                )
            }
            Request::Put(request) => {
                let called = client.call("/etcdserverpb.KV/Put", request).await;
                Answer::of(called, |it: &mut pb::PutResponse| &mut it.header, Answer::Put)
            }
            Request::DeleteRange(request) => {
                let called = client.call("/etcdserverpb.KV/DeleteRange", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::DeleteRangeResponse| &mut it.header,
                    Answer::DeleteRange,
                )
            }
            Request::Txn(request) => {
                let called = client.call("/etcdserverpb.KV/Txn", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::TxnResponse| &mut it.header,
                    |mut response| {
                        order_ties_within(&mut response.responses);
                        Answer::Txn(response)
                    },
                )
            }
            Request::Compact(request) => {
                let called = client.call("/etcdserverpb.KV/Compact", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::CompactionResponse| &mut it.header,
                    Answer::Compact,
                )
            }
            Request::LeaseGrant(request) => {
                let called = client.call("/etcdserverpb.Lease/LeaseGrant", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::LeaseGrantResponse| &mut it.header,
                    Answer::LeaseGrant,
                )
            }
            Request::LeaseRevoke(request) => {
                let called = client.call("/etcdserverpb.Lease/LeaseRevoke", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::LeaseRevokeResponse| &mut it.header,
                    Answer::LeaseRevoke,
                )
            }
            Request::KeepAlive(request) => {
                let called =
                    first_answer(client, "/etcdserverpb.Lease/LeaseKeepAlive", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::LeaseKeepAliveResponse| &mut it.header,
                    Answer::KeepAlive,
                )
            }
            // The remaining time depends on the clock, and keys come in any order.
            Request::TimeToLive(request) => {
                let called = client.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::LeaseTimeToLiveResponse| &mut it.header,
                    |mut response| {
                        let (left, granted) = (response.ttl, response.granted_ttl);
                        assert!(left == -1 || (granted - 600..=granted).contains(&left), "{left}");
                        response.ttl = left.min(0);
                        response.keys.sort();
                        Answer::TimeToLive(response)
                    },
                )
            }
            Request::Leases => {
                // A node answers this from its own state.
                catch_up(client).await;
                let request = pb::LeaseLeasesRequest {};
                let called = client.call("/etcdserverpb.Lease/LeaseLeases", request).await;
                Answer::of(
                    called,
                    |it: &mut pb::LeaseLeasesResponse| &mut it.header,
                    |mut response| {
                        response.leases.sort_by_key(|lease| lease.id);
                        Answer::Leases(response)
                    },
                )
            }
        }
    }
}

/// Brings the state of the member up to date, with a linearizable read.
async fn catch_up(client: &Client) {
    client.range(pb::RangeRequest { key: "x".into(), ..Default::default() }).await.unwrap();
}

async fn first_answer<A: Message + Default + 'static>(
    client: &Client,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<A, Status> {
    let mut answers = client.stream_one(path, request).await?;
    answers.message().await?.ok_or_else(|| Status::unknown("the stream ended"))
}

async fn range_stream(
    client: &Client,
    request: pb::RangeRequest,
) -> Result<Vec<pb::RangeResponse>, Status> {
    let answers = client.stream_one("/etcdserverpb.KV/RangeStream", request).await?;
    answers.map_ok(|it: pb::RangeStreamResponse| it.range_response.unwrap()).try_collect().await
}

/// Sorts neighbouring keys that are equal in `target`, which may come in any order.
fn order_ties(items: &mut [KeyValue], target: SortTarget) {
    let is_tie = |a: &KeyValue, b: &KeyValue| match target {
        SortTarget::Key => false,
        SortTarget::Version => a.version == b.version,
        SortTarget::Create => a.create_revision == b.create_revision,
        SortTarget::Mod => a.mod_revision == b.mod_revision,
        SortTarget::Value => a.value == b.value,
    };
    for tied in items.chunk_by_mut(is_tie) {
        tied.sort_by(|a, b| a.key.cmp(&b.key));
    }
}

fn order_ties_within(responses: &mut [ResponseOp]) {
    for response in responses {
        match &mut response.response {
            Some(response_op::Response::ResponseRange(range)) => {
                order_ties(&mut range.kvs, SortTarget::Mod);
            }
            Some(response_op::Response::ResponseTxn(inner)) => {
                order_ties_within(&mut inner.responses);
            }
            _ => {}
        }
    }
}
