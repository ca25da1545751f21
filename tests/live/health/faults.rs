//! Under every fault, the status says "not ready" exactly if a client cannot write and read.

use std::collections::BTreeSet;

use super::{assert_health, assert_health_while, endpoints_option, status};
use crate::support::wait::wait_for;
use crate::support::{Kind, TestCluster};
use kvraft_chaos::released::{LIAR, LINK_KINDS, NODE_KINDS};

const READY: &str = "ready";
const DEGRADED: &str = "degraded";
const NOT_READY: &str = "not-ready";

/// Faults of three nodes, each with the health that results.
const LINK_FAULTS: &[(&str, &str)] = &[
    ("partition leader", DEGRADED),
    ("partition 1 2 3", NOT_READY),
    ("isolate followers", NOT_READY),
    ("one-way followers leader", DEGRADED),
    ("one-way minority leader", DEGRADED),
    ("bridge leader", READY),
    ("cut leader-minority", DEGRADED),
    ("stall", NOT_READY),
    ("loss 1%", READY),
    ("loss 100%", NOT_READY),
    ("dup 50%", READY),
    ("rate 1MiB", READY),
    ("delay 10ms", READY),
    ("delay 30s", NOT_READY),
    ("reorder 10% --hold 5ms", READY),
];

const PROCESS_FAULTS: &[(&str, &str)] = &[
    ("pause leader", DEGRADED),
    ("pause followers", NOT_READY),
    ("kill leader", DEGRADED),
    ("kill all", NOT_READY),
    ("terminate majority", NOT_READY),
    ("crash-loop minority --every 200ms", DEGRADED),
    ("slow-cpu minority --to 50%", READY),
    ("memory minority --limit 4GiB", READY),
    ("clock drift leader 1.2", READY),
    ("corrupt minority", DEGRADED),
];

const DISK_FAULTS: &[(&str, &str)] = &[
    ("disk slow all 5ms", READY),
    ("disk slow minority 20s", DEGRADED),
    ("disk slow leader 20s", DEGRADED),
    ("disk slow followers 20s", NOT_READY),
    ("disk full minority", DEGRADED),
    ("disk full leader", DEGRADED),
    ("disk full followers", NOT_READY),
    ("disk read-errors minority --share 1%", READY),
    ("disk sync-error leader", READY),
    ("disk forget all", READY),
    ("disk tear all", READY),
    ("disk write-errors minority", DEGRADED),
];

/// Faults of five nodes.
const RINGS: &[(&str, &str)] = &[("rings", DEGRADED)];

/// Faults of a Byzantine cluster of four nodes.
const BYZANTINE_FAULTS: &[(&str, &str)] = &[
    ("liar 3 --propose-nothing", READY),
    ("isolate 4", DEGRADED),
    ("partition 1,2", NOT_READY),
    ("disk slow 1,2 20s", NOT_READY),
];

const ETCD_FAULTS: &[(&str, &str)] = &[
    ("partition leader", DEGRADED),
    ("one-way minority leader", DEGRADED),
    ("pause followers", NOT_READY),
    ("kill minority", DEGRADED),
    ("disk slow minority 60s", DEGRADED),
    ("disk slow all 60s", NOT_READY),
];

/// Faults that result in another health once another node leads.
const TIED_TO_THE_LEADER: &[&str] =
    &["one-way minority leader", "bridge leader", "cut leader-minority", "disk full minority"];

/// A sample takes every fifth fault of each list.
const SAMPLE_STEP: usize = 5;

/// Injects each fault, and compares the status with real requests. `views` are kvctl's options.
fn walk(cluster: &TestCluster, views: &[&str], faults: &[(&str, &str)]) {
    for (fault, health) in faults.iter().step_by(kvraft_sweep::size(SAMPLE_STEP, 1)) {
        let inject = || {
            let mut injected = cluster.json(&format!("chaos {fault}"));
            injected["fault"]["at_begin"]["leader"].take()
        };
        let mut first_leader = inject();
        // A busy machine can cause an election at any time. The fault then moves with the roles.
        let mut follow_leader = || {
            if !TIED_TO_THE_LEADER.contains(fault) {
                return;
            }
            let leader = status(cluster, "")["leader"].take();
            if !leader.is_null() && leader != first_leader {
                cluster.ok("chaos heal");
                assert_health(cluster, "", READY, &format!("after an election under {fault}"));
                first_leader = inject();
            }
        };
        for options in views {
            let cause = format!("{fault} {options}");
            assert_health_while(cluster, options, health, &cause, &mut follow_leader);
        }
        cluster.ok("chaos heal");
        assert_health(cluster, "", READY, &format!("after {fault}"));
    }
}

#[test]
fn the_walks_cover_every_kind_of_fault() {
    let kind = |(fault, _): &(&str, &str)| {
        let words: Vec<_> = fault.split(' ').collect();
        if words[0] == "disk" { words[..2].join("-") } else { words[0].to_owned() }
    };
    let all = [LINK_FAULTS, PROCESS_FAULTS, DISK_FAULTS, RINGS, BYZANTINE_FAULTS].concat();
    let covered: BTreeSet<String> = all.iter().map(kind).collect();
    for kind in LINK_KINDS.iter().chain(&NODE_KINDS).chain(&[LIAR]) {
        assert!(covered.contains(*kind), "no walk injects `{kind}`");
    }
}

#[test]
fn under_faults_of_links() {
    walk(&TestCluster::local(3), &[""], LINK_FAULTS);
    walk(&TestCluster::local(5), &[""], RINGS);
}

/// The leader keeps its quorum and no entry waits. Only the speed of links and disks shows these.
#[test]
#[ignore = "slow"]
fn in_an_idle_cluster_that_is_too_slow_for_requests() {
    let cluster = TestCluster::local(3);
    for (fault, detail) in
        [("rate 512B", "a round trip"), ("disk slow all 20s", "to store an entry")]
    {
        cluster.ok(&format!("chaos {fault}"));
        wait_for(|| {
            let status = status(&cluster, "");
            let is_named = status["problems"].to_string().contains(detail);
            (status["health"] == NOT_READY && is_named).then_some(()).ok_or(format!("{status:#}"))
        });
        assert_health(&cluster, "", NOT_READY, fault);
        cluster.ok("chaos heal");
        assert_health(&cluster, "", READY, &format!("after {fault}"));
    }
}

#[test]
fn under_faults_of_processes() {
    walk(&TestCluster::local(3), &[""], PROCESS_FAULTS);
}

#[test]
fn under_faults_of_disks() {
    let cluster = TestCluster::local(3);
    walk(&cluster, &["", &endpoints_option(&cluster)], DISK_FAULTS);
}

#[test]
fn in_a_byzantine_cluster() {
    walk(&TestCluster::start(Kind::Byzantine, 4), &[""], BYZANTINE_FAULTS);
}

#[test]
fn with_a_quorum_that_needs_the_votes_of_a_liar() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    cluster.ok("chaos liar 4 --vote-selectively");
    assert_health(&cluster, "", READY, "a liar");
    cluster.ok("chaos isolate 1");
    assert_health(&cluster, "", NOT_READY, "a liar and an isolated node");
}

#[test]
#[ignore = "needs etcd"]
fn in_an_etcd() {
    let cluster = TestCluster::start(Kind::Etcd, 3);
    walk(&cluster, &["", &endpoints_option(&cluster)], ETCD_FAULTS);
}
