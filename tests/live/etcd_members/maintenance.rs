//! Alarms, hashes, snapshots, leadership transfer, and the other services on the gRPC port.

use bytes::Bytes;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::alarm_request::AlarmAction;
use kvraft_schema::pb::grpc::health::v1 as health;
use kvraft_schema::pb::grpc::reflection::v1 as reflection;
use kvraft_schema::pb::grpc::reflection::v1::server_reflection_request::MessageRequest;
use kvraft_schema::pb::grpc::reflection::v1::server_reflection_response::MessageResponse;
use tonic::Code;

use crate::etcd_members::client::{Client, clients, leader_index, start_with_clients};
use crate::support::etcd_client::{assert_error, put};
use crate::support::wait::{wait_for, wait_until};
use crate::support::{Kind, TestCluster};

#[test]
fn writes_over_the_quota_are_refused_until_the_alarm_is_disarmed() {
    let cluster = TestCluster::builder(Kind::Local, 3).setting("storage.quota = '256KiB'").start();
    let clients = clients(&cluster);
    let leader = leader_index(&clients);
    let follower = &clients[(leader + 1) % 3];
    let large = "x".repeat(50 << 10);
    let no_space = "etcdserver: mvcc: database space exceeded";
    for number in 0.. {
        assert!(number < 10, "there is a quota");
        if let Err(error) = follower.put(&format!("large/{number}"), &large) {
            assert_eq!((error.code(), error.message()), (Code::ResourceExhausted, no_space));
            break;
        }
    }
    let kind = pb::AlarmType::Nospace;
    let raised = [(leader as u64 + 1, i32::from(kind))];
    wait_until("the alarm is on", || follower.alarm(AlarmAction::Get, 0, kind) == raised);
    assert_error(follower.put("small", "x"), Code::ResourceExhausted, no_space);
    wait_until("all know", || {
        let text = format!("memberID:{} alarm:NOSPACE ", leader + 1);
        clients.iter().all(|client| client.status().errors == [text.clone()])
    });
    let all = pb::DeleteRangeRequest {
        key: Bytes::from("large/"),
        range_end: Bytes::from("large0"),
        prev_kv: false,
    };
    let deleted: pb::DeleteRangeResponse =
        follower.call("/etcdserverpb.KV/DeleteRange", all).unwrap();
    assert!(deleted.deleted >= 4);
    let revision = deleted.header.unwrap().revision;
    let compact = pb::CompactionRequest { revision, physical: true };
    let compacted: Result<pb::CompactionResponse, _> =
        follower.call("/etcdserverpb.KV/Compact", compact);
    // Automatic compaction may have run first, because the deleted values exceed the size limit of
    // the history.
    if let Err(error) = compacted {
        assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");
    }
    wait_until("compacted versions are swept", || {
        clients[leader].status().db_size_in_use < 64 << 10
    });
    wait_until("there is room again", || {
        follower.alarm(AlarmAction::Deactivate, leader as u64 + 1, kind);
        follower.put("small", "x").is_ok()
    });
    assert_eq!(follower.alarm(AlarmAction::Deactivate, 77, kind), []);
    assert_eq!(follower.alarm(AlarmAction::Activate, 77, pb::AlarmType::None), []);
    assert_eq!(follower.alarm(AlarmAction::Get, 0, pb::AlarmType::None), []);
    let corrupt = pb::AlarmType::Corrupt;
    let on = [(2, i32::from(corrupt))];
    assert_eq!(follower.alarm(AlarmAction::Activate, 2, corrupt), on);
    assert_error(follower.put("small", "x"), Code::DataLoss, "etcdserver: corrupt cluster");
    assert_eq!(follower.alarm(AlarmAction::Deactivate, 2, corrupt), on);
    follower.put("small", "x").unwrap();
}

