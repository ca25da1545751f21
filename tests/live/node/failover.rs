//! Failover that waits for no timeout and no poll.

use kvraft::client::{Client, Options};
use kvraft::types::NodeId;
use nix::sys::signal::Signal;

use crate::node::cluster::{Cluster, local};
use crate::support::wait::{TIMEOUT, eventually};

#[test]
fn followers_replace_a_killed_leader_at_once_and_tell_an_idle_client() {
    let mut cluster = Cluster::initialised(3);
    for id in [2, 3] {
        let mut config = cluster.config(id);
        config.election_timeout_min_millis = 20 * TIMEOUT.as_millis() as u64;
        config.election_timeout_max_millis = 2 * config.election_timeout_min_millis;
        let file = cluster.directory(id).join("node.toml");
        std::fs::write(file, toml::to_string(&config).unwrap()).unwrap();
    }
    (1..=3).for_each(|id| cluster.start(id));
    local(async {
        assert_eq!(cluster.leader(&[1, 2, 3]).await, 1);
        // This client has no connection to the leader, so it cannot notice its end.
        let client = Client::connect(&[cluster.address(3, "client")], Options::default()).await;
        let client = client.unwrap();
        cluster.converged(&[1, 2, 3]).await;
        cluster.signal(1, Signal::SIGKILL);
        let successor = async || client.leader().filter(|leader| *leader != NodeId(1));
        let successor = eventually("announce a new leader", successor).await;
        assert_eq!(cluster.leader(&[2, 3]).await, successor.0);
    });
}
