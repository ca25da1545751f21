//! Leases, locks and elections through etcd's API, on a running cluster.

use std::time::{Duration, Instant};

use crate::support::block_on;
use crate::support::etcd_client::{Client, assert_error, cluster, connect, get, prefix, put, text};
use crate::support::wait::{TIMEOUT, eventually};
use bytes::Bytes;
use futures::StreamExt;
use kvraft_schema::pb::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use tonic::{Code, Request, Status, Streaming};

impl Client {
    async fn grant(&self, id: i64, ttl: i64) -> Result<pb::LeaseGrantResponse, Status> {
        self.call("/etcdserverpb.Lease/LeaseGrant", pb::LeaseGrantRequest { ttl, id }).await
    }

    async fn revoke(&self, id: i64) -> Result<pb::LeaseRevokeResponse, Status> {
        self.call("/etcdserverpb.Lease/LeaseRevoke", pb::LeaseRevokeRequest { id }).await
    }

    async fn keep_alive(&self, id: i64) -> Result<i64, Status> {
        let path = "/etcdserverpb.Lease/LeaseKeepAlive";
        let mut answers: Streaming<pb::LeaseKeepAliveResponse> =
            self.stream_one(path, pb::LeaseKeepAliveRequest { id }).await?;
        let answer = answers.message().await?.unwrap();
        assert_eq!(answer.id, id);
        assert!(answers.message().await?.is_none(), "half-closed, and ended with OK");
        Ok(answer.ttl)
    }

    async fn time_to_live(&self, id: i64) -> pb::LeaseTimeToLiveResponse {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        self.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await.unwrap()
    }

    async fn leases(&self) -> Vec<i64> {
        let path = "/etcdserverpb.Lease/LeaseLeases";
        let all: pb::LeaseLeasesResponse =
            self.call(path, pb::LeaseLeasesRequest {}).await.unwrap();
        all.leases.iter().map(|lease| lease.id).collect()
    }

    async fn attach(&self, key: &str, lease: i64) -> Result<pb::PutResponse, Status> {
        self.put(pb::PutRequest { lease, ..put(key, "") }).await
    }

    /// Returns the keys with this prefix, and the store's revision.
    async fn keys(&self, start: &str) -> (Vec<String>, i64) {
        let found = self.range(prefix(start)).await.unwrap();
        let name = |kv: &kvraft_schema::pb::mvccpb::KeyValue| text(&kv.key);
        (found.kvs.iter().map(name).collect(), found.header.unwrap().revision)
    }

    async fn lock(&self, name: &'static str, lease: i64) -> Result<lock::LockResponse, Status> {
        let request = lock::LockRequest { name: name.into(), lease };
        self.call("/v3lockpb.Lock/Lock", request).await
    }

    async fn unlock(&self, key: Bytes) -> Result<lock::UnlockResponse, Status> {
        self.call("/v3lockpb.Lock/Unlock", lock::UnlockRequest { key }).await
    }

    async fn campaign(
        &self,
        lease: i64,
        value: &'static str,
    ) -> Result<election::CampaignResponse, Status> {
        let request = election::CampaignRequest { name: "e".into(), lease, value: value.into() };
        self.call("/v3electionpb.Election/Campaign", request).await
    }

    async fn proclaim(
        &self,
        leader: Option<election::LeaderKey>,
        value: &'static str,
    ) -> Result<election::ProclaimResponse, Status> {
        let request = election::ProclaimRequest { leader, value: value.into() };
        self.call("/v3electionpb.Election/Proclaim", request).await
    }

    async fn resign(
        &self,
        leader: Option<election::LeaderKey>,
    ) -> Result<election::ResignResponse, Status> {
        self.call("/v3electionpb.Election/Resign", election::ResignRequest { leader }).await
    }

    async fn leader(&self) -> Result<election::LeaderResponse, Status> {
        let request = election::LeaderRequest { name: "e".into() };
        self.call("/v3electionpb.Election/Leader", request).await
    }
}

