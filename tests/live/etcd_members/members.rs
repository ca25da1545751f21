//! Listing and changing the membership through any member.

use std::process::Command;
use std::time::Duration;

use kvraft_schema::pb::etcdserverpb as pb;
use tonic::Code;

use crate::etcd_members::client::{Client, leader_index, start_with_clients};
use crate::support::cluster::hosts::free_address;
use crate::support::etcd_client::{self, addresses, assert_error};
use crate::support::programs::KVNODE;
use crate::support::{Background, TestCluster, block_on, wait_until};

#[test]
fn every_member_knows_where_the_others_serve() {
    let (cluster, clients) = start_with_clients(3);
    let addresses = addresses(&cluster);
    for client in &clients {
        let members = client.members(true);
        for (index, member) in members.iter().enumerate() {
            assert_eq!(member.id, index as u64 + 1);
            assert_eq!(member.name, format!("node-{}", member.id));
            assert_eq!(member.client_ur_ls, [format!("http://{}", addresses[index])]);
            assert!(member.peer_ur_ls[0].starts_with("unix:///"), "{member:?}");
            assert!(!member.is_learner);
        }
    }
}

/// Members publish their names after they start. An early request waits for them.
#[test]
fn a_new_cluster_knows_its_members_from_the_first_answer() {
    let cluster = TestCluster::local(3);
    for address in &cluster.endpoints() {
        let names: Vec<String> =
            Client::connect(address).members(false).into_iter().map(|it| it.name).collect();
        assert_eq!(names, ["node-1", "node-2", "node-3"]);
    }
}

#[test]
fn members_are_added_moved_promoted_and_removed_at_any_member() {
    let (_cluster, clients) = start_with_clients(3);
    let leader = leader_index(&clients);
    let (follower, other) = (&clients[(leader + 1) % 3], &clients[(leader + 2) % 3]);
    let (first, second) = ("http://127.0.0.1:1", "http://127.0.0.1:2");
    // The cluster is unhealthy until the leader has been connected to the others for five seconds.
    let unhealthy = "etcdserver: unhealthy cluster";
    wait_until("the cluster is healthy", || match follower.add(first, false) {
        Ok(done) => {
            assert_eq!(done.member.as_ref().unwrap().id, 4);
            done.members.len() == 4
        }
        Err(error) => {
            assert_eq!((error.code(), error.message()), (Code::Unavailable, unhealthy));
            false
        }
    });
    let members = other.members(true);
    let new = &members[3];
    assert_eq!(
        (new.id, new.name.as_str(), new.is_learner),
        (4, "", false),
        "the node must become a voter"
    );
    assert_eq!((&new.peer_ur_ls[..], new.client_ur_ls.len()), (&[first.to_owned()][..], 0));
    // Three running members are a quorum of five, but not of six.
    let third = follower.add("http://127.0.0.1:3", false).unwrap().member.unwrap();
    let unstarted = "etcdserver: re-configuration failed due to not enough started members";
    assert_error(follower.add(second, false), Code::Unknown, unstarted);
    other.remove(third.id).unwrap();
    let invalid = "etcdserver: given member URLs are invalid";
    assert_error(follower.add("http://127.0.0.1", false), Code::InvalidArgument, invalid);
    let not_found = "etcdserver: member not found";
    assert_error(follower.update(77, &["nothing"]), Code::NotFound, not_found);
    assert_error(follower.update(4, &["nothing"]), Code::InvalidArgument, invalid);
    let exists = "etcdserver: Peer URLs already exists";
    let of_leader = members[leader].peer_ur_ls[0].as_str();
    assert_error(follower.update(4, &[of_leader]), Code::FailedPrecondition, exists);
    follower.update(4, &[second]).unwrap();
    assert_eq!(other.members(true)[3].peer_ur_ls, [second]);
    let no_learner = "etcdserver: can only promote a learner member";
    assert_error(other.promote(4), Code::FailedPrecondition, no_learner);
    assert_error(other.promote(77), Code::NotFound, not_found);
    assert_eq!(other.remove(4).unwrap().members.len(), 3);
    assert_error(other.remove(4), Code::NotFound, not_found);

    let learner = follower.add(first, true).unwrap().member.unwrap();
    assert_eq!((learner.id, learner.is_learner), (6, true), "no number is given twice");
    let too_many = "etcdserver: too many learner members in cluster";
    assert_error(other.add(second, true), Code::FailedPrecondition, too_many);
    assert_error(other.add(first, true), Code::FailedPrecondition, exists);
    let behind = "etcdserver: can only promote a learner member which is in sync with leader";
    assert_error(other.promote(6), Code::FailedPrecondition, behind);
    other.remove(6).unwrap();
    for client in &clients {
        assert_eq!(client.members(true).len(), 3);
    }
}

