//! A learner refuses the same calls as one of etcd, with the code of the caller's version.

use tonic::{Code, Streaming};

use crate::support::etcd_client::Client;
use crate::support::{Kind, TestCluster, block_on};

const METHODS: [&str; 14] = [
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Auth/AuthStatus",
    "/v3lockpb.Lock/Lock",
    "/v3electionpb.Election/Observe",
];

/// Returns the error with which the learner of `cluster` answers an empty message, if any.
fn refusals(cluster: &TestCluster, version: &'static str) -> Vec<Result<(), (Code, String)>> {
    let learner = cluster.address(2, "grpc");
    let call = |path| {
        block_on(async {
            let client = Client::connect(&learner).await.with_api_version(version);
            let mut answers: Streaming<()> = client.stream_one(path, ()).await?;
            answers.message().await.map(drop)
        })
    };
    METHODS.map(|path| call(path).map_err(|it| (it.code(), it.message().to_owned()))).into()
}

#[test]
#[ignore = "needs etcd"]
fn a_learner_answers_each_client_as_the_etcd_of_its_version_does() {
    let cluster = TestCluster::start(Kind::Local, 1).with_learner();
    for series in ["3.5", "3.6", "3.7"] {
        let etcd = TestCluster::builder(Kind::Etcd, 1).etcd(series).start().with_learner();
        let expected = refusals(&etcd, series);
        assert_eq!(expected.iter().filter(|it| it.is_ok()).count(), 2, "{expected:?}");
        assert_eq!(refusals(&cluster, series), expected, "{series}");
    }
}
