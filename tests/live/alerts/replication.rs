//! Alerts about lagging followers and malformed peer messages.

use kvraft_config::Address;
use kvraft_consensus::raft::Raft;
use kvraft_rpc::{Connection, Limits, connect};
use kvraft_schema::peer_capnp;
use kvraft_types::{ClusterId, NodeId};

use super::alert;
use super::start_load;
use crate::support::prometheus::Prometheus;
use crate::support::{TestCluster, block_on};

#[test]
#[ignore = "needs Prometheus"]
fn an_isolated_follower_fires_alerts() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let victim = cluster.follower();
    let load = start_load(&cluster, 64);
    cluster.ok(&format!("chaos isolate {victim}"));
    prometheus.wait_for_alerts(&[
        alert::MemberWithoutLeader,
        alert::LaggingFollower,
        alert::FollowerFarBehind,
        alert::FaultLeftInForce,
    ]);
    drop(load);
    cluster.ok("chaos heal");
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn an_unusable_peer_socket_fires_an_alert() {
    let cluster = TestCluster::local(3);
    let prometheus = Prometheus::attach(&cluster);
    let victim = cluster.follower();
    let node = cluster.node_directory(victim);
    // A node puts a deleted socket back, but leaves one alone on which another program listens.
    // This one has another type, so that no peer can connect to it.
    let _foreign =
        crate::support::at_socket(&node.join("other.sock"), std::os::unix::net::UnixDatagram::bind)
            .unwrap();
    std::fs::rename(node.join("other.sock"), node.join("peer.sock")).unwrap();
    let other = (1..=3).find(|id| *id != victim).unwrap();
    cluster.ok(&format!("node restart {other}"));
    prometheus.wait_for_alerts(&[alert::PeerDisconnected]);
    std::fs::remove_file(node.join("peer.sock")).unwrap();
    prometheus.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_message_from_another_cluster_fires_an_alert() {
    let cluster = TestCluster::local(1);
    let prometheus = Prometheus::attach(&cluster);
    let address = Address::Unix(cluster.node_directory(1).join("peer.sock"));
    block_on(async {
        let stream = connect(&address).await.unwrap();
        let (client, _connection) =
            Connection::open::<peer_capnp::peer::Client>(stream, Limits::default());
        let mut call = client.deliver_request();
        let route = (ClusterId(1), NodeId(2), NodeId(1));
        kvraft_node::peer::write_batch::<Raft>(route, [].iter(), call.get().init_batch());
        assert!(call.send().promise.await.is_err());
    });
    prometheus.wait_for_alerts(&[alert::MalformedPeer]);
    prometheus.wait_until_clear();
}
