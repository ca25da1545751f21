//! Faults of single calls.

use std::time::{Duration, Instant};

use futures::future::join_all;
use kvraft::grpc::pb::etcdserverpb as pb;
use kvraft::testing::{ClientFaultKind, ClientFaultSpec, TransientError};
use tonic::{Code, Request};

use super::Fixture;
use crate::support::etcd_client::{Client, assert_error, get, put, runtime};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::eventually;

/// This client ends each request with an empty frame. A node tolerates only 100 of those that do
/// not end their stream.
#[test]
fn a_connection_carries_any_number_of_calls() {
    Fixture::new(1).run(async |_, app| {
        for _ in 0..150 {
            app.range(get("k")).await.unwrap();
        }
    });
}

#[test]
fn a_response_is_lost_only_after_the_selected_commit() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client lose-response app --key k");
        app.set("other", "1").await;
        app.range(get("k")).await.unwrap();
        app.delete("k").await;
        let refused = app.put(pb::PutRequest { lease: 7, ..put("k", "0") }).await;
        assert_error(refused, Code::NotFound, "etcdserver: requested lease not found");
        Client::connect(&it.ok("env --client other -o name")).await.set("k", "1").await;
        it.fails(3, "chaos wait 1 --timeout 0s", "not fired yet");

        it.unanswered(app.put(put("k", "2"))).await;
        assert_eq!(it.ok("get k"), "2");
        app.set("k", "3").await;
        it.fails(4, "chaos wait 1 --fired 2", "has ended");

        it.ok("chaos client lose-request app --reset");
        app.put(put("k", "4")).await.unwrap_err();
        assert_eq!(it.ok("get k"), "3");
    });
}

#[test]
fn a_streamed_range_gets_the_faults_of_a_read() {
    Fixture::new(1).run(async |it, app| {
        let read = async || {
            let mut parts = app.stream_one("/etcdserverpb.KV/RangeStream", get("k")).await?;
            let mut keys = 0;
            while let Some(pb::RangeStreamResponse { range_response }) = parts.message().await? {
                keys += range_response.unwrap().kvs.len();
            }
            Ok::<_, tonic::Status>(keys)
        };
        app.set("k", "1").await;
        it.ok("chaos client error app leader-changed --method read --key k");
        assert_error(read().await, Code::Unavailable, "etcdserver: leader changed");
        assert_eq!(read().await.unwrap(), 1);
        it.ok("chaos client lose-response app --method RangeStream --reset");
        read().await.unwrap_err();
        it.ok("chaos wait 2");
    });
}

#[test]
fn a_held_write_commits_after_its_client_has_given_up() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client hold-write app --late 0s");
        let mut call = Box::pin(app.put(put("k", "late")));
        it.unanswered(&mut call).await;
        assert_eq!(app.range(get("k")).await.unwrap().count, 0);
        drop(call);
        eventually("no commit", async || app.range(get("k")).await.unwrap().kvs.pop()).await;

        it.ok("chaos client hold-write app --late 1h");
        let mut call = Box::pin(app.put(put("k", "old")));
        it.unanswered(&mut call).await;
        app.set("k", "new").await;
        it.ok("chaos heal 2");
        assert_eq!(it.ok("get k"), "old");
        assert_error(call.await, Code::Unavailable, "etcdserver: request timed out");
    });
}

#[test]
fn concurrent_calls_do_not_exceed_the_count() {
    let cluster = start_cluster(1);
    let url = cluster.named_client("app").unwrap().etcd_endpoints.remove(0);
    let kind = ClientFaultKind::Error { error: TransientError::NoLeader };
    let mut spec = ClientFaultSpec::new("app", kind);
    (spec.prefix, spec.skip, spec.count) = (Some("jobs/".into()), 1, Some(3));
    let fault = cluster.inject_client(spec, None).unwrap();
    runtime().block_on(async {
        let app = Client::connect(url.trim_start_matches("http://")).await;
        app.set("job", "unselected").await;
        app.set("jobs/1", "skipped").await;
        let results = join_all((0..20).map(|_| app.put(put("jobs/2", "x")))).await;
        let errors: Vec<_> =
            results.iter().filter_map(|it| Some(it.as_ref().err()?.message())).collect();
        assert_eq!(errors, ["etcdserver: no leader"; 3]);
        assert_eq!(app.range(get("jobs/2")).await.unwrap().kvs[0].version, 17);
    });
    cluster.wait_fired(fault, 3).unwrap();
    assert!(cluster.client_faults().unwrap()[0].ended_millis.is_some());
    cluster.down().unwrap();
}

