//! Requests at the edges of etcd's limits and numbers, which random requests rarely hit.

use bytes::Bytes;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::compare::{CompareTarget, TargetUnion};
use kvraft_schema::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvraft_schema::pb::etcdserverpb::request_op::Request as Op;
use prost::Message;

use super::answer::Answer;
use super::request::Request;
use super::steps::Steps;
use super::{REFERENCES, Stores, start_both};
use crate::support::block_on;
use crate::support::etcd_client::watch_stream::key;
use crate::support::etcd_client::{Client, addresses, get, prefix, put};

const NUMBERS: [i64; 7] = [i64::MIN, -2, -1, 0, 1, i64::MAX - 1, i64::MAX];

/// etcd's limit for a proposal, and its gRPC library's limit for a message.
const REQUEST_BYTES: usize = 1536 << 10;
const MESSAGE_BYTES: usize = 2 << 20;

/// Compares the answers of both stores, which begin with 35 keys.
fn compare_all(series: &str, requests: Vec<Request>) {
    let (etcd, cluster) = start_both(series, 1);
    let nodes = addresses(&cluster);
    let puts = (0..35).map(|number| put(&format!("k/{number:02}"), &(99 - number).to_string()));
    block_on(async {
        let mut stores = Stores::connect(&etcd, &nodes).await;
        let mut steps = Steps::fixed();
        for request in puts.map(Request::Put).chain(requests) {
            stores.compare(&request, 0, &mut steps).await;
        }
    });
}

fn transaction(operations: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    let success = operations.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

/// Returns requests that have `number` in each of their numeric fields.
fn requests_with(number: i64) -> Vec<Request> {
    let all = prefix("k/");
    let ranges = [
        pb::RangeRequest { limit: number, ..all.clone() },
        pb::RangeRequest { revision: number, ..all.clone() },
        pb::RangeRequest { min_mod_revision: number, ..all.clone() },
        pb::RangeRequest { max_mod_revision: number, ..all.clone() },
        pb::RangeRequest { min_create_revision: number, ..all.clone() },
        pb::RangeRequest { max_create_revision: number, ..all.clone() },
        pb::RangeRequest { sort_order: number as i32, ..all.clone() },
        pb::RangeRequest { sort_target: (number >> 32) as i32, ..all },
    ];
    let mut requests = Vec::from_iter(ranges.map(Request::Range));
    for (target, union) in [
        (CompareTarget::Version, TargetUnion::Version(number)),
        (CompareTarget::Create, TargetUnion::CreateRevision(number)),
        (CompareTarget::Mod, TargetUnion::ModRevision(number)),
        (CompareTarget::Lease, TargetUnion::Lease(number)),
    ] {
        for (key, result) in
            ["k/00", "none"].into_iter().flat_map(|key| (0..5).map(move |it| (key, it)))
        {
            let target_union = Some(union.clone());
            let compare = pb::Compare {
                key: key.into(),
                result,
                target: target.into(),
                target_union,
                ..Default::default()
            };
            requests.push(Request::Txn(pb::TxnRequest {
                compare: vec![compare],
                ..Default::default()
            }));
        }
    }
    // With the ID 0, each store would choose its own.
    let grant = (number != 0).then_some(pb::LeaseGrantRequest { id: number, ttl: 9000 });
    requests.extend(grant.map(Request::LeaseGrant));
    requests.extend([
        Request::Put(pb::PutRequest { lease: number, ..put("leased", "") }),
        Request::KeepAlive(pb::LeaseKeepAliveRequest { id: number }),
        Request::TimeToLive(pb::LeaseTimeToLiveRequest { id: number, keys: true }),
        Request::LeaseRevoke(pb::LeaseRevokeRequest { id: number }),
        Request::CreateWatch(pb::WatchCreateRequest { start_revision: number, ..key("none") }),
        Request::CreateWatch(pb::WatchCreateRequest { watch_id: number, ..key("none") }),
        Request::Compact(pb::CompactionRequest { revision: number, physical: false }),
    ]);
    requests
}

#[test]
#[ignore = "needs etcd"]
fn negative_and_extreme_numbers() {
    let each = || NUMBERS.into_iter().flat_map(requests_with);
    let compaction = Request::Compact(pb::CompactionRequest { revision: 20, physical: false });
    for series in REFERENCES {
        compare_all(series, each().chain([compaction.clone()]).chain(each()).collect());
    }
}

/// Returns a read whose message has exactly this size.
fn read_of_size(bytes: usize) -> Request {
    // The key takes three bytes, and the tag and length of the end take four.
    let request = pb::RangeRequest { range_end: vec![b'x'; bytes - 7].into(), ..get("k") };
    assert_eq!(request.encoded_len(), bytes);
    Request::Range(request)
}

#[test]
#[ignore = "needs etcd"]
fn each_limit_and_one_more() {
    let reads = |count| std::iter::repeat_n(Op::RequestRange(get("k/00")), count);
    let mut requests = Vec::new();
    for excess in 0..2 {
        let compare = pb::Compare { key: "k/00".into(), ..Default::default() };
        let full = transaction(reads(128 + excess));
        let nested = Op::RequestTxn(transaction(reads(100 + excess)));
        let ttl = 9_000_000_000 + excess as i64;
        requests.extend([
            Request::Txn(pb::TxnRequest { failure: full.success.clone(), ..Default::default() }),
            Request::Txn(pb::TxnRequest {
                compare: vec![compare; 128 + excess],
                ..Default::default()
            }),
            Request::Txn(full),
            Request::Txn(transaction(reads(27).chain([nested]))),
            Request::LeaseGrant(pb::LeaseGrantRequest { id: ttl, ttl }),
            read_of_size(REQUEST_BYTES + excess),
            read_of_size(MESSAGE_BYTES + excess),
        ]);
    }
    for series in REFERENCES {
        compare_all(series, requests.clone());
    }
}

#[test]
#[ignore = "needs etcd"]
fn range_streams_have_the_same_messages() {
    let all = prefix("k/");
    let limits = [0, 9, 10, 11, 30, 31, 35, 36];
    let mut ranges = Vec::from_iter(limits.map(|limit| pb::RangeRequest { limit, ..all.clone() }));
    ranges.extend(NUMBERS.map(|revision| pb::RangeRequest { revision, ..all.clone() }));
    for sort_order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend].map(i32::from) {
        for sort_target in [SortTarget::Key.into(), SortTarget::Value.into(), 77] {
            // etcd sorts each message by itself, so this range has only one.
            ranges.push(pb::RangeRequest { sort_order, sort_target, ..prefix("k/0") });
        }
    }
    ranges.extend([
        pb::RangeRequest { count_only: true, ..all.clone() },
        pb::RangeRequest { keys_only: true, ..all.clone() },
        pb::RangeRequest { min_mod_revision: 1, ..all.clone() },
        pb::RangeRequest { min_mod_revision: 1, ..get("") },
        pb::RangeRequest { limit: -1, ..prefix("k/0") },
        get("none"),
    ]);
    compare_all("3.7", ranges.into_iter().map(Request::RangeStream).collect());
}

