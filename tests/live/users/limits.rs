//! Limits of each user, and the memory that requests take.

use kvraft_schema::pb::etcdserverpb::WatchCancelRequest;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;
use tonic::Code;

use super::logins::{log_in, over_grpc};
use crate::support::etcd_client::{get, put, watch_stream};
use crate::support::wait::eventually;
use crate::support::{Kind, TestCluster};

#[test]
fn a_user_at_its_limits_is_refused_and_others_are_not() {
    let cluster = TestCluster::builder(Kind::Local, 1)
        .setting("clients.limits.users.bob.bytes_per_second = 100")
        .setting("clients.limits.users.carol.requests_per_second = 1")
        .setting("clients.limits.default.watches = 2")
        .start()
        .with_users();
    for name in ["bob", "carol"] {
        cluster.add_user(name);
        cluster.as_user("root").ok(&format!("user grant-role {name} app"));
    }
    let tokens = ["root", "alice", "bob", "carol"].map(|user| log_in(&cluster, user));
    over_grpc(&cluster, async |client| {
        let [root, alice, bob, carol] = tokens.map(|token| client.with_token(Some(&token)));
        root.put(put("app/large", &"v".repeat(100_000))).await.unwrap();
        bob.range(get("app/large")).await.unwrap();
        let refused = bob.range(get("app/none")).await.unwrap_err();
        let why = "etcdserver: too many requests";
        assert_eq!((refused.code(), refused.message()), (Code::ResourceExhausted, why));

        let refused =
            eventually("no refusal", async || carol.range(get("app/k")).await.err()).await;
        assert_eq!(refused.message(), why);
        eventually("no recovery", async || carol.range(get("app/k")).await.ok()).await;
        // Each of these requests leaves nothing of the rate for the next one.
        for _ in 0..2 {
            let mut waiting = carol.watch(false).await.unwrap();
            waiting.create_and_wait(watch_stream::key("app/a")).await;
        }
        alice.range(get("app/large")).await.unwrap();

        let mut first = alice.watch(false).await.unwrap();
        let mut second = alice.watch(false).await.unwrap();
        first.create_and_wait(watch_stream::key("app/a")).await;
        first.create_and_wait(watch_stream::key("app/b")).await;
        // A client opens a stream again after this code, and resumes its watches.
        second.create(watch_stream::key("app/c"));
        assert_eq!(second.next().await.unwrap_err().code(), Code::Unavailable);
        // That would not help the stream that has all watches.
        first.create(watch_stream::key("app/c"));
        assert!(first.next().await.unwrap().cancel_reason.ends_with(why));
        let cancel = WatchCancelRequest { watch_id: 0 };
        first.send(RequestUnion::CancelRequest(cancel));
        assert!(first.next().await.unwrap().canceled);
        let mut second = alice.watch(false).await.unwrap();
        second.create_and_wait(watch_stream::key("app/c")).await;
        let mut unlimited = root.watch(false).await.unwrap();
        for key in ["a", "b", "c"] {
            unlimited.create_and_wait(watch_stream::key(key)).await;
        }
    });
    // Both protocols share a user's limits.
    let ended = cluster.as_user("bob").run("get app/k --timeout 10s");
    assert!(ended.code == 3 && ended.err.contains("100 bytes per second"), "{}", ended.err);
}

#[test]
#[ignore = "slow"]
fn a_hundred_large_puts_at_once_fit_into_limited_memory() {
    let cluster = TestCluster::local(1).with_users();
    cluster.ok("chaos memory 1 --limit 384MiB");
    let token = log_in(&cluster, "root");
    let request = put("k", &"v".repeat(1 << 20));
    over_grpc(&cluster, async |client| {
        let root = client.with_token(Some(&token));
        let put = async |_| {
            while let Err(error) = root.put(request.clone()).await {
                assert_eq!(error.message(), "etcdserver: too many requests");
            }
        };
        futures::future::join_all((0..100).map(put)).await;
    });
}
