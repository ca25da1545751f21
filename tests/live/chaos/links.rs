//! Link faults.
//!
//! The tests observe a fault in two ways: in the responses to clients, and in the nodes' counters
//! for each link (`/metrics`).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kvraft::testing::{Cluster, TIMEOUT};
use kvraft_chaos::link::Policy;
use kvraft_chaos::{FaultSpec, Flap, Injection, LinkSelector, Links, NodeSelector};
use kvraft_client::{Client, Options};
use kvraft_config::{Address, Transport};
use kvraft_control::{ClusterStatus, NodeClient};
use kvraft_kv::protocol::Consistency;
use kvraft_types::NodeId;

use super::support::{Metrics, all, assert_fully_healed};
use crate::support::TestCluster;
use crate::support::http::scrape;
use crate::support::library_cluster::{start_cluster, start_cluster_with};
use crate::support::wait::wait_until;

fn link(from: NodeSelector, to: NodeSelector, policy: Policy) -> FaultSpec {
    FaultSpec::Link { links: Links::These(vec![LinkSelector { from, to, both: true }]), policy }
}

fn on_all_links(policy: Policy) -> FaultSpec {
    FaultSpec::Link { links: Links::All, policy }
}

/// Returns a client with a timeout that connects only to these nodes.
fn client_of(cluster: &Cluster, nodes: &[NodeId], timeout: Duration) -> Client {
    let states = cluster.status().unwrap().nodes;
    let here = states.iter().filter(|state| nodes.contains(&state.node));
    let endpoints: Vec<Address> = here.map(|state| state.client.clone()).collect();
    let options = Options::default().with_timeout(timeout);
    cluster.block_on(Client::connect(&endpoints, options)).unwrap()
}

