//! Pause faults, and the ways in which they end.

use std::time::Duration;

use kvraft::testing::{Cluster, TIMEOUT};
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};
use kvraft_control::{NodeClient, State};
use kvraft_types::NodeId;

use super::support::{all, assert_fully_healed};
use crate::support::library_cluster::start_cluster;
use crate::support::wait::wait_until;

#[test]
fn a_timed_pause_ends_in_time_even_without_the_supervisor() {
    let cluster = start_cluster(5);
    let leader = cluster.leader().unwrap();
    let pause = |nodes: Vec<NodeSelector>| FaultSpec::Node { nodes, fault: NodeFault::Pause };
    let fault = cluster
        .inject_for(pause(vec![NodeSelector::Leader]), Duration::from_secs(1))
        .unwrap()
        .fault;
    assert_eq!(fault.nodes, [leader].into());
    let state = |cluster: &Cluster| cluster.status().unwrap().node(leader).unwrap().state;
    assert_eq!(state(&cluster), State::Paused);
    cluster.put("without", "the old leader").unwrap();
    let control = cluster.status().unwrap().node(leader).unwrap().control.clone();
    cluster.kill_supervisor().unwrap();
    // The node answers again, and only the guard can have resumed it.
    cluster.block_on(async {
        let client = NodeClient::connect(leader, &control).await.unwrap();
        client.status(TIMEOUT).await.unwrap();
    });
    assert_eq!(cluster.faults().unwrap(), []);

    // With a supervisor: healing a pause early removes its guard, and resuming the node ends the
    // fault.
    cluster.inject_for(pause(vec![NodeSelector::Node(leader)]), Duration::from_secs(3600)).unwrap();
    assert_eq!(cluster.heal(&[]).unwrap().healed.len(), 1);
    wait_until("it continues", || state(&cluster) == State::Running);
    cluster.inject(pause(vec![NodeSelector::Node(leader)])).unwrap();
    cluster.resume(leader).unwrap();
    wait_until("the status shows that the node has resumed", || {
        cluster.faults().unwrap().is_empty()
    });
    assert_fully_healed(&cluster);

    // If one of the nodes is down, none is paused and no guard remains.
    let other = all().into_iter().rfind(|id| *id != leader).unwrap();
    cluster.stop(other).unwrap();
    let both = pause(vec![NodeSelector::All]);
    assert!(cluster.inject_for(both, Duration::from_secs(3600)).is_err());
    assert_eq!(cluster.faults().unwrap(), []);
    let paused = |cluster: &Cluster| {
        cluster.status().unwrap().nodes.iter().any(|node| node.state == State::Paused)
    };
    wait_until("none stands still", || !paused(&cluster));
    let state = std::fs::read_to_string(cluster.directory().supervisor_json()).unwrap();
    let state: serde_json::Value = serde_json::from_str(&state).unwrap();
    assert_eq!(state["chaos"]["guards"], serde_json::json!([]));
    cluster.start_node(other).unwrap();
    cluster.wait_ready().unwrap();

    let injected =
        cluster.inject(pause([1, 2, 3].map(|id| NodeSelector::Node(NodeId(id))).into())).unwrap();
    assert!(injected.warning.unwrap().contains("no majority"));
    cluster.heal(&[]).unwrap();
    assert_fully_healed(&cluster);
    cluster.down().unwrap();
}
