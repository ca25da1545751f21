//! etcd's API on a running cluster. Every node serves it, with etcd's own error messages.

use crate::support::etcd_client::{Client, assert_error, cluster, connect, get, prefix, put, text};
use crate::support::{TestCluster, block_on, wait_until};
use bytes::Bytes;
use http::uri::PathAndQuery;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use kvraft_schema::pb::etcdserverpb::{request_op, response_op};
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Streaming};
use tonic_prost::ProstCodec;

fn values(response: &pb::RangeResponse) -> Vec<(String, String)> {
    response.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect()
}

#[test]
fn every_node_serves_history_until_it_is_compacted() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        let mut revisions = Vec::new();
        for (number, client) in clients.iter().enumerate() {
            let done = client.put(put("k/a", &number.to_string())).await.unwrap();
            let header = done.header.unwrap();
            assert_eq!(header.member_id, number as u64 + 1);
            assert!(header.cluster_id != 0 && header.raft_term > 0);
            revisions.push(header.revision);
        }
        assert!(revisions.is_sorted() && revisions[0] + 2 == revisions[2], "{revisions:?}");
        for client in &clients {
            let now = client.range(get("k/a")).await.unwrap();
            assert_eq!(values(&now), [("k/a".into(), "2".into())]);
            let kv = &now.kvs[0];
            assert_eq!((kv.create_revision, kv.mod_revision), (revisions[0], revisions[2]));
            assert_eq!((kv.version, now.count, now.more), (3, 1, false));
            let then = pb::RangeRequest { revision: revisions[0], ..get("k/a") };
            assert_eq!(values(&client.range(then).await.unwrap())[0].1, "0");
        }
        clients[0].compact(revisions[1]).await.unwrap();
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        assert_error(clients[1].compact(revisions[1]).await, Code::OutOfRange, compacted);
        let then = pb::RangeRequest { revision: revisions[0], ..get("k/a") };
        assert_error(clients[2].range(then).await, Code::OutOfRange, compacted);
        let then = pb::RangeRequest { revision: revisions[1], ..get("k/a") };
        assert_eq!(values(&clients[2].range(then).await.unwrap())[0].1, "1");
    });
}

#[test]
fn large_ranges_are_complete_in_every_sort_order() {
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        // Five MiB, which takes several responses from the state machine.
        let large = "x".repeat(100 << 10);
        for number in 0..50 {
            client
                .put(put(&format!("big/{number:02}"), &format!("{number}{large}")))
                .await
                .unwrap();
        }
        let all = client.range(prefix("big/")).await.unwrap();
        assert_eq!((all.kvs.len(), all.count, all.more), (50, 50, false));
        let limited = pb::RangeRequest { limit: 49, ..prefix("big/") };
        for request in [prefix("big/"), limited, prefix("nothing/")] {
            let whole = client.range(request.clone()).await.unwrap();
            assert_eq!(merged(&client, request).await, whole);
        }
        assert!(all.kvs.is_sorted_by_key(|kv| kv.key.clone()));
        let newest = pb::RangeRequest {
            sort_order: pb::range_request::SortOrder::Descend as i32,
            sort_target: pb::range_request::SortTarget::Mod as i32,
            limit: 40,
            ..prefix("big/")
        };
        let newest = client.range(newest).await.unwrap();
        assert_eq!((newest.kvs.len(), newest.count, newest.more), (40, 50, true));
        assert_eq!(&newest.kvs[0].key[..], b"big/49");
        assert_eq!(&newest.kvs[39].key[..], b"big/10");
        let count = pb::RangeRequest { count_only: true, ..prefix("big/") };
        let count = client.range(count).await.unwrap();
        assert_eq!((count.kvs.len(), count.count, count.more), (0, 50, false));
        let everything = pb::RangeRequest {
            key: Bytes::from_static(&[0]),
            range_end: Bytes::from_static(&[0]),
            keys_only: true,
            ..Default::default()
        };
        assert_eq!(client.range(everything).await.unwrap().kvs.len(), 50);
        let none = pb::RangeRequest { range_end: Bytes::from_static(b"a"), ..get("b") };
        assert_eq!(client.range(none).await.unwrap().count, 0);
    });
}

/// Merges the messages of a streamed range. Only the last one has more than keys and values.
async fn merged(client: &Client, request: pb::RangeRequest) -> pb::RangeResponse {
    let path = "/etcdserverpb.KV/RangeStream";
    let mut messages: Streaming<pb::RangeStreamResponse> =
        client.stream_one(path, request).await.unwrap();
    let mut merged = pb::RangeResponse::default();
    while let Some(message) = messages.message().await.unwrap() {
        let mut response = message.range_response.unwrap();
        assert!(merged.header.is_none() && response.encoded_len() < 1 << 20);
        merged.kvs.append(&mut response.kvs);
        merged = pb::RangeResponse { kvs: merged.kvs, ..response };
    }
    merged
}