/// Checks that each kind of partition cuts exactly its links, and that healing restores them.
fn check_partitions(transport: Transport) {
    let cluster = start_cluster_with(5, |builder| builder.transport(transport));
    let node = |id| NodeSelector::Node(NodeId(id));
    let specs = [
        FaultSpec::Partition { groups: vec![vec![node(1), node(2)]] },
        FaultSpec::Isolate { nodes: vec![NodeSelector::Leader] },
        FaultSpec::OneWay { from: vec![NodeSelector::Leader], to: vec![NodeSelector::Followers] },
        FaultSpec::Rings,
        FaultSpec::Bridge { node: node(3) },
        link(node(1), node(2), Policy::cut()),
        on_all_links(Policy { delay: Duration::from_millis(1), ..Policy::default() }),
    ];
    for spec in specs {
        let description = format!("{spec}");
        let before = Metrics::of(&cluster).affected_messages("cut");
        // Two followers exchange no messages, and the bridge may be the leader.
        let speaks = !matches!(spec, FaultSpec::Link { .. } | FaultSpec::Bridge { .. });
        let injected = cluster.inject(spec).unwrap();
        assert_eq!(injected.unheard, [], "{description}");
        assert_eq!(Metrics::of(&cluster).faulty(), injected.fault.links, "{description}");
        if speaks {
            wait_until("messages are cut", || {
                Metrics::of(&cluster).affected_messages("cut") > before
            });
        }
        let receipt = cluster.heal(&[injected.fault.id]).unwrap();
        assert_eq!((receipt.healed.len(), receipt.unheard.len()), (1, 0), "{description}");
        assert!(Metrics::of(&cluster).faulty().is_empty(), "{description}");
    }
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn partitions_cut_exactly_their_links_over_unix_sockets() {
    check_partitions(Transport::Unix);
}

#[test]
#[ignore = "slow"]
fn partitions_cut_exactly_their_links_over_tcp() {
    check_partitions(Transport::Tcp);
}

#[test]
fn a_minority_refuses_writes_while_the_majority_serves() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let other = all().into_iter().find(|id| *id != leader).unwrap();
    let minority = [leader, other];
    let majority: Vec<_> = all().into_iter().filter(|id| !minority.contains(id)).collect();
    let who = |ids: &[NodeId]| ids.iter().copied().map(NodeSelector::Node).collect::<Vec<_>>();
    let here = client_of(&cluster, &minority, Duration::from_secs(2));
    let there = client_of(&cluster, &majority, TIMEOUT);
    cluster.block_on(here.put("before", "1")).unwrap();

    let groups = vec![who(&minority), who(&majority)];
    let injected = cluster.inject(FaultSpec::Partition { groups }).unwrap();
    assert_eq!(injected.warning, None, "a majority is left");
    cluster.block_on(there.put("among", "three")).unwrap();
    assert!(cluster.block_on(here.put("among", "two")).is_err());
    assert!(cluster.block_on(here.get("among", Consistency::Linearizable)).is_err());
    assert!(Metrics::of(&cluster).affected_messages("cut") > 0);

    cluster.heal(&[]).unwrap();
    let got = cluster.block_on(there.get("among", Consistency::Linearizable)).unwrap();
    assert_eq!(got.item.map(|item| item.value), Some("three".into()));
    assert_fully_healed(&cluster);

    // None of three groups has a majority, so the injection returns a warning.
    let groups = vec![who(&[NodeId(1), NodeId(2)]), who(&[NodeId(3), NodeId(4)])];
    let injected = cluster.inject(FaultSpec::Partition { groups }).unwrap();
    assert!(injected.warning.unwrap().contains("no majority"));
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn degraded_links_delay_drop_duplicate_and_reorder_messages() {
    let cluster = start_cluster(5);
    let client = client_of(&cluster, &all(), TIMEOUT);
    let healthy = Policy::default;
    let put = |key: &str, bytes: usize| {
        let began = Instant::now();
        cluster.block_on(client.put(key.to_owned(), vec![7; bytes])).unwrap();
        began.elapsed()
    };
    put("warm", 1);

    // The delay applies in both directions.
    cluster.inject(on_all_links(Policy { delay: Duration::from_millis(40), ..healthy() })).unwrap();
    let took = put("late", 1);
    assert!(took >= Duration::from_millis(80), "a round trip of twice 40 ms took {took:?}");
    cluster.heal(&[]).unwrap();

    // The leader keeps its role, because heartbeats do not queue behind bulk data.
    cluster.inject(on_all_links(Policy { rate: Some(100 << 10), ..healthy() })).unwrap();
    let took = put("thin", 20 << 10);
    assert!(took >= Duration::from_millis(200), "20 KiB at 100 KiB/s took {took:?}");
    cluster.heal(&[]).unwrap();

    let hold = Duration::from_millis(5);
    let policies = [
        ("lost", Policy { loss: 0.2, ..healthy() }),
        ("lost", Policy { loss: 0.2, loss_burst: 5.0, ..healthy() }),
        ("duplicated", Policy { duplicate: 0.3, ..healthy() }),
        ("reordered", Policy { reorder: 0.3, reorder_hold: hold, ..healthy() }),
    ];
    for (effect, policy) in policies {
        let before = Metrics::of(&cluster).affected_messages(effect);
        cluster.inject(on_all_links(policy)).unwrap();
        let mut number = 0;
        wait_until("the fault affects messages", || {
            number += 1;
            put(&format!("{effect}/{number}"), 10);
            Metrics::of(&cluster).affected_messages(effect) >= before + 5
        });
        cluster.heal(&[]).unwrap();
        // After healing, the same traffic is not affected.
        wait_until("no fault is left", || Metrics::of(&cluster).faulty().is_empty());
        let healed = Metrics::of(&cluster).affected_messages(effect);
        for number in 0..20 {
            put(&format!("{effect}/{number}"), 10);
        }
        assert_eq!(Metrics::of(&cluster).affected_messages(effect), healed, "{effect}");
    }
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_stalled_link_holds_messages_until_it_is_healed() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let behind = all().into_iter().find(|id| *id != leader).unwrap();
    let stall = Policy { stall: true, ..Policy::default() };
    let before = Metrics::of(&cluster).affected_messages("delayed");
    let links = Links::These(vec![LinkSelector {
        from: NodeSelector::All,
        to: NodeSelector::Node(behind),
        both: false,
    }]);
    cluster.inject(FaultSpec::Link { links, policy: stall }).unwrap();
    let mark = cluster.status().unwrap().node(behind).unwrap().report.clone().unwrap();
    (0..20).for_each(|number| cluster.put(&format!("k{number}"), "v").unwrap());
    let metrics = Metrics::of(&cluster);
    assert!(metrics.affected_messages("delayed") > before, "sent messages are queued");
    let report = cluster.status().unwrap().node(behind).unwrap().report.clone().unwrap();
    assert!(report.commit_index.0 < mark.commit_index.0 + 20, "it cannot know of all twenty");
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_node_comes_up_inside_its_partition() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let outside = all().into_iter().find(|id| *id != leader).unwrap();
    let fault = cluster
        .inject(FaultSpec::Isolate { nodes: vec![NodeSelector::Node(outside)] })
        .unwrap()
        .fault;
    let own: BTreeSet<_> =
        fault.links.iter().copied().filter(|(from, _)| *from == outside).collect();
    let pid = |status: &ClusterStatus| status.node(outside).and_then(|node| node.pid);
    let before = pid(&cluster.status().unwrap());
    cluster.kill(outside).unwrap();
    cluster.put("while", "away").unwrap();
    cluster
        .wait_until("it runs again", |status| {
            let report = status.node(outside).and_then(|node| node.report.as_ref());
            pid(status) != before && report.is_some_and(|report| report.faults == 1)
        })
        .unwrap();
    let there: BTreeSet<_> =
        Metrics::of(&cluster).faulty().into_iter().filter(|(from, _)| *from == outside).collect();
    assert_eq!(there, own);
    let report = cluster.status().unwrap().node(outside).unwrap().report.clone().unwrap();
    assert!(!report.ready, "it hears nobody");
    cluster.heal(&[fault.id]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn without_a_supervisor_timed_faults_expire_and_others_persist() {
    let cluster = start_cluster(5);
    let isolate = |id| FaultSpec::Isolate { nodes: vec![NodeSelector::Node(NodeId(id))] };
    let lasting = cluster.inject(isolate(1)).unwrap().fault;
    let short = cluster.inject_for(isolate(2), Duration::from_secs(2)).unwrap().fault;
    let sockets: Vec<_> =
        cluster.status().unwrap().nodes.iter().map(|it| (it.node, it.control.clone())).collect();
    cluster.kill_supervisor().unwrap();
    // Query the nodes directly: a call to the supervisor would start a new one.
    let count = || {
        sockets
            .iter()
            .map(|(node, control)| {
                cluster.block_on(async {
                    let client = NodeClient::connect(*node, control).await.unwrap();
                    client.status(TIMEOUT).await.unwrap().faults
                })
            })
            .collect::<Vec<_>>()
    };
    assert_eq!(count(), [2, 2, 2, 2, 2], "the two faults together affect every node");
    wait_until("the short one is over", || count() == [1, 1, 1, 1, 1]);
    let left: Vec<_> = cluster.faults().unwrap().iter().map(|fault| fault.id).collect();
    assert_eq!(left, [lasting.id], "a new supervisor remembers it");
    let ended = format!("fault {}: isolate 2, it expired", short.id);
    wait_until("it is recorded", || {
        cluster.events().unwrap().iter().any(|event| event.detail.starts_with(&ended))
    });
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_paused_node_receives_fault_changes_when_it_resumes() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let asleep = all().into_iter().find(|id| *id != leader).unwrap();
    cluster.pause(asleep).unwrap();
    let injected =
        cluster.inject(FaultSpec::Isolate { nodes: vec![NodeSelector::Node(asleep)] }).unwrap();
    assert_eq!(injected.unheard, [asleep]);
    cluster.resume(asleep).unwrap();
    let faults = |cluster: &Cluster| {
        let status = cluster.status().unwrap();
        status.node(asleep).and_then(|node| node.report.as_ref().map(|report| report.faults))
    };
    wait_until("it has the fault", || faults(&cluster) == Some(1));
    cluster.pause(asleep).unwrap();
    assert_eq!(cluster.heal(&[]).unwrap().unheard, [asleep]);
    cluster.resume(asleep).unwrap();
    wait_until("it has none", || faults(&cluster) == Some(0));
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn a_flapping_fault_comes_and_goes() {
    let cluster = start_cluster(5);
    let flap = Some(Flap { on_millis: 150, off_millis: 150 });
    let spec = link(NodeSelector::Node(NodeId(1)), NodeSelector::Node(NodeId(2)), Policy::cut());
    let mut injection = Injection::new(spec, "a test");
    injection.flap = flap;
    cluster.inject_as(injection).unwrap();
    let first = cluster.status().unwrap().node(NodeId(1)).unwrap().http;
    let is_cut = || scrape(&first.to_string()).contains("kvraft_link_fault_active{peer=\"2\"} 1");
    for _ in 0..2 {
        wait_until("it is cut", is_cut);
        wait_until("it is intact", || !is_cut());
    }
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}

#[test]
fn cluster_down_removes_all_faults() {
    let cluster = start_cluster(5);
    cluster.inject(FaultSpec::Rings).unwrap();
    let files: Vec<_> =
        all().into_iter().map(|id| cluster.directory().node(id).faults_file()).collect();
    assert!(files.iter().all(|file| file.exists()));
    cluster.down().unwrap();
    assert!(files.iter().all(|file| !file.exists()));
}

#[test]
fn heal_counts_only_the_entries_that_were_committed_during_the_fault() {
    let cluster = TestCluster::local(3);
    let committed = || {
        let healed = &cluster.json("heal")["healed"][0];
        let index = |moment: &str| healed[moment]["commit_index"].as_u64().unwrap();
        index("at_end") - index("at_begin")
    };
    cluster.ok("chaos delay 1ms");
    cluster.ok("put k v");
    assert!(committed() >= 1, "a put just before the end counts");

    let load = cluster.spawn("bench --clients 1 --duration 100s");
    wait_until("the load has not begun", || {
        cluster.status()["nodes"][0]["report"]["keys"].as_u64() > Some(20)
    });
    cluster.enforce(|| drop(cluster.ok("chaos partition 1/2/3")));
    drop(load);
    assert!(committed() <= 1, "only the write in flight may count");
}

#[test]
#[ignore = "slow"]
fn another_fault_does_not_release_the_messages_that_a_delay_holds() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let behind = all().into_iter().find(|id| *id != leader).unwrap();
    let on_link = |policy| link(NodeSelector::All, NodeSelector::Node(behind), policy);
    let delay = Policy { delay: Duration::from_secs(600), ..Policy::default() };
    cluster.inject(on_link(delay)).unwrap();
    wait_until("the delay is not active", || Metrics::of(&cluster).faulty().len() == 8);
    cluster.put("delayed", "value").unwrap();
    for _ in 0..3 {
        let before = Metrics::of(&cluster).affected_messages("duplicated");
        let fault =
            cluster.inject(on_link(Policy { duplicate: 1.0, ..Policy::default() })).unwrap();
        wait_until("nothing is duplicated", || {
            Metrics::of(&cluster).affected_messages("duplicated") > before
        });
        cluster.heal(&[fault.fault.id]).unwrap();
    }
    let status = cluster.status().unwrap();
    assert_eq!(status.node(behind).unwrap().report.as_ref().unwrap().keys, 0);
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}
