//! Peer URLs from etcdctl: host names, and several URLs for one member.

use crate::etcd_members::client::start_with_clients;
use crate::etcd_members::members::{start_by_hand, wait_for_voter};
use crate::support::cluster::hosts::free_address;
use crate::support::programs::etcdctl;
use crate::support::wait_until;

#[test]
#[ignore = "needs etcdctl"]
fn a_member_is_reached_at_one_of_the_urls_that_etcdctl_gave() {
    let (cluster, clients) = start_with_clients(3);
    let address = cluster.endpoint(1);
    let etcdctl = |arguments: &[&str]| etcdctl(&address).args(arguments).output().unwrap();
    let peer = free_address();
    // No server listens at the first URL.
    let urls = ["http://127.0.0.1:1".to_owned(), peer.replace("127.0.0.1", "http://localhost")];
    let (both, second) = (urls.join(","), urls[1].as_str());
    let add = ["member", "add", "node-4", "--peer-urls", &both];
    wait_until("it is added", || etcdctl(&add).status.success());
    for client in &clients {
        assert_eq!(client.members(true)[3].peer_ur_ls, urls);
    }
    let list = || String::from_utf8(etcdctl(&["member", "list"]).stdout).unwrap();
    assert!(list().contains(&both), "{}", list());

    let (_node, _) = start_by_hand(&cluster, &peer);
    wait_for_voter(&cluster, 4);

    let taken = etcdctl(&["member", "update", "3", "--peer-urls", second]);
    let why = String::from_utf8(taken.stderr).unwrap();
    assert!(why.contains("Peer URLs already exists"), "{why}");
    let updated = etcdctl(&["member", "update", "4", "--peer-urls", second]);
    assert!(updated.status.success(), "{updated:?}");
    assert_eq!(clients[1].members(true)[3].peer_ur_ls, [second]);
    clients[0].put("after the update", "x").unwrap();
}