/// With many small keys, the deletions at the compacted revision are nearly as large as the keys.
#[test]
fn the_printed_remedy_empties_a_store_full_of_small_keys() {
    let cluster = TestCluster::builder(Kind::Local, 1).setting("storage.quota = '1MiB'").start();
    let client = clients(&cluster).remove(0);
    let fill = |batch: usize| -> Result<pb::TxnResponse, tonic::Status> {
        let put = |number| {
            let request = pb::request_op::Request::RequestPut(put(&format!("k{number}"), "x"));
            pb::RequestOp { request: Some(request) }
        };
        let success = (batch * 128..(batch + 1) * 128).map(put).collect();
        client.call("/etcdserverpb.KV/Txn", pb::TxnRequest { success, ..Default::default() })
    };
    let batches = (0..100).take_while(|batch| fill(*batch).is_ok()).count();
    assert!((30..100).contains(&batches), "{batches}");
    wait_until("the alarm is on", || !client.status().errors.is_empty());

    cluster.ok("del k --prefix");
    let start_revision = client.status().header.unwrap().revision;
    cluster.ok("compact");
    cluster.ok("defrag");
    wait_until("nothing counts", || client.status().db_size_in_use == 0);
    cluster.ok("alarm disarm");
    cluster.ok("cluster restart");

    let client = clients(&cluster).remove(0);
    let key = Bytes::from("k7");
    let create = pb::WatchCreateRequest { key, start_revision, ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let answers: Vec<pb::WatchResponse> =
        client.answers("/etcdserverpb.Watch/Watch", pb::WatchRequest { request_union }, 2);
    let deleted = answers[1].events[0].kv.as_ref().unwrap();
    assert_eq!((deleted.mod_revision, deleted.version), (start_revision, 0));
    client.put("large", &"x".repeat(900 << 10)).unwrap();
}

#[test]
fn members_that_agree_have_the_same_hash_at_every_revision() {
    let (_cluster, clients) = start_with_clients(3);
    let mut now = Vec::new();
    for number in 0..20 {
        let key = format!("k{}", number % 7);
        let done = clients[number % 3].put(&key, &number.to_string()).unwrap();
        let revision = done.header.unwrap().revision;
        assert!(clients[0].get(&key, false).unwrap().count == 1, "it has applied that much");
        now.push((revision, clients[0].hash_kv(0).unwrap()));
    }
    for client in &clients {
        client.get("k1", false).unwrap();
        for (revision, then) in &now {
            assert_eq!(client.hash_kv(*revision).unwrap(), *then, "at {revision}");
            assert_eq!(then.1, -1, "it was never compacted");
        }
    }
    let (first, last) = (now[0].0, now[19].0);
    clients[0].compact(last).unwrap();
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    assert_error(clients[0].hash_kv(first), Code::OutOfRange, compacted);
    let future = "etcdserver: mvcc: required revision is a future revision";
    assert_error(clients[0].hash_kv(last + 1), Code::OutOfRange, future);
    assert_eq!(clients[0].hash_kv(0).unwrap(), (now[19].1.0, last));
    // The hash of the whole state changes with each entry that sweeps the compacted versions.
    wait_for(|| {
        let hashes: Vec<u32> = clients
            .iter()
            .map(|client| {
                client.get("k1", false).unwrap();
                let response: pb::HashResponse =
                    client.call("/etcdserverpb.Maintenance/Hash", pb::HashRequest {}).unwrap();
                response.hash
            })
            .collect();
        hashes.iter().all(|hash| *hash == hashes[0]).then_some(()).ok_or(format!("{hashes:?}"))
    });
}

#[test]
fn only_the_leader_transfers_the_leadership() {
    let (_cluster, clients) = start_with_clients(3);
    let leader = leader_index(&clients);
    let (own, to) = (leader as u64 + 1, (leader as u64 + 1) % 3 + 1);
    let path = "/etcdserverpb.Maintenance/MoveLeader";
    let moved = |client: &Client, target_id| {
        client.call::<_, pb::MoveLeaderResponse>(path, pb::MoveLeaderRequest { target_id })
    };
    let not_leader = "etcdserver: not leader";
    assert_error(moved(&clients[(leader + 1) % 3], to), Code::FailedPrecondition, not_leader);
    for bad in [0, 77] {
        let text = "etcdserver: bad leader transferee";
        assert_error(moved(&clients[leader], bad), Code::FailedPrecondition, text);
    }
    assert_eq!(moved(&clients[leader], own).unwrap().header, None);
    // A leader abandons a transfer after one election timeout, which a busy machine can exceed.
    wait_until("a transfer succeeds", || moved(&clients[leader_index(&clients)], to).is_ok());
    wait_until("the other one leads", || clients[leader].status().leader == to);
}

#[test]
fn a_snapshot_has_the_framing_of_etcd_and_kvctl_restores_it() {
    use sha2::Digest;
    let (cluster, clients) = start_with_clients(1);
    let large = "y".repeat(100 << 10);
    clients[0].put("large", &large).unwrap();
    clients[0].put("small", "x").unwrap();
    let path = "/etcdserverpb.Maintenance/Snapshot";
    let blobs: Vec<pb::SnapshotResponse> =
        clients[0].answers(path, pb::SnapshotRequest {}, usize::MAX);
    let (sum, body) = blobs.split_last().unwrap();
    let whole: Vec<u8> = body.iter().flat_map(|blob| blob.blob.to_vec()).collect();
    assert_eq!(whole.len() % 512, 0);
    assert!(body[..body.len() - 1].iter().all(|blob| blob.blob.len() == 32 << 10));
    let mut left = whole.len() as u64;
    for blob in body {
        left -= blob.blob.len() as u64;
        assert_eq!(blob.remaining_bytes, left);
    }
    assert_eq!((sum.remaining_bytes, &sum.blob[..]), (0, &sha2::Sha256::digest(&whole)[..]));
    let file = cluster.path().join("saved.db");
    let saved = [&whole[..], &sum.blob].concat();
    std::fs::write(&file, &saved).unwrap();
    let file = file.to_str().unwrap();
    cluster.ok(&["--name", "copy", "snapshot", "restore", file, "-n", "1"]);
    assert_eq!(cluster.ok("--name copy get large").trim(), large);
    let mut damaged = saved;
    damaged[whole.len() - 100] ^= 1;
    std::fs::write(file, damaged).unwrap();
    cluster.fails(1, &["--name", "other", "snapshot", "restore", file], "SHA-256");
    // Defragmenting takes a snapshot, too.
    let path = "/etcdserverpb.Maintenance/Defragment";
    let done: pb::DefragmentResponse = clients[0].call(path, pb::DefragmentRequest {}).unwrap();
    assert_eq!(done.header, None);
}

#[test]
fn auth_without_root_and_downgrade_are_refused_and_health_and_reflection_work() {
    let (_cluster, clients) = start_with_clients(1);
    let client = &clients[0];
    let enable = client.call::<_, pb::AuthEnableResponse>(
        "/etcdserverpb.Auth/AuthEnable",
        pb::AuthEnableRequest {},
    );
    assert_error(enable, Code::FailedPrecondition, "etcdserver: root user does not exist");
    let status: pb::AuthStatusResponse =
        client.call("/etcdserverpb.Auth/AuthStatus", pb::AuthStatusRequest {}).unwrap();
    assert_eq!((status.enabled, status.auth_revision), (false, 1));
    assert!(status.header.unwrap().revision > 0);
    let user = |name: &str| pb::AuthUserAddRequest { name: name.into(), ..Default::default() };
    let path = "/etcdserverpb.Auth/UserAdd";
    let unnamed = client.call::<_, pb::AuthUserAddResponse>(path, user(""));
    assert_error(unnamed, Code::InvalidArgument, "etcdserver: user name is empty");
    let users: pb::AuthUserListResponse =
        client.call("/etcdserverpb.Auth/UserList", pb::AuthUserListRequest {}).unwrap();
    assert!(users.users.is_empty());
    let path = "/etcdserverpb.Maintenance/Downgrade";
    let down = |version: &str| {
        let version = version.to_owned();
        let request = pb::DowngradeRequest { version, ..Default::default() };
        client.call::<_, pb::DowngradeResponse>(path, request)
    };
    let wrong = "etcdserver: wrong downgrade target version format";
    assert_error(down("3.4.1"), Code::InvalidArgument, wrong);
    assert_error(
        down("3.4"),
        Code::InvalidArgument,
        "etcdserver: invalid downgrade target version",
    );

    let ask = |service: &str| health::HealthCheckRequest { service: service.into() };
    let path = "/grpc.health.v1.Health/Check";
    let checked: health::HealthCheckResponse = client.call(path, ask("")).unwrap();
    assert_eq!(checked.status, 1);
    let unknown = client.call::<_, health::HealthCheckResponse>(path, ask("x"));
    assert_error(unknown, Code::NotFound, "unknown service");
    let watched: Vec<health::HealthCheckResponse> =
        client.answers("/grpc.health.v1.Health/Watch", ask("x"), 1);
    assert_eq!(watched[0].status, 3);

    for path in [
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    ] {
        let message_request = Some(MessageRequest::FileContainingSymbol("etcdserverpb.KV".into()));
        let question =
            reflection::ServerReflectionRequest { message_request, ..Default::default() };
        let response: Vec<reflection::ServerReflectionResponse> = client.answers(path, question, 2);
        let [response] = &response[..] else { panic!("one answer for one question: {response:?}") };
        let Some(MessageResponse::FileDescriptorResponse(file)) = &response.message_response else {
            panic!("{response:?}");
        };
        assert!(!file.file_descriptor_proto.is_empty());
    }
}
