//! Power cuts on a real cluster. All nodes crash during writes and lose their unsynced data. Every
//! acknowledged write must survive.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kvraft::testing::Cluster;
use kvraft_client::{Client, Options};
use kvraft_config::{Address, Durability};
use kvraft_kv::protocol::Consistency;
use kvraft_types::Random;

use crate::support::library_cluster::start_cluster_with;
use crate::support::{block_on, wait_until};

/// Number of concurrent writers.
const WRITERS: u64 = 32;

/// State shared by the writers and the thread that cuts the power.
#[derive(Default)]
struct Round {
    acknowledged: AtomicU64,
    over: AtomicBool,
}

/// Writes with many clients until the round is over. Returns all acknowledged writes.
fn write(endpoints: &[Address], number: u64, round: &Round) -> BTreeMap<String, String> {
    block_on(async {
        let client = Client::connect(endpoints, Options::default()).await.unwrap();
        let writer = async |writer: u64| {
            let mut mine = BTreeMap::new();
            for i in 0.. {
                if round.over.load(Ordering::Acquire) {
                    break;
                }
                let (key, value) = (format!("{number}-{writer}-{i}"), format!("value {i}"));
                if client.put(key.clone(), value.clone()).await.is_ok() {
                    mine.insert(key, value);
                    round.acknowledged.fetch_add(1, Ordering::AcqRel);
                }
            }
            mine
        };
        let all = futures::future::join_all((0..WRITERS).map(writer)).await;
        all.into_iter().flatten().collect()
    })
}

/// Reads all keys and values of the cluster.
fn read_all(cluster: &Cluster) -> BTreeMap<String, String> {
    let client = cluster.client().unwrap();
    cluster.block_on(async {
        let mut all = BTreeMap::new();
        let mut range = kvraft_client::RangeRequest::default();
        loop {
            let query = kvraft_client::Query::Range(range.clone());
            let (page, _) = client.query(&query, Consistency::Linearizable).await.unwrap();
            for item in page.items {
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                all.insert(text(&item.key), text(&item.value));
                range.start = [&item.key[..], &[0]].concat().into();
            }
            if !page.more {
                return all;
            }
        }
    })
}

#[test]
fn power_cuts_lose_no_acknowledged_write() {
    let cluster =
        start_cluster_with(5, |builder| builder.durability(Durability::FsyncDropUnsynced));
    let mut random = Random::from_seed(20);
    let mut acknowledged = BTreeMap::new();
    for number in 0..kvraft_sweep::size(3, 20) {
        let after = 20 + random.below(400);
        let endpoints = cluster.endpoints().unwrap();
        let round = Round::default();
        let new = std::thread::scope(|scope| {
            let writers = scope.spawn(|| write(&endpoints, number, &round));
            wait_until("no write succeeds", || round.acknowledged.load(Ordering::Acquire) >= after);
            cluster.power_cut().unwrap();
            round.over.store(true, Ordering::Release);
            cluster.wait_ready().unwrap();
            writers.join().unwrap()
        });
        assert!(new.len() as u64 >= after, "round {number}");
        acknowledged.extend(new);
        let found = read_all(&cluster);
        let lost: Vec<_> = acknowledged.iter().filter(|(k, v)| found.get(*k) != Some(*v)).collect();
        assert!(lost.is_empty(), "lost by cut {number}, after {after} writes: {lost:?}");
    }
    cluster.down().unwrap();
}
