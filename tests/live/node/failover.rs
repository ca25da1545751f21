//! Failover that waits for no timeout and no poll.

use kvraft_client::{Client, Options};
use kvraft_types::NodeId;
use nix::sys::signal::Signal;

use super::support::{
    agreed_leader, config, converged, file, initialise, socket, start, with_deadline,
};
use crate::support::Home;
use crate::support::wait::{TIMEOUT, eventually};

#[test]
fn followers_replace_a_killed_leader_at_once_and_tell_an_idle_client() {
    let home = Home::new();
    initialise(&home, 3);
    for id in [2, 3] {
        let mut config = config(&home, id);
        config.election_timeout_min_millis = 20 * TIMEOUT.as_millis() as u64;
        config.election_timeout_max_millis = 2 * config.election_timeout_min_millis;
        let file = file(&home, id, "node.toml");
        std::fs::write(file, toml::to_string(&config).unwrap()).unwrap();
    }
    let [first, _second, _third] = [1, 2, 3].map(|id| start(&home, id));
    with_deadline(async {
        assert_eq!(agreed_leader(&home, &[1, 2, 3]).await, 1);
        // This client has no connection to the leader, so it cannot notice its end.
        let client = Client::connect(&[socket(&home, 3, "client")], Options::default()).await;
        let client = client.unwrap();
        converged(&home, &[1, 2, 3]).await;
        first.signal(Signal::SIGKILL);
        let successor = async || client.leader().filter(|leader| *leader != NodeId(1));
        let successor = eventually("announce a new leader", successor).await;
        assert_eq!(agreed_leader(&home, &[2, 3]).await, successor.0);
    });
}