#[test]
fn a_renewed_lease_expires_but_not_before_its_time() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client expire-leases app");
        let (start, grant) = (Instant::now(), pb::LeaseGrantRequest { ttl: 2, id: 7 });
        app.call::<_, pb::LeaseGrantResponse>("/etcdserverpb.Lease/LeaseGrant", grant)
            .await
            .unwrap();
        let renewal = Request::new(futures::stream::iter([pb::LeaseKeepAliveRequest { id: 7 }]));
        let mut answers = app.stream("/etcdserverpb.Lease/LeaseKeepAlive", renewal).await.unwrap();
        let answer: pb::LeaseKeepAliveResponse = answers.message().await.unwrap().unwrap();
        assert_eq!(answer.ttl, 0);
        assert!(start.elapsed() >= Duration::from_secs(2));
        it.ok("chaos wait 1 --ended --timeout 0s");
    });
}

#[test]
fn a_long_lease_is_revoked_at_once() {
    Fixture::new(1).run(async |it, app| {
        let grant = pb::LeaseGrantRequest { ttl: 3600, id: 7 };
        app.call::<_, pb::LeaseGrantResponse>("/etcdserverpb.Lease/LeaseGrant", grant)
            .await
            .unwrap();
        it.ok("lease grant 3600 --id 8");
        it.ok("chaos client revoke-leases app");
        it.ok("chaos wait 1 --ended");
        let left = it.ok("lease list -o name");
        assert!(left.lines().count() == 1 && left.trim().ends_with('8'), "{left}");
    });
}

#[test]
fn held_writes_are_bounded() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client hold-write app --count all --late 1h");
        let write = put("k", &"x".repeat(1 << 20));
        let calls = (0..130).map(|_| app.put(write.clone()));
        let mut calls = futures::stream::FuturesUnordered::from_iter(calls);
        while futures::StreamExt::next(&mut calls).await.unwrap().unwrap_err().message()
            != "etcdserver: too many requests"
        {}
        assert!(it.last_fault()["fired"].as_u64().unwrap() < 128);
    });
}

#[test]
fn wrong_requests_are_explained() {
    let it = Fixture::new(1);
    for (code, line, text) in [
        (2, "chaos client cut ap", "no client `ap`; the known clients are: app"),
        (2, "chaos partition 1,leadr", "leader, follower, followers"),
        (2, "chaos partition app|app", "listed twice"),
        (2, "chaos partition 1,,app", "missing"),
        (1, "chaos partition 1,app", "would affect no connection"),
        (2, "chaos client cut app --nodes 2", "there is no node 2"),
        (2, "chaos client error app timeout --method Putt", "is not a method"),
        (2, "chaos client hold-write app --method get", "only happen to a write"),
        (2, "chaos client lose-request app --key a --prefix a", "not both"),
        (2, "chaos client lose-request app --count 0", "above zero"),
        (2, "env --client leader-2", "selects nodes"),
        (2, "env --client a;b", "begins with a letter"),
        (4, "chaos wait 9", "no client has a fault 9"),
    ] {
        it.fails(code, line, text);
    }
    it.ok("chaos client cut app --for 1ms");
    it.fails(4, "chaos wait 1", "(never fired); app has never connected");
}

#[test]
fn an_error_waits_for_a_call_that_could_get_it() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client error app leader-changed");
        app.range(pb::RangeRequest { serializable: true, ..get("k") }).await.unwrap();
        it.fails(3, "chaos wait 1 --timeout 0s", "etcd never fails such a Range");
        assert_error(app.range(get("k")).await, Code::Unavailable, "etcdserver: leader changed");
    });
}

#[test]
fn a_failed_renewal_ends_its_stream_after_the_earlier_responses() {
    Fixture::new(1).run(async |it, app| {
        it.ok("chaos client error app no-leader --method LeaseKeepAlive --skip 2");
        let renewals =
            futures::stream::iter([7, 8, 9, 10].map(|id| pb::LeaseKeepAliveRequest { id }));
        let path = "/etcdserverpb.Lease/LeaseKeepAlive";
        let mut answers = app.stream(path, Request::new(renewals)).await.unwrap();
        for id in [7, 8] {
            let answer: pb::LeaseKeepAliveResponse = answers.message().await.unwrap().unwrap();
            assert_eq!(answer.id, id);
        }
        assert_error(answers.message().await, Code::Unavailable, "etcdserver: no leader");
    });
}