#[test]
fn a_delete_returns_previous_values_of_any_size() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let large = "x".repeat(1 << 20);
        for client in connect(&addresses).await {
            for number in 0..4 {
                client.set(&format!("big/{number}"), &format!("{number}{large}")).await;
            }
            let before = client.range(prefix("big/")).await.unwrap();
            let all = pb::DeleteRangeRequest {
                key: Bytes::from("big/"),
                range_end: crate::support::etcd_client::end_of_prefix("big/"),
                prev_kv: true,
            };
            let path = "/etcdserverpb.KV/DeleteRange";
            let deleted: pb::DeleteRangeResponse = client.call(path, all.clone()).await.unwrap();
            assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (4, 4));
            assert!(deleted.prev_kvs == before.kvs, "the content is unchanged");
            assert_eq!(deleted.header.unwrap().revision, before.header.unwrap().revision + 1);
            let deleted: pb::DeleteRangeResponse = client.call(path, all).await.unwrap();
            assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (0, 0));
        }
    });
}

/// A range that covers a single key contains that key twice.
#[test]
fn a_key_of_any_length_can_be_read_and_deleted_by_its_name() {
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let key = "k".repeat(1_500_000);
        for prev_kv in [false, true] {
            client.put(put(&key, "v")).await.unwrap();
            assert_eq!(client.range(get(&key)).await.unwrap().kvs[0].value, "v");
            let delete =
                pb::DeleteRangeRequest { key: key.clone().into(), range_end: "".into(), prev_kv };
            let path = "/etcdserverpb.KV/DeleteRange";
            let deleted: pb::DeleteRangeResponse = client.call(path, delete).await.unwrap();
            assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (1, usize::from(prev_kv)));
            assert_eq!(client.range(get(&key)).await.unwrap().count, 0);
        }
    });
}

#[test]
fn requests_may_be_compressed() {
    let (_cluster, addresses) = cluster(1);
    block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", addresses[0])).unwrap();
        let grpc = Grpc::new(endpoint.connect().await.unwrap());
        let mut grpc = grpc.send_compressed(CompressionEncoding::Gzip);
        grpc.ready().await.unwrap();
        let large = "x".repeat(1 << 20);
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        let codec = ProstCodec::<_, pb::PutResponse>::default();
        grpc.unary(Request::new(put("zip", &large)), path, codec).await.unwrap();
        let client = Client::connect(&addresses[0]).await;
        assert_eq!(client.range(get("zip")).await.unwrap().kvs[0].value, large);
        // Streams may be compressed too. The lease does not exist.
        grpc.ready().await.unwrap();
        let requests = futures::stream::iter([pb::LeaseKeepAliveRequest { id: 7 }]);
        let path = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
        let codec = ProstCodec::<_, pb::LeaseKeepAliveResponse>::default();
        let answers = grpc.streaming(Request::new(requests), path, codec).await;
        let answer = answers.unwrap().into_inner().message().await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), (7, 0));
    });
}

#[test]
fn transactions_branch_and_see_their_own_writes() {
    let (_cluster, addresses) = cluster(3);
    let is_absent = |key: &'static str| pb::Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Version as i32,
        key: Bytes::from_static(key.as_bytes()),
        target_union: Some(TargetUnion::Version(0)),
        ..Default::default()
    };
    let op = |request| pb::RequestOp { request: Some(request) };
    let request = pb::TxnRequest {
        compare: vec![is_absent("t")],
        success: vec![
            op(request_op::Request::RequestRange(get("t"))),
            op(request_op::Request::RequestPut(put("t", "1"))),
            op(request_op::Request::RequestRange(get("t"))),
        ],
        failure: vec![op(request_op::Request::RequestRange(get("t")))],
    };
    block_on(async {
        let first = Client::connect(&addresses[1]).await;
        let won = first.txn(request.clone()).await.unwrap();
        let lost = Client::connect(&addresses[2]).await.txn(request).await.unwrap();
        let revision = won.header.unwrap().revision;
        assert!(won.succeeded && !lost.succeeded);
        assert_eq!(lost.header.unwrap().revision, revision);
        let ranges = |response: &pb::TxnResponse| -> Vec<(usize, i64)> {
            let range = |op: &pb::ResponseOp| match op.response.as_ref().unwrap() {
                response_op::Response::ResponseRange(range) => {
                    Some((range.kvs.len(), range.header.unwrap().revision))
                }
                _ => None,
            };
            response.responses.iter().filter_map(range).collect()
        };
        assert_eq!(ranges(&won), [(0, revision - 1), (1, revision)]);
        assert_eq!(ranges(&lost), [(1, revision)]);
    });
}

