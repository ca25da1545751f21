//! The parts of a supervisor, without any process.

use std::rc::Rc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::cluster::Cluster;
use crate::events::EventLog;
use crate::leadership::Leadership;
use crate::metrics::Metrics;
use crate::nodes::{Nodes, Start};
use crate::state::StateFile;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::{Action, NodeStatus, Role, State};
use kvraft_host::observe::Registry;
use kvraft_types::{LogIndex, NodeId, Term};

pub fn leader(voters: &[u64], learners: &[u64], outgoing: &[u64]) -> NodeStatus {
    let ids = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect::<Vec<_>>();
    let json = serde_json::json!({
        "node": 1, "cluster": 1, "pid": 1, "role": "leader", "term": 1, "voted_for": null,
        "leader": 1, "first_index": 1, "last_index": 1, "durable_index": 1,
        "commit_index": 1, "applied_index": 1, "revision": 1, "keys": 0, "state_hash": "",
        "uptime_millis": 0, "log_bytes": 0, "segments": 1, "disk_full": false, "ready": true,
        "peers": [], "voters": ids(voters), "learners": ids(learners),
        "outgoing": ids(outgoing), "snapshot_index": null, "snapshot_bytes": 0,
        "transfer_target": null, "durability": "fsync", "build": "",
        "faults": 0, "faults_version": 0, "last_member": 0
    });
    serde_json::from_value(json).unwrap()
}

fn three_nodes() -> (Rc<Nodes>, UnboundedReceiver<Start>, TempDir) {
    let (home, (starts, requested)) = (TempDir::new().unwrap(), unbounded_channel());
    let directory = ClusterDirectory::at(home.path().join("a")).unwrap();
    directory.create().unwrap();
    let config = ClusterConfig::new("a".parse().unwrap(), 3);
    let (state, events) = (StateFile::new(&config, &directory), EventLog::open(&directory));
    let metrics = Metrics::new(&Registry::new("kvsupd").unwrap()).unwrap();
    let cluster = Cluster::new(directory, config, state.unwrap(), events.unwrap(), metrics);
    (Rc::new(Nodes::new(cluster.into(), starts)), requested, home)
}

#[test]
fn a_stop_overtakes_a_requested_start() {
    let (nodes, mut requested, _home) = three_nodes();
    nodes.transition(NodeId(2), |node, _| node.up());
    let (id, start, _) = requested.try_recv().unwrap();
    assert!(nodes.is_current_start(id, start));
    nodes.try_transition(id, |node, now| node.act(now, Action::Stop, Duration::ZERO)).unwrap();
    assert!(!nodes.is_current_start(id, start) && nodes.cluster.state().nodes[&id].stay_down);
    nodes.transition(id, |node, _| node.up());
    assert!(!nodes.is_current_start(id, start) && nodes.state_of(id) == Some(State::Starting));
}

#[test]
fn the_responding_leader_of_the_latest_term_leads() {
    let ((nodes, _, _home), (leader, term)) = (three_nodes(), Default::default());
    let part = Leadership { cluster: nodes.cluster.clone(), nodes, leader, term };
    for (id, role, term) in [(1, Role::Leader, 5), (2, Role::Leader, 4), (3, Role::Follower, 6)] {
        let (node, term) = (NodeId(id), Term(term));
        part.nodes.transition(node, |node, _| node.adopted(false));
        let mut status = self::leader(&[], &[], &[]);
        (status.node, status.role, status.term) = (node, role, term);
        part.record_leader_status(&status);
    }
    assert_eq!((part.leader.get(), part.term.get()), (Some(NodeId(1)), Term(5)));
    part.nodes.transition(NodeId(1), |node, _| node.seen_paused());
    assert_eq!([part.current(), part.view().leader], [None; 2]);
    part.update_leader();
    assert_eq!(part.current(), Some(NodeId(2)));
}

#[test]
fn the_most_advanced_report_says_who_joins_and_who_leaves() {
    use kvraft_control::MembershipIntent::{Joining, Leaving, Member};
    let (nodes, _, _home) = three_nodes();
    nodes.cluster.state_mut().reserve(&nodes.cluster.directory, NodeId(0)).unwrap();
    let standings = |voters: &[u64], learners: &[u64], last_member, commit_index| {
        let mut report = leader(voters, learners, &[]);
        report.last_member = NodeId(last_member);
        report.commit_index = LogIndex(commit_index);
        nodes.note_members(&report);
        [3, 4].map(|id| nodes.standing(NodeId(id)))
    };
    assert_eq!(standings(&[], &[], 0, 0), [Member, Joining], "no node knows any members");
    assert_eq!(standings(&[1, 2, 3], &[], 3, 5), [Member, Joining]);
    assert_eq!(standings(&[1, 2, 3], &[4], 4, 6), [Member, Member]);
    assert_eq!(standings(&[1, 2, 3], &[], 3, 2), [Member, Member], "this log has lost its end");
    assert_eq!(standings(&[1, 2], &[], 4, 9), [Leaving, Leaving]);
}