#[test]
fn every_member_serves_leases_as_etcd_does() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        let granted = clients[0].grant(0, 60).await.unwrap();
        assert!(granted.id > 0 && granted.ttl == 60);
        let header = granted.header.unwrap();
        assert!(header.member_id == 1 && header.revision == 1 && header.raft_term > 0);
        for ttl in [1, 0, -5] {
            let short = clients[1].grant(0, ttl).await.unwrap();
            assert_eq!(short.ttl, 2, "the least that there is");
            clients[1].revoke(short.id).await.unwrap();
        }
        assert_eq!(clients[2].grant(-4, 30).await.unwrap().id, -4);
        let not_found = "etcdserver: requested lease not found";
        assert_error(clients[0].revoke(0).await, Code::NotFound, not_found);
        assert_error(clients[0].revoke(77).await, Code::NotFound, not_found);
        assert_error(clients[0].attach("k", 77).await, Code::NotFound, not_found);
        let exists = "etcdserver: lease already exists";
        assert_error(clients[0].grant(-4, 30).await, Code::FailedPrecondition, exists);
        let too_large = "etcdserver: too large lease TTL";
        assert_error(clients[0].grant(0, 9_000_000_001).await, Code::OutOfRange, too_large);

        for key in ["k/b", "k/a"] {
            clients[1].attach(key, granted.id).await.unwrap();
        }
        for client in &clients {
            let left = client.time_to_live(granted.id).await;
            assert!((55..60).contains(&left.ttl), "rounded down: {}", left.ttl);
            assert_eq!((left.granted_ttl, left.id), (60, granted.id));
            assert_eq!(left.keys.iter().map(text).collect::<Vec<_>>(), ["k/a", "k/b"]);
            assert_eq!(client.keep_alive(granted.id).await.unwrap(), 60);
            assert_eq!(client.keep_alive(77).await.unwrap(), 0);
            let unknown = client.time_to_live(77).await;
            assert_eq!((unknown.ttl, unknown.granted_ttl, unknown.keys.len()), (-1, 0, 0));
            let mut all = client.leases().await;
            all.sort_unstable();
            assert_eq!(all, [-4, granted.id]);
        }
        let before = clients[0].keys("k/").await.1;
        let revoked = clients[2].revoke(granted.id).await.unwrap().header.unwrap();
        assert_eq!((revoked.revision, revoked.member_id), (before + 1, 3));
        assert_eq!(clients[0].keys("k/").await, (Vec::new(), before + 1));
    });
}

/// A client may send more requests without waiting for the responses.
#[test]
fn a_stream_of_keep_alives_answers_each_in_order() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        for id in 1..=10 {
            clients[0].grant(id, 60).await.unwrap();
        }
        let ids: Vec<i64> = (0..1000).map(|number| number % 12).collect();
        for client in &clients {
            let asked = ids.clone().into_iter().map(|id| pb::LeaseKeepAliveRequest { id });
            let path = "/etcdserverpb.Lease/LeaseKeepAlive";
            let answers: Streaming<pb::LeaseKeepAliveResponse> =
                client.stream(path, Request::new(futures::stream::iter(asked))).await.unwrap();
            let answers: Vec<_> = answers.map(|it| it.unwrap()).collect().await;
            assert!(answers.iter().map(|answer| answer.id).eq(ids.iter().copied()));
            let ttl = |id| if (1..=10).contains(&id) { 60 } else { 0 };
            assert!(answers.iter().all(|it| it.ttl == ttl(it.id) && it.header.is_some()));
        }
    });
}