/// Starts node 4 without the supervisor, with the settings of node 1. Returns it with its endpoint.
pub fn start_by_hand(cluster: &TestCluster, peer: &str) -> (Background, String) {
    let nodes = cluster.path().join("default/nodes");
    let text = std::fs::read_to_string(nodes.join("1/node.toml")).unwrap();
    let mut config: toml::Table = text.parse().unwrap();
    let directory = cluster.path().join("by-hand");
    std::fs::create_dir(&directory).unwrap();
    let grpc = free_address();
    let at = |name: &str| toml::Value::from(format!("unix:{}/{name}", directory.display()));
    config.insert("node".into(), 4.into());
    config.insert("directory".into(), directory.display().to_string().into());
    config.insert("peer".into(), format!("tcp:{peer}").into());
    config.insert("client".into(), at("client.sock"));
    config.insert("control".into(), at("control.sock"));
    config.insert("http".into(), free_address().into());
    config.insert("grpc".into(), grpc.clone().into());
    let other = |id: u64| {
        let socket = nodes.join(format!("{id}/peer.sock"));
        (id.to_string(), toml::Value::from(format!("unix:{}", socket.display())))
    };
    let join: toml::Table = (1..=3).map(other).collect();
    config.insert("join".into(), join.into());
    let path = directory.join("node.toml");
    std::fs::write(&path, config.to_string()).unwrap();
    let kvnode = |arguments: &[&str]| {
        let mut command = Command::new(KVNODE);
        command.args(arguments).arg("--config").arg(&path);
        Background::start(command)
    };
    assert_eq!(kvnode(&["init", "--join"]).wait_for_exit().code, 0);
    (kvnode(&["run"]), grpc)
}

pub fn wait_for_voter(cluster: &TestCluster, node: u64) {
    wait_until("the member does not vote", || {
        let list = cluster.json("member list");
        let members = list["members"].as_array().unwrap();
        members.iter().any(|member| member["node"] == node && member["role"] == "voter")
    });
}

/// As with etcd, the member is added first, and an operator then starts it on any machine.
#[test]
fn an_added_member_is_started_manually_and_becomes_a_voter() {
    let (cluster, clients) = start_with_clients(3);
    let peer = free_address();
    let url = format!("http://{peer}");
    wait_until("it is added", || clients[0].add(&url, false).is_ok());
    let (node, endpoint) = start_by_hand(&cluster, &peer);
    wait_for_voter(&cluster, 4);
    wait_until("it is known", || clients[1].members(true)[3].name == "node-4");
    let own = Client::connect(&endpoint);
    own.put("through the new one", "x").unwrap();
    assert_eq!(clients[0].get("through the new one", false).unwrap().count, 1);
    wait_until("it is removed", || clients[2].remove(4).is_ok());
    drop(node);
    assert_eq!(clients[0].members(true).len(), 3);
}