/// Returns the size of the largest value that a store accepts for the key `foo`.
async fn largest_value(client: &Client) -> usize {
    let (mut accepted, mut refused) = (REQUEST_BYTES - 1000, REQUEST_BYTES);
    while refused - accepted > 1 {
        let bytes = accepted.midpoint(refused);
        let request = pb::PutRequest { value: Bytes::from(vec![0; bytes]), ..put("foo", "") };
        match client.put(request).await {
            Ok(_) => accepted = bytes,
            Err(status) => {
                assert_eq!(status.message(), "etcdserver: request is too large");
                refused = bytes;
            }
        }
    }
    accepted
}

/// `docs/etcd-api.md` lists the difference at a negative revision.
#[test]
#[ignore = "needs etcd"]
fn the_largest_value_is_the_same_and_the_known_difference_remains() {
    for series in REFERENCES {
        let (etcd, cluster) = start_both(series, 1);
        let nodes = addresses(&cluster);
        block_on(async {
            let Stores { etcd, kvraft, .. } = Stores::connect(&etcd, &nodes).await;
            // etcd's limit includes an ID of the request, whose length depends on the member.
            assert!((1_572_837..=1_572_839).contains(&largest_value(&etcd).await));
            assert_eq!(largest_value(&kvraft[0]).await, 1_572_839);

            let range = pb::RangeRequest { revision: -2, ..get("none") };
            let negative = Request::Txn(transaction([Op::RequestRange(range)]));
            assert!(matches!(negative.send(&etcd).await, Answer::Error(..)));
            assert!(negative.send(&kvraft[0]).await.is_ok());
        });
    }
}
