//! Limits of each user, and the memory that requests take.

use kvraft::grpc::pb::etcdserverpb::WatchCancelRequest;
use kvraft::grpc::pb::etcdserverpb::watch_request::RequestUnion;
use tonic::Code;

use crate::support::etcd_client::{get, put, watch_stream};
use crate::support::wait::eventually;
use crate::users::user_cluster::UserCluster;

#[test]
fn a_user_at_its_limits_is_refused_and_others_are_not() {
    let limits = "[clients.limits.users.bob]\nbytes_per_second = 100\n\
                  [clients.limits.users.carol]\nrequests_per_second = 1\n\
                  [clients.limits.default]\nwatches = 2";
    let it = UserCluster::with_settings(1, &[("[clients.limits.default]", limits)]);
    for name in ["bob", "carol"] {
        it.add_user(name);
        it.ok_as("root", &format!("user grant-role {name} app"));
    }
    let tokens = ["root", "alice", "bob", "carol"].map(|user| it.token(user));
    it.over_grpc(async |client| {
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
        alice.range(get("app/large")).await.unwrap();

        let (mut first, mut second) =
            (alice.watch(false).await.unwrap(), alice.watch(false).await.unwrap());
        first.create_and_wait(watch_stream::key("app/a")).await;
        first.create_and_wait(watch_stream::key("app/b")).await;
        second.create(watch_stream::key("app/c"));
        assert!(second.next().await.unwrap().cancel_reason.ends_with(why));
        let cancel = WatchCancelRequest { watch_id: 0 };
        first.send(RequestUnion::CancelRequest(cancel));
        assert!(first.next().await.unwrap().canceled);
        second.create_and_wait(watch_stream::key("app/c")).await;
        let mut unlimited = root.watch(false).await.unwrap();
        for key in ["a", "b", "c"] {
            unlimited.create_and_wait(watch_stream::key(key)).await;
        }
    });
    // Both protocols share a user's limits.
    let ended = it.run_as("bob", "get app/k --timeout 10s");
    assert!(ended.code == 3 && ended.err.contains("100 bytes per second"), "{}", ended.err);
}

#[test]
#[ignore = "slow"]
fn a_hundred_large_puts_at_once_fit_into_limited_memory() {
    let it = UserCluster::of(1);
    it.ok("chaos memory 1 --limit 384MiB");
    let (token, request) = (it.token("root"), put("k", &"v".repeat(1 << 20)));
    it.over_grpc(async |client| {
        let root = client.with_token(Some(&token));
        futures::future::try_join_all((0..100).map(|_| root.put(request.clone()))).await.unwrap();
    });
}