#[test]
fn a_learner_is_restricted_as_in_etcd_until_it_is_promoted() {
    let (cluster, clients) = start_with_clients(3);
    let peer = free_address();
    let url = format!("http://{peer}");
    wait_until("it is added", || clients[0].add(&url, true).is_ok());
    let (_node, endpoint) = start_by_hand(&cluster, &peer);
    wait_until("it is known", || clients[1].members(true)[3].name == "node-4");
    let own = Client::connect(&endpoint);
    wait_until("the node reports that it is a learner", || own.status().is_learner);
    let refused = "etcdserver: rpc not supported for learner";
    assert_error(own.put("", ""), Code::Unavailable, refused);
    assert_error(own.get("k", false), Code::Unavailable, refused);
    assert!(own.get("k", true).is_ok());
    clients[0].put("k", "of the voters").unwrap();
    wait_until("it has the key", || own.get("k", true).unwrap().count == 1);
    let path = "/etcdserverpb.Maintenance/Snapshot";
    let blobs: Vec<pb::SnapshotResponse> = own.answers(path, pb::SnapshotRequest {}, usize::MAX);
    let backup = cluster.path().join("backup.db");
    let whole: Vec<u8> = blobs.iter().flat_map(|it| it.blob.to_vec()).collect();
    std::fs::write(&backup, whole).unwrap();
    let backup = backup.to_str().unwrap();
    cluster.ok(&["--name", "copy", "snapshot", "restore", backup, "-n", "1"]);
    assert_eq!(cluster.ok("--name copy get k").trim(), "of the voters");
    wait_until("it is promoted", || clients[1].promote(4).is_ok());
    wait_until("the node is a full member", || own.get("k", false).is_ok());
    assert!(!own.status().is_learner);
}

/// With five members, the replacement may be added before the dead one is removed. With three, the
/// dead one must be removed first.
#[test]
fn a_dead_member_is_replaced_as_with_etcd() {
    let (cluster, clients) = start_with_clients(5);
    let leader = leader_index(&clients);
    let dead = (leader + 1) % 5;
    cluster.ok(&["node", "stop", &(dead + 1).to_string()]);
    let other = &clients[leader];
    let url = "http://127.0.0.1:1";
    wait_until("a member is added while another is down", || other.add(url, false).is_ok());
    // The supervisor can add a member too.
    assert_eq!(cluster.ok("member add -o name").trim(), "7");
    other.remove(dead as u64 + 1).unwrap();
    other.remove(6).unwrap();

    let (cluster, clients) = start_with_clients(3);
    let leader = leader_index(&clients);
    let (other, dead) = (&clients[leader], (leader + 1) % 3);
    wait_until("the cluster is healthy", || other.add(url, true).is_ok());
    other.remove(4).unwrap();
    cluster.ok(&["node", "stop", &(dead + 1).to_string()]);
    wait_until("the dead member is reported", || match other.add(url, false) {
        Ok(added) => {
            other.remove(added.member.unwrap().id).unwrap();
            false
        }
        Err(error) => error.message() == "etcdserver: unhealthy cluster",
    });
    other.remove(dead as u64 + 1).unwrap();
    other.add(url, false).unwrap();
}

/// The supervisor stops a node that a client has removed. It does not reuse the ids of members that
/// clients have added.
#[test]
fn the_supervisor_follows_membership_changes_by_clients() {
    let (cluster, clients) = start_with_clients(3);
    let leader = leader_index(&clients);
    let removed = (leader + 1) % 3;
    let id = removed as u64 + 1;
    let other = &clients[leader];
    wait_until("a member is added and removed", || other.add("http://127.0.0.1:1", true).is_ok());
    other.remove(4).unwrap();
    wait_until("it is removed", || other.remove(id).is_ok());
    wait_until("it is retired", || {
        let status = cluster.json("cluster status");
        let retired = status["retired"].as_array().unwrap();
        retired.iter().any(|it| it["node"] == id)
    });
    assert_eq!(cluster.ok("member add -o name").trim(), "5");
    assert_eq!(other.members(true).len(), 3);
    wait_until("it is known by name", || other.members(true)[2].name == "node-5");
}

/// A node that waited for the name would do so for five seconds, beyond the call's deadline.
#[test]
fn a_restarted_node_lists_a_member_that_has_never_started_at_once() {
    let (cluster, clients) = start_with_clients(1);
    wait_until("the cluster is unhealthy", || clients[0].add("http://127.0.0.1:1", true).is_ok());
    cluster.ok("node restart 1");
    let address = cluster.endpoint(1);
    let members = block_on(async {
        let client = etcd_client::Client::connect(&address).await;
        client.with_timeout(Duration::from_secs(3)).members(false).await
    });
    assert_eq!(members.unwrap().len(), 2);
}
