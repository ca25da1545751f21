//! Peer URLs from etcdctl: host names, and several URLs for one member.

use crate::etcd_members::client::cluster;
use crate::etcd_members::etcdctl::etcdctl_at;
use crate::etcd_members::members::{Process, free_port, kvnode, node_toml};
use crate::support::etcd_client::addresses;
use crate::support::wait::wait_until;

#[test]
#[ignore = "needs etcdctl"]
fn a_member_is_reached_at_one_of_the_urls_that_etcdctl_gave() {
    let (home, clients) = cluster(3);
    let address = addresses(&home).remove(0);
    let etcdctl = |arguments: &[&str]| etcdctl_at(&address, arguments);
    let ports = [free_port(), free_port(), free_port()];
    // No server listens at the first URL.
    let urls = ["http://127.0.0.1:1".to_owned(), format!("http://localhost:{}", ports[0])];
    let (both, second) = (urls.join(","), urls[1].as_str());
    let add = ["member", "add", "node-4", "--peer-urls", &both];
    wait_until("it is added", || etcdctl(&add).status.success());
    for client in &clients {
        assert_eq!(client.members(true)[3].peer_ur_ls, urls);
    }
    let list = || String::from_utf8(etcdctl(&["member", "list"]).stdout).unwrap();
    assert!(list().contains(&both), "{}", list());

    let config = node_toml(&home, 4, ports);
    assert!(kvnode(&["init", "--join"], &config).status().unwrap().success());
    let _node = Process(kvnode(&["run"], &config).spawn().unwrap());
    wait_until("it votes", || {
        let list = home.json("member list");
        let members = list["members"].as_array().unwrap();
        members.iter().any(|member| member["node"] == 4 && member["role"] == "voter")
    });

    let taken = etcdctl(&["member", "update", "3", "--peer-urls", second]);
    let why = String::from_utf8(taken.stderr).unwrap();
    assert!(why.contains("Peer URLs already exists"), "{why}");
    let updated = etcdctl(&["member", "update", "4", "--peer-urls", second]);
    assert!(updated.status.success(), "{updated:?}");
    assert_eq!(clients[1].members(true)[3].peer_ur_ls, [second]);
    clients[0].put("after the update", "x").unwrap();
}
