//! Each injected error against the real situation, for each method and format.
//!
//! A busy machine can spoil a situation, for example with an election of its own. So a test creates
//! it again until each call has once got the expected answer from etcd.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::{Value, json};

use super::client::{BROKEN, Caller, FORMATS, Format, full};
use crate::named_clients::app_endpoints;
use crate::support::wait::{eventually, wait_for_async};
use crate::support::{Kind, TestCluster, block_on};
use kvraft_chaos::client::PROPOSALS;
use kvraft_grpc::proxy::method_at;

const CANDIDATE: &str = r#"{"leader":{"name":"ZQ==","key":"ZS83","rev":2,"lease":7}}"#;

/// Each method that a fault can name, with each request that changes its way through etcd.
const CALLS: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"YQ=="}"#),
    ("kv/put", "{}"),
    ("kv/range", r#"{"key":"YQ=="}"#),
    ("kv/range", r#"{"key":"YQ==","serializable":true}"#),
    ("kv/deleterange", r#"{"key":"YQ=="}"#),
    ("kv/txn", "{}"),
    ("kv/txn", r#"{"failure":[{"request_put":{"key":"YQ=="}}]}"#),
    ("kv/txn", r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#),
    ("kv/txn", r#"{"success":[{"request_range":{"key":"YQ==","serializable":true}}]}"#),
    ("kv/txn", r#"{"success":[{"request_txn":{}}]}"#),
    ("kv/compaction", r#"{"revision":1}"#),
    ("lease/grant", r#"{"TTL":3600}"#),
    ("lease/revoke", r#"{"ID":8}"#),
    ("lease/keepalive", r#"{"ID":7}"#),
    ("lease/timetolive", r#"{"ID":7}"#),
    ("lease/leases", "{}"),
    ("cluster/member/list", "{}"),
    ("cluster/member/list", r#"{"linearizable":true}"#),
    ("maintenance/status", "{}"),
    ("maintenance/alarm", "{}"),
    ("maintenance/hash", "{}"),
    ("auth/authenticate", "{}"),
    ("auth/user/list", "{}"),
    ("lock/lock", r#"{"name":"bA==","lease":7}"#),
    ("lock/unlock", r#"{"key":"bC83"}"#),
    ("election/campaign", r#"{"name":"ZQ==","lease":7}"#),
    ("election/leader", r#"{"name":"ZQ=="}"#),
    ("election/proclaim", CANDIDATE),
    ("election/resign", CANDIDATE),
];

/// The error of each call, or `None` if it has succeeded.
type Outcomes = BTreeMap<String, Option<String>>;

/// Makes the selected calls at once, because most of them take seconds to fail.
async fn outcomes_of(
    address: &str,
    requires_leader: bool,
    selects: impl Fn(&String) -> bool,
) -> Outcomes {
    let mut calls = Vec::new();
    for format in FORMATS {
        for (path, request) in CALLS {
            let name = format!("{format:?} {path} {request} hasleader={requires_leader}");
            let caller = Caller { requires_leader, ..Caller::new(address, format) };
            calls.extend(selects(&name).then_some(async move {
                let error = caller.call(path, &[request]).await.error().await;
                // etcd adds this guess to a timeout when it has noticed the broken link in time.
                (name, error.map(|it| it.replace(", possibly due to connection lost", "")))
            }));
        }
    }
    join_all(calls).await.into_iter().collect()
}

async fn outcomes(address: &str, requires_leader: bool) -> Outcomes {
    outcomes_of(address, requires_leader, |_| true).await
}

async fn outcomes_with_and_without_metadata(address: &str) -> Outcomes {
    let (mut all, others) = tokio::join!(outcomes(address, false), outcomes(address, true));
    all.extend(others);
    all
}

/// Repeats `situation` until each of the `expected` outcomes has occurred.
async fn confirm(mut expected: Outcomes, mut situation: impl AsyncFnMut() -> Outcomes) {
    wait_for_async(async || {
        let real = situation().await;
        expected.retain(|call, outcome| real[call] != *outcome);
        let Some((call, outcome)) = expected.first_key_value() else { return Ok(()) };
        let difference = format!("{call}\n relay: {outcome:?}\n  etcd: {:?}", real[call]);
        Err(format!("{} calls differ, such as {difference}", expected.len()))
    })
    .await
}

async fn status(address: &str) -> Value {
    Caller::new(address, Format::Json).value("maintenance/status", "{}").await
}

struct Member {
    node: usize,
    address: String,
    id: Value,
}

impl Member {
    /// Heals a cluster of three, and returns its leader and then its followers.
    async fn all(cluster: &TestCluster) -> [Member; 3] {
        cluster.ok("chaos heal");
        let addresses = cluster.endpoints();
        eventually("the cluster does not recover", async || {
            let mut members = Vec::new();
            let mut leader = Value::Null;
            for (node, address) in (1..).zip(addresses.clone()) {
                let caller = Caller::new(&address, Format::Json);
                caller.value("kv/range", r#"{"key":"YQ=="}"#).await.get("header")?;
                let mut status = status(&address).await;
                leader = status["leader"].take();
                members.push(Member { node, address, id: status["header"]["member_id"].take() });
            }
            let position = members.iter().position(|it| it.id == leader)?;
            members.rotate_left(position);
            members.try_into().ok()
        })
        .await
    }

    /// Drops its messages to `others`. It still hears them, so it keeps its leader.
    fn mute(&self, cluster: &TestCluster, others: &[&Member]) {
        let nodes: Vec<_> = others.iter().map(|it| it.node.to_string()).collect();
        cluster.ok(&format!("chaos one-way {} {}", self.node, nodes.join(",")));
    }

    async fn hand_over_to(&self, next: &Member) {
        let request = json!({ "targetID": next.id }).to_string();
        let caller = Caller::new(&self.address, Format::Json);
        caller.value("maintenance/transfer-leadership", &request).await;
    }

    async fn until_proposals_wait(&self, count: usize) {
        let caller = Caller::new(&self.address, Format::Json);
        let line = format!("etcd_server_proposals_pending {count}\n");
        eventually("the proposals do not arrive", async || {
            let metrics = caller.send("GET", "/metrics", full("")).await.text().await?;
            metrics.contains(&line).then_some(())
        })
        .await;
    }
}

#[test]
fn every_method_that_goes_through_the_log_is_compared() {
    let paths = CALLS.iter().map(|(path, _)| &method_at(&format!("/v3/{path}")).unwrap().path);
    let names: Vec<_> = paths.filter_map(|it| it.rsplit('/').next()).collect();
    assert!(PROPOSALS.iter().all(|method| names.contains(&method.name())));
}

#[test]
#[ignore = "needs etcd"]
fn without_a_leader() {
    let cluster = TestCluster::start(Kind::Etcd, 2);
    let direct = cluster.endpoint(1);
    let relayed = &app_endpoints(&cluster)[0];
    block_on(async {
        cluster.ok("chaos client error app no-leader --count all");
        let injected = outcomes_with_and_without_metadata(relayed).await;
        cluster.ok("chaos heal");

        // A stream that requires a leader ends some time after its loss, even if it is idle.
        let mut streams = Vec::new();
        for (path, request) in [("watch", r#"{"create_request":{}}"#), ("lease/keepalive", "{}")] {
            for address in [&direct, relayed] {
                let caller = Caller { requires_leader: true, ..Caller::new(address, Format::Grpc) };
                let open = eventually("the stream does not open", async || {
                    let mut stream = caller.stream(path, &[request]).await;
                    stream.next().await?.contains("header").then_some(stream)
                });
                streams.push(open.await);
            }
        }
        cluster.ok("chaos kill 2");
        eventually("the leader stays", async || status(&direct).await["leader"].as_null()).await;

        confirm(injected, async || {
            let (mut real, forwarded) = tokio::join!(
                outcomes_with_and_without_metadata(&direct),
                outcomes_with_and_without_metadata(relayed)
            );
            for (call, outcome) in real.iter_mut().filter(|(call, it)| **it != forwarded[*call]) {
                *outcome = Some(format!("{outcome:?}, but forwarded as {:?}", forwarded[call]));
            }
            real
        })
        .await;
        let ends = join_all(streams.into_iter().map(|it| it.whole())).await;
        assert!(ends[0].last().unwrap().contains("no leader"), "{ends:?}");
        assert_eq!((&ends[0], &ends[2]), (&ends[1], &ends[3]));
    });
}

#[test]
#[ignore = "needs etcd"]
fn when_requests_time_out() {
    let cluster = TestCluster::start(Kind::Etcd, 3);
    let relayed = &app_endpoints(&cluster)[0];
    let unlucky = cluster.ok("env --client unlucky -o name");
    block_on(async {
        cluster.ok("chaos client error app timeout --count all");
        let injected = outcomes(relayed, false).await;
        let mut lost = None;
        confirm(injected.clone(), async || {
            let [leader, follower, other] = Member::all(&cluster).await;
            follower.mute(&cluster, &[&leader, &other]);
            cluster.ok("chaos client lose-request unlucky --method any --count all");
            let first = unlucky.lines().next().unwrap();
            let (real, silent) =
                tokio::join!(outcomes(&follower.address, false), outcomes(first, false));
            lost = Some(silent);
            real
        })
        .await;

        // A lost call ends with the same error. If etcd has none for it, its connection breaks.
        for (call, outcome) in lost.unwrap() {
            let timeout = injected[&call].as_deref().filter(|it| it.contains("timed out"));
            assert_eq!(outcome.as_deref(), timeout.or(Some(BROKEN)), "{call}");
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn when_the_leader_changes() {
    // etcd blames only a change within two election timeouts of the call.
    let cluster = TestCluster::builder(Kind::Etcd, 3).etcd_flags("--election-timeout=2000").start();
    let relayed = &app_endpoints(&cluster)[0];
    block_on(async {
        cluster.ok("chaos client error app leader-changed --count all");
        // etcd either serves these two or lets them time out, depending on its open connections.
        let is_certain =
            |call: &String| !call.contains("keepalive") && !call.contains("timetolive");
        let injected = outcomes_of(relayed, false, is_certain).await;
        let says =
            |error: &Option<String>, text| error.as_ref().is_some_and(|it| it.contains(text));
        let (reads, others): (Outcomes, Outcomes) =
            injected.into_iter().partition(|(_, error)| says(error, "leader changed"));

        // A change fails only the batch of reads about which the member has asked, so the leader
        // changes until no read is left.
        confirm(reads.clone(), async || {
            let [leader, follower, other] = Member::all(&cluster).await;
            follower.mute(&cluster, &[&leader, &other]);
            let changes = async {
                loop {
                    leader.hand_over_to(&other).await;
                    other.hand_over_to(&leader).await;
                }
            };
            tokio::select! {
                real = outcomes_of(&follower.address, false, |it| reads.contains_key(it)) => real,
                never = changes => never,
            }
        })
        .await;

        // Only the new leader knows the time of its election, and can blame its predecessor.
        let proposals = others.values().filter(|it| says(it, "previous leader")).count();
        confirm(others.clone(), async || {
            let [leader, follower, _] = Member::all(&cluster).await;
            follower.mute(&cluster, &[&leader]);
            let change = async {
                follower.until_proposals_wait(proposals).await;
                leader.hand_over_to(&follower).await;
                std::future::pending().await
            };
            tokio::select! {
                real = outcomes_of(&follower.address, false, |it| others.contains_key(it)) => real,
                never = change => never,
            }
        })
        .await;
    });
}