/// Time before another node is tried. A request forwarded to a dead leader is answered late.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Renews a lease at any node that answers. Returns the time of the request, and the client.
async fn keep_alive_anywhere(addresses: &[String], lease: i64) -> (Instant, Client) {
    eventually("a client keeps the lease alive", async || {
        for address in addresses {
            let Ok(client) = Client::try_connect(address).await else { continue };
            let asked = Instant::now();
            let kept = tokio::time::timeout(ATTEMPT_TIMEOUT, client.keep_alive(lease)).await;
            if let Ok(Ok(ttl)) = kept {
                assert_eq!(ttl, 4, "the lease was kept alive throughout");
                return Some((asked, client));
            }
        }
        None
    })
    .await
}

#[test]
fn a_renewed_lease_survives_failover_and_later_expires_with_its_keys() {
    let (cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        let [kept, left_alone] = [1, 2];
        for lease in [kept, left_alone] {
            clients[0].grant(lease, 4).await.unwrap();
        }
        clients[0].attach("k/b", kept).await.unwrap();
        clients[1].attach("k/a", kept).await.unwrap();
        clients[1].attach("alone", left_alone).await.unwrap();
        keep_alive_anywhere(&addresses, kept).await;
        cluster.ok("node kill leader");
        // A new leader renews every lease, so this takes longer than the time to live.
        let (last, client) = eventually("the one that is left alone ends", async || {
            let (asked, client) = keep_alive_anywhere(&addresses, kept).await;
            let found = client.range(get("alone")).await.ok()?;
            (found.count == 0).then_some((asked, client))
        })
        .await;
        let (keys, before) = client.keys("k/").await;
        assert_eq!(keys, ["k/a", "k/b"]);
        let after = eventually("it ends", async || {
            let (keys, revision) = client.keys("k/").await;
            keys.is_empty().then_some(revision)
        })
        .await;
        let lived = last.elapsed();
        assert!(lived >= Duration::from_secs(4), "{lived:?}");
        assert_eq!(after, before + 1, "both keys at one revision");
    });
}

#[test]
fn a_lock_is_handed_over_and_a_cancelled_waiter_leaves_no_key() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        for lease in [0x1a2b, 0xc, 0xd] {
            clients[0].grant(lease, 60).await.unwrap();
        }
        let held = clients[0].lock("m", 0x1a2b).await.unwrap();
        assert_eq!(text(&held.key), "m/1a2b");
        let taken = held.header.unwrap().revision;
        assert_eq!(clients[1].keys("m/").await, (vec!["m/1a2b".to_owned()], taken));
        let again = clients[2].lock("m", 0x1a2b).await.unwrap();
        assert_eq!(
            (text(&again.key), again.header.unwrap().revision),
            ("m/1a2b".into(), taken + 1)
        );

        let (second, third) = (clients[1].clone(), clients[2].clone());
        let second = tokio::spawn(async move { second.lock("m", 0xc).await });
        eventually("the second waits", async || {
            (clients[0].keys("m/").await.0.len() == 2).then_some(())
        })
        .await;
        let third = tokio::spawn(async move { third.lock("m", 0xd).await });
        eventually("the third waits", async || {
            (clients[0].keys("m/").await.0.len() == 3).then_some(())
        })
        .await;
        // The second client cancels its call.
        second.abort();
        eventually("its key is gone", async || {
            (clients[0].keys("m/").await.0 == ["m/1a2b", "m/d"]).then_some(())
        })
        .await;
        assert_eq!(clients[0].time_to_live(0xc).await.granted_ttl, 60, "its lease still exists");
        assert!(!third.is_finished());

        clients[0].unlock(held.key.clone()).await.unwrap();
        let third = tokio::time::timeout(TIMEOUT, third).await.unwrap().unwrap().unwrap();
        assert_eq!(text(&third.key), "m/d");
        clients[0].unlock(held.key).await.expect("there was none");

        let own = clients[0].lock("own", 0).await.unwrap();
        let lease = i64::from_str_radix(text(&own.key).trim_start_matches("own/"), 16).unwrap();
        assert_eq!(clients[0].time_to_live(lease).await.granted_ttl, 60);
        clients[0].grant(-4, 60).await.unwrap();
        assert_eq!(text(&clients[0].lock("neg", -4).await.unwrap().key), "neg/-4");
        let refused = clients[0].lock("m", 77).await;
        assert_error(refused, Code::Unknown, "etcdserver: requested lease not found");
        let refused = clients[0].unlock(Bytes::new()).await;
        assert_error(refused, Code::Unknown, "etcdserver: key is not provided");
    });
}

