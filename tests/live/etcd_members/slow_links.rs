//! Large writes through a follower whose links carry 1 Mbit/s, with both APIs.

use crate::etcd_members::client::{Client, clients, leader_index};
use crate::support::etcd_client::addresses;
use crate::support::http::scrape;
use crate::support::{Caller, Kind, TestCluster, wait_until};

/// It takes 8 s in each direction, which is longer than etcd's limit for a request.
const LARGE_BYTES: usize = 1_000_000;

/// Returns the sum of a metric over the nodes at `addresses`.
fn metric(addresses: &[String], name: &str) -> f64 {
    let page = String::from_iter(addresses.iter().map(|address| scrape(address)));
    let series = page.lines().filter(|line| line.starts_with(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

/// Runs `put_large`, which gets the addresses of both followers, and small writes beside it.
fn check_large_write(put_large: impl FnOnce(&Caller, &[String], &str) + Send) {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    let clients = clients(&cluster);
    let mut followers = addresses(&cluster);
    followers.remove(leader_index(&clients));
    cluster.ok("chaos rate 122KiB");
    let relayed = |followers: &[String]| metric(followers, "kvraft_requests_relayed_total");
    let before: Vec<f64> = followers.chunks(1).map(relayed).collect();
    let busy = || (0..2).find(|at| relayed(&followers[*at..=*at]) > before[*at]);
    let caller: &Caller = &cluster;
    std::thread::scope(|scope| {
        scope.spawn(|| put_large(caller, &followers, &"x".repeat(LARGE_BYTES)));
        wait_until("a follower relays the large write", || busy().is_some());
        let follower = &followers[busy().unwrap()];
        Client::connect(follower).put("etcd", "small").unwrap();
        cluster.ok(&["put", "native", "small", "--endpoints", follower]);
    });
    let written = |key| clients[0].get(key, false).unwrap().kvs.remove(0);
    let large = written("large");
    assert_eq!((large.value.len(), large.version), (LARGE_BYTES, 1));
    for small in ["etcd", "native"] {
        assert!(written(small).mod_revision < large.mod_revision, "{small} has waited");
    }
    let sent = metric(&followers, "kvraft_peer_sent_bytes_total");
    assert_eq!(sent as usize / LARGE_BYTES, 1, "the followers have sent {sent} bytes");
}

#[test]
#[ignore = "slow"]
fn a_large_native_write_travels_once_and_small_ones_pass_it() {
    check_large_write(|cluster, followers, value| {
        let put = ["put", "large", "-", "--timeout", "60s", "--endpoints", &followers.join(",")];
        let output = cluster.run_with(&put, value.as_bytes());
        assert_eq!(output.code, 0, "{}", output.err);
    });
}

#[test]
#[ignore = "slow"]
fn a_large_write_of_an_etcd_client_gets_its_time_and_small_ones_pass_it() {
    check_large_write(|_, followers, value| {
        Client::connect(&followers[0]).put("large", value).unwrap();
    });
}
