//! `kvctl cluster fork`.

use crate::support::wait::wait_until;
use crate::support::{Home, TestCluster};

#[test]
#[ignore = "slow"]
fn a_fork_under_load_has_every_acknowledged_write_and_then_goes_its_own_way() {
    let cluster = TestCluster::local(3);
    let verify = ["verify", "--faults", "none", "--duration", "4s"];
    std::thread::scope(|scope| {
        let load = scope.spawn(|| cluster.ok(&verify));
        wait_until("the clients write", || !cluster.ok("scan verify/").is_empty());
        cluster.ok("put k both");
        cluster.ok("cluster fork twin");
        load.join().unwrap();
    });
    assert_eq!(cluster.ok("--name twin get k"), "both\n");
    cluster.ok(&["--name", "twin", "put", "k", "the copy's"]);
    cluster.ok("--name twin node stop 1,2");
    assert_eq!(cluster.ok("get k"), "both\n");
    assert!(cluster.fails(1, "cluster fork twin").contains("exists"));
    // A copy of a copy, with nodes that do not run.
    cluster.ok("--name twin cluster fork third");
    assert_eq!(cluster.ok("--name third get k"), "the copy's\n");
    cluster.ok("--name third verify --faults kill --duration 2s");
}

#[test]
fn the_copy_receives_the_messages_that_were_in_flight() {
    let cluster = TestCluster::local(3);
    cluster.ok("chaos stall");
    wait_until("messages are stalled", || {
        let links = &cluster.json("cluster status")["nodes"][0]["report"]["links"];
        links[0]["under_way"].as_u64() > Some(0)
    });
    let in_flight = cluster.json("cluster fork twin")["messages"].as_u64().unwrap();
    let log = cluster.ok("--name twin cluster logs");
    let counts = log.lines().filter_map(|line| {
        line.split_once(" messages from before the fork")?.0.rsplit(' ').next()?.parse::<u64>().ok()
    });
    assert!(in_flight > 0);
    assert_eq!(counts.sum::<u64>(), in_flight, "{log}");
    let faults = |name| cluster.json(&["--name", name, "cluster", "status"])["faults"].clone();
    assert_eq!([faults("default"), faults("twin")], [1, 0]);
}

#[test]
fn a_fork_has_no_faults_of_named_clients() {
    let cluster = TestCluster::local(1);
    cluster.ok("env --client app");
    cluster.ok("chaos client cut app");
    cluster.ok("cluster fork twin");
    let is_cut = |name| cluster.ok(&["--name", name, "chaos", "status"]).contains("cut app");
    assert!(is_cut("default") && !is_cut("twin"));
}

#[test]
fn a_cluster_that_uses_tcp_is_refused() {
    let home = Home::new();
    home.ok("cluster up -n 1 --transport tcp");
    assert!(home.fails(1, "cluster fork twin").contains("snapshot restore"));
    assert!(!home.path().join("twin").exists());
}