#[test]
fn invalid_requests_are_refused_with_etcd_errors() {
    let (_cluster, addresses) = cluster(1);
    let op = |request| pb::RequestOp { request: Some(request) };
    let puts = |count: usize, key: fn(usize) -> String| pb::TxnRequest {
        success: (0..count)
            .map(|number| op(request_op::Request::RequestPut(put(&key(number), ""))))
            .collect(),
        ..Default::default()
    };
    block_on(async {
        let client = Client::connect(&addresses[0]).await;
        let large = "x".repeat(1536 << 10);
        for (request, code, text) in [
            (put("", "1"), Code::InvalidArgument, "etcdserver: key is not provided"),
            (put("k", &large), Code::InvalidArgument, "etcdserver: request is too large"),
            (
                pb::PutRequest { ignore_value: true, ..put("k", "v") },
                Code::InvalidArgument,
                "etcdserver: value is provided",
            ),
            (
                pb::PutRequest { ignore_value: true, ..put("nowhere", "") },
                Code::InvalidArgument,
                "etcdserver: key not found",
            ),
            (
                pb::PutRequest { lease: 77, ..put("k", "v") },
                Code::NotFound,
                "etcdserver: requested lease not found",
            ),
            (
                put("k", &"x".repeat(3 << 20)),
                Code::ResourceExhausted,
                "grpc: received message larger than max (3145736 vs. 2097152)",
            ),
        ] {
            assert_error(client.put(request).await, code, text);
        }
        for (request, code, text) in [
            (
                pb::RangeRequest { revision: 1_000_000, ..get("k") },
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
            (
                pb::RangeRequest { sort_target: 99, ..get("k") },
                Code::InvalidArgument,
                "etcdserver: invalid sort option",
            ),
        ] {
            assert_error(client.range(request).await, code, text);
        }
        for (request, text) in [
            (puts(129, |it| it.to_string()), "etcdserver: too many operations in txn request"),
            (puts(2, |_| "same".into()), "etcdserver: duplicate key given in txn request"),
            (puts(1, |_| String::new()), "etcdserver: key is not provided"),
        ] {
            assert_error(client.txn(request).await, Code::InvalidArgument, text);
        }
        let unknown = client.call::<_, pb::PutResponse>("/etcdserverpb.KV/Nope", get("k")).await;
        assert_error(
            unknown,
            Code::Unimplemented,
            "unknown method Nope for service etcdserverpb.KV",
        );
        let unknown = client.call::<_, pb::PutResponse>("/nope.X/Y", get("k")).await;
        assert_error(unknown, Code::Unimplemented, "unknown service nope.X");
        // The connection remains usable after errors.
        client.put(put("k", "v")).await.unwrap();
    });
}

#[test]
fn a_member_reports_its_status() {
    let (cluster, addresses) = cluster(3);
    let status = || {
        block_on(async {
            let client = Client::connect(&addresses[2]).await;
            let path = "/etcdserverpb.Maintenance/Status";
            client.call::<_, pb::StatusResponse>(path, pb::StatusRequest {}).await.unwrap()
        })
    };
    // The leader may change at any time.
    wait_until("the member and the supervisor name the same leader", || {
        cluster.json("cluster status")["leader"].as_u64() == Some(status().leader)
    });
    let status = status();
    assert_eq!(status.header.unwrap().member_id, 3);
    assert!(status.version.starts_with("3.6.") && status.raft_index > 0 && !status.is_learner);
    // Fields added in etcd 3.6.
    assert_eq!((&status.storage_version[..], status.db_size_quota), ("3.6.0", 2 << 30));
    assert_eq!(status.downgrade_info, Some(pb::DowngradeInfo::default()));
    block_on(async {
        let client = Client::connect(&addresses[2]).await;
        let members = client.members(false).await.unwrap();
        let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        assert_eq!(ids, [1, 2, 3]);
        assert_eq!(members[2].client_ur_ls, [format!("http://{}", addresses[2])]);
    });
    let output = cluster.ok("env");
    let expected = format!("export ETCDCTL_ENDPOINTS={}\n", addresses.join(","));
    assert!(output.starts_with(&expected), "{output}");
}

#[test]
fn an_empty_store_has_a_size_by_which_etcdctl_can_divide() {
    let cluster = TestCluster::local(1);
    let endpoint = cluster.endpoint(1);
    let status: pb::StatusResponse = block_on(async {
        let client = Client::connect(&endpoint).await;
        client.call("/etcdserverpb.Maintenance/Status", pb::StatusRequest {}).await.unwrap()
    });
    assert_eq!((status.db_size, status.db_size_in_use), (1, 0));
}