/// A client retries on another node while its first call is being cleaned up.
#[test]
fn a_retry_with_the_same_lease_keeps_its_queue_position() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        for lease in [1, 2, 3] {
            clients[0].grant(lease, 60).await.unwrap();
        }
        let waiting = |client: &Client, lease| {
            let client = client.clone();
            tokio::spawn(async move { client.lock("m", lease).await })
        };
        let held = clients[0].lock("m", 1).await.unwrap();
        let first = waiting(&clients[1], 2);
        eventually("it waits", async || (clients[0].keys("m/").await.0.len() == 2).then_some(()))
            .await;
        let (_, before) = clients[0].keys("m/").await;
        let again = waiting(&clients[2], 2);
        eventually("the key is put again", async || {
            (clients[0].keys("m/").await.1 > before).then_some(())
        })
        .await;
        first.abort();
        // Wait until the call of another client, cancelled later, has been cleaned up.
        let other = waiting(&clients[1], 3);
        eventually("another waits", async || {
            (clients[0].keys("m/").await.0.len() == 3).then_some(())
        })
        .await;
        other.abort();
        eventually("it is gone", async || {
            (clients[0].keys("m/").await.0 == ["m/1", "m/2"]).then_some(())
        })
        .await;
        clients[0].unlock(held.key).await.unwrap();
        let again = tokio::time::timeout(TIMEOUT, again).await.unwrap().unwrap().unwrap();
        assert_eq!(text(&again.key), "m/2");
        assert_eq!(clients[0].keys("m/").await.0, ["m/2"]);

        // The key is deleted once both calls are cancelled.
        let before = clients[0].keys("m/").await.1;
        let first = waiting(&clients[1], 1);
        eventually("it waits", async || (clients[0].keys("m/").await.0.len() == 2).then_some(()))
            .await;
        let again = waiting(&clients[2], 1);
        eventually("both wait", async || {
            (clients[0].keys("m/").await.1 > before + 1).then_some(())
        })
        .await;
        first.abort();
        again.abort();
        eventually("they are gone", async || {
            (clients[0].keys("m/").await.0 == ["m/2"]).then_some(())
        })
        .await;
    });
}

/// Dropping a waiter deletes its key. That must also be safe while the node shuts down.
#[test]
fn a_node_stops_while_a_client_waits_for_a_lock() {
    let (cluster, addresses) = cluster(1);
    block_on(async {
        let clients = connect(&addresses).await;
        clients[0].lock("m", 0).await.unwrap();
        let waiter = Client::connect(&addresses[0]).await;
        let waiter = tokio::spawn(async move { waiter.lock("m", 0).await });
        eventually("it waits", async || (clients[0].keys("m/").await.0.len() == 2).then_some(()))
            .await;
        cluster.ok("node stop 1");
        let response = tokio::time::timeout(TIMEOUT, waiter).await.unwrap().unwrap();
        assert!(response.is_err(), "{response:?}");
        let log = cluster.path().join("default/nodes/1/node.log");
        let log = std::fs::read_to_string(log).unwrap();
        assert!(log.contains("stopped") && !log.contains("panicked"), "{log}");
    });
}

#[test]
fn a_lock_waiter_whose_lease_expires_gets_an_error() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        clients[0].grant(1, 4).await.unwrap();
        clients[0].grant(2, 60).await.unwrap();
        let held = clients[0].lock("m", 2).await.unwrap();
        let waiter = clients[1].clone();
        let waiter = tokio::spawn(async move { waiter.lock("m", 1).await });
        eventually("it waits", async || (clients[0].keys("m/").await.0.len() == 2).then_some(()))
            .await;
        eventually("its lease ends", async || {
            (clients[0].keys("m/").await.0.len() == 1).then_some(())
        })
        .await;
        clients[0].unlock(held.key).await.unwrap();
        let response = tokio::time::timeout(TIMEOUT, waiter).await.unwrap().unwrap();
        assert_error(response, Code::Unknown, "mutex: session is expired");
    });
}

