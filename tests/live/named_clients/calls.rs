//! Faults of single calls.

use std::time::{Duration, Instant};

use futures::future::join_all;
use kvraft::testing::{ClientFaultKind, ClientFaultSpec, TransientError};
use kvraft_schema::pb::etcdserverpb as pb;
use tonic::{Code, Request};

use super::{last_fault, unanswered, with_app};
use crate::support::block_on;
use crate::support::etcd_client::{Client, assert_error, get, put};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::eventually;

/// This client ends each request with an empty frame. A node tolerates only 100 of those that do
/// not end their stream.
#[test]
fn a_connection_carries_any_number_of_calls() {
    with_app(1, async |_, app| {
        for _ in 0..150 {
            app.range(get("k")).await.unwrap();
        }
    });
}

#[test]
fn a_response_is_lost_only_after_the_selected_commit() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client lose-response app --key k");
        app.set("other", "1").await;
        app.range(get("k")).await.unwrap();
        app.delete("k").await;
        let refused = app.put(pb::PutRequest { lease: 7, ..put("k", "0") }).await;
        assert_error(refused, Code::NotFound, "etcdserver: requested lease not found");
        Client::connect(cluster.ok("env --client other -o name").trim()).await.set("k", "1").await;
        cluster.fails(3, "chaos wait 1 --timeout 0s", "not fired yet");

        unanswered(cluster, app.put(put("k", "2"))).await;
        assert_eq!(cluster.ok("get k"), "2\n");
        app.set("k", "3").await;
        cluster.fails(4, "chaos wait 1 --fired 2", "has ended");

        cluster.ok("chaos client lose-request app --reset");
        app.put(put("k", "4")).await.unwrap_err();
        assert_eq!(cluster.ok("get k"), "3\n");
    });
}

#[test]
fn a_streamed_range_gets_the_faults_of_a_read() {
    with_app(1, async |cluster, app| {
        let read = async || {
            let mut parts = app.stream_one("/etcdserverpb.KV/RangeStream", get("k")).await?;
            let mut keys = 0;
            while let Some(pb::RangeStreamResponse { range_response }) = parts.message().await? {
                keys += range_response.unwrap().kvs.len();
            }
            Ok::<_, tonic::Status>(keys)
        };
        app.set("k", "1").await;
        cluster.ok("chaos client error app leader-changed --method read --key k");
        assert_error(read().await, Code::Unavailable, "etcdserver: leader changed");
        assert_eq!(read().await.unwrap(), 1);
        cluster.ok("chaos client lose-response app --method RangeStream --reset");
        read().await.unwrap_err();
        cluster.ok("chaos wait 2");
    });
}

#[test]
fn a_held_write_commits_after_its_client_has_given_up() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client hold-write app --late 0s");
        let mut call = Box::pin(app.put(put("k", "late")));
        unanswered(cluster, &mut call).await;
        assert_eq!(app.range(get("k")).await.unwrap().count, 0);
        drop(call);
        eventually("no commit", async || app.range(get("k")).await.unwrap().kvs.pop()).await;

        cluster.ok("chaos client hold-write app --late 1h");
        let mut call = Box::pin(app.put(put("k", "old")));
        unanswered(cluster, &mut call).await;
        app.set("k", "new").await;
        cluster.ok("chaos heal 2");
        assert_eq!(cluster.ok("get k"), "old\n");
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
    block_on(async {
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
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client expire-leases app");
        let (start, grant) = (Instant::now(), pb::LeaseGrantRequest { ttl: 2, id: 7 });
        app.call::<_, pb::LeaseGrantResponse>("/etcdserverpb.Lease/LeaseGrant", grant)
            .await
            .unwrap();
        let renewal = Request::new(futures::stream::iter([pb::LeaseKeepAliveRequest { id: 7 }]));
        let mut answers = app.stream("/etcdserverpb.Lease/LeaseKeepAlive", renewal).await.unwrap();
        let answer: pb::LeaseKeepAliveResponse = answers.message().await.unwrap().unwrap();
        assert_eq!(answer.ttl, 0);
        assert!(start.elapsed() >= Duration::from_secs(2));
        cluster.ok("chaos wait 1 --ended --timeout 0s");
    });
}

#[test]
fn a_long_lease_is_revoked_at_once() {
    with_app(1, async |cluster, app| {
        let grant = pb::LeaseGrantRequest { ttl: 3600, id: 7 };
        app.call::<_, pb::LeaseGrantResponse>("/etcdserverpb.Lease/LeaseGrant", grant)
            .await
            .unwrap();
        cluster.ok("lease grant 3600 --id 8");
        cluster.ok("chaos client revoke-leases app --yes");
        cluster.ok("chaos wait 1 --ended");
        let left = cluster.ok("lease list -o name");
        assert!(left.lines().count() == 1 && left.trim().ends_with('8'), "{left}");
    });
}

#[test]
fn held_writes_are_bounded() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client hold-write app --count all --late 1h");
        let write = put("k", &"x".repeat(1 << 20));
        let calls = (0..130).map(|_| app.put(write.clone()));
        let mut calls = futures::stream::FuturesUnordered::from_iter(calls);
        while futures::StreamExt::next(&mut calls).await.unwrap().unwrap_err().message()
            != "etcdserver: too many requests"
        {}
        assert!(last_fault(cluster)["fired"].as_u64().unwrap() < 128);
    });
}

#[test]
fn an_error_waits_for_a_call_that_could_get_it() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client error app leader-changed");
        app.range(pb::RangeRequest { serializable: true, ..get("k") }).await.unwrap();
        cluster.fails(3, "chaos wait 1 --timeout 0s", "etcd never fails such a Range");
        assert_error(app.range(get("k")).await, Code::Unavailable, "etcdserver: leader changed");
    });
}

#[test]
fn a_failed_renewal_ends_its_stream_after_the_earlier_responses() {
    with_app(1, async |cluster, app| {
        cluster.ok("chaos client error app no-leader --method LeaseKeepAlive --skip 2");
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
