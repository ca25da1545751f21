//! Alerts about lagging followers and malformed peer messages.

use kvraft::config::Address;
use kvraft::rpc::{Connection, Limits, connect, peer_messages};
use kvraft::schema::peer_capnp;
use kvraft::types::{ClusterId, NodeId};

use crate::alerts::monitored_cluster::MonitoredCluster;

#[test]
#[ignore = "needs Prometheus"]
fn an_isolated_follower_fires_alerts() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    let load = it.load(64);
    it.ok(&format!("chaos isolate {victim}"));
    it.wait_for_alerts(&[
        "MemberWithoutLeader",
        "LaggingFollower",
        "FollowerFarBehind",
        "FaultLeftInForce",
    ]);
    drop(load);
    it.ok("chaos heal");
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn an_unusable_peer_socket_fires_an_alert() {
    let it = MonitoredCluster::of(3);
    let victim = it.follower();
    let node = it.home.path().join(format!("default/nodes/{victim}"));
    // A node puts a deleted socket back, but leaves one alone on which another program listens.
    // This one has another type, so that no peer can connect to it.
    let _foreign = std::os::unix::net::UnixDatagram::bind(node.join("other.sock")).unwrap();
    std::fs::rename(node.join("other.sock"), node.join("peer.sock")).unwrap();
    let other = (1..=3).find(|id| *id != victim).unwrap();
    it.ok(&format!("node restart {other}"));
    it.wait_for_alerts(&["PeerDisconnected"]);
    std::fs::remove_file(node.join("peer.sock")).unwrap();
    it.wait_until_clear();
}

#[test]
#[ignore = "needs Prometheus"]
fn a_message_from_another_cluster_fires_an_alert() {
    let it = MonitoredCluster::of(1);
    let address = Address::Unix(it.home.path().join("default/nodes/1/peer.sock"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let stream = connect(&address).await.unwrap();
        let (client, _connection) =
            Connection::open::<peer_capnp::peer::Client>(stream, Limits::default());
        let mut call = client.deliver_request();
        let route = (ClusterId(1), NodeId(2), NodeId(1));
        peer_messages::write_batch(route, [].iter(), call.get().init_batch());
        assert!(call.send().promise.await.is_err());
    });
    it.wait_for_alerts(&["MalformedPeer"]);
    it.wait_until_clear();
}