#[test]
fn elections_are_won_in_turn_and_observed() {
    let (_cluster, addresses) = cluster(3);
    block_on(async {
        let clients = connect(&addresses).await;
        assert_error(clients[0].leader().await, Code::Unknown, "election: no leader");
        let request = election::LeaderRequest { name: "e".into() };
        let path = "/v3electionpb.Election/Observe";
        let mut observed: Streaming<election::LeaderResponse> =
            clients[2].stream_one(path, request).await.unwrap();
        let mut next = async || {
            let response = tokio::time::timeout(TIMEOUT, observed.message()).await.unwrap();
            let response = response.unwrap().unwrap();
            let kv = response.kv.unwrap();
            (text(&kv.key), text(&kv.value), response.header.unwrap().revision, kv.mod_revision)
        };
        for lease in [1, 2] {
            clients[0].grant(lease, 60).await.unwrap();
        }
        let first = clients[0].campaign(1, "one").await.unwrap();
        let leader = first.leader.unwrap();
        let revision = first.header.unwrap().revision;
        assert_eq!((text(&leader.key), leader.rev, leader.lease), ("e/1".into(), revision, 1));
        assert_eq!(next().await, ("e/1".into(), "one".into(), revision, revision));

        let second = clients[1].clone();
        let second = tokio::spawn(async move { second.campaign(2, "two").await });
        eventually("it stands", async || (clients[0].keys("e/").await.0.len() == 2).then_some(()))
            .await;
        let put = clients[0].keys("e/").await.1;
        let leads = clients[1].leader().await.unwrap().kv.unwrap();
        assert_eq!(text(&leads.value), "one");
        clients[1].proclaim(Some(leader.clone()), "uno").await.unwrap();
        let response = next().await;
        assert_eq!((&response.0[..], &response.1[..], response.2), ("e/1", "uno", response.3));
        // A campaign with the leader's own lease succeeds and replaces its value.
        let again = clients[0].campaign(1, "eins").await.unwrap().leader.unwrap();
        assert_eq!(again.rev, leader.rev);
        assert_eq!(next().await.1, "eins");
        assert!(!second.is_finished());

        clients[2].resign(Some(leader.clone())).await.unwrap();
        let second = tokio::time::timeout(TIMEOUT, second).await.unwrap().unwrap().unwrap();
        let next_leader = second.leader.unwrap();
        assert_eq!((next_leader.rev, second.header.unwrap().revision), (put, put));
        let response = next().await;
        assert_eq!((&response.0[..], &response.1[..], response.3), ("e/2", "two", put));
        assert!(response.2 > put, "the store's revision when it was looked up");

        let late = clients[0].proclaim(Some(leader.clone()), "eins").await;
        assert_error(late, Code::Unknown, "election: not leader");
        clients[0].resign(Some(leader)).await.expect("nothing happens");
        let missing = "\"leader\" field must be provided";
        assert_error(clients[0].proclaim(None, "x").await, Code::Unknown, missing);
        assert_error(clients[0].resign(None).await, Code::Unknown, missing);
        // A cancelled campaign leaves no key.
        clients[0].grant(3, 60).await.unwrap();
        let third = clients[1].clone();
        let third = tokio::spawn(async move { third.campaign(3, "three").await });
        eventually("it stands", async || (clients[0].keys("e/").await.0.len() == 2).then_some(()))
            .await;
        third.abort();
        eventually("it stands no more", async || {
            (clients[0].keys("e/").await.0 == ["e/2"]).then_some(())
        })
        .await;
    });
}
