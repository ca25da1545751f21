use super::*;
use kvraft_config::{Durability, SlowMotion, Transport};
use kvraft_health::Condition;
use kvraft_schema::control_capnp as schema;
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

pub(crate) fn report() -> NodeStatus {
    NodeStatus {
        node: NodeId(3),
        cluster: ClusterId(u64::MAX),
        pid: 77,
        role: Role::Leader,
        term: Term(5),
        voted_for: Some(NodeId(3)),
        leader: None,
        first_index: LogIndex(1),
        last_index: LogIndex(9),
        durable_index: LogIndex(8),
        commit_index: LogIndex(7),
        applied_index: LogIndex(6),
        revision: Revision(4),
        keys: 2,
        state_hash: "00ff".into(),
        uptime_millis: 1234,
        log_bytes: 1 << 40,
        segments: 2,
        disk_full: true,
        ready: true,
        peers: vec![PeerStatus {
            node: NodeId(1),
            match_index: LogIndex(6),
            next_index: LogIndex(7),
            state: "probe".into(),
            silent_millis: None,
        }],
        voters: vec![NodeId(1), NodeId(3)],
        learners: vec![NodeId(4)],
        outgoing: vec![NodeId(2)],
        snapshot_index: Some(LogIndex(5)),
        snapshot_bytes: 1 << 33,
        transfer_target: Some(NodeId(1)),
        faults: 2,
        faults_version: 9,
        last_member: NodeId(6),
        snapshots_installed: 4,
        links: vec![LinkTraffic {
            peer: NodeId(1),
            connected: true,
            sent_messages: 1,
            sent_bytes: 2,
            deliveries: 3,
            delivery_micros: 4,
            dropped: 5,
            faulted: 6,
            under_way: 7,
        }],
        served: ServedRequests { reads: 1, writes: 2, failed: 3, commits: 4, commit_micros: 5 },
        durability: Durability::FsyncDropUnsynced,
        build: "0.1.0".into(),
        condition: None,
    }
}

fn cluster() -> ClusterStatus {
    let address = |name: &str| format!("unix:/c/nodes/3/{name}.sock").parse().unwrap();
    ClusterStatus {
        name: "default".into(),
        network: Default::default(),
        cluster: ClusterId(12),
        directory: "/c".into(),
        transport: Transport::Tcp,
        durability: Durability::None,
        supervisor_pid: 4,
        http_address: "127.0.0.1:9".parse().unwrap(),
        leader: Some(NodeId(3)),
        term: Term(5),
        ready: true,
        foreground: true,
        since_millis: 5,
        nodes: vec![NodeState {
            node: NodeId(3),
            state: State::CrashLooping,
            pid: None,
            since_millis: 7,
            restarts: 8,
            last_exit: Some("exit code 1".into()),
            client: address("client"),
            peer: address("peer"),
            control: address("control"),
            http: "127.0.0.1:10".parse().unwrap(),
            grpc: Some("127.0.0.1:11".parse().unwrap()),
            log: "/c/nodes/3/node.log".into(),
            adopted: true,
            next_start_millis: Some(11),
            problem: Some("died".into()),
            report: Some(report()),
            report_millis: Some(6),
            intent: MembershipIntent::Leaving,
            progress: Some("waits".into()),
        }],
        retired: vec![Retired { node: NodeId(2), since_millis: 3, purged: true }],
        faults: 3,
        slow: SlowMotion(20),
        build: "0.1.0".into(),
        health: HealthReport::default(),
        active_faults: Vec::new(),
        without_data: Vec::new(),
    }
}

#[test]
fn a_cluster_status_survives_the_wire_and_json() {
    let before = cluster();
    let mut message = capnp::message::Builder::new_default();
    before.write(message.init_root());
    let read = message.get_root_as_reader::<schema::cluster_status::Reader<'_>>().unwrap();
    assert_eq!(ClusterStatus::read(read).unwrap(), before);
    let json = serde_json::to_string(&before).unwrap();
    assert!(json.contains(r#""state":"crash-looping""#), "{json}");
    assert_eq!(serde_json::from_str::<ClusterStatus>(&json).unwrap(), before);
}

#[test]
fn health_is_in_the_response_but_not_in_the_json_of_a_status() {
    let mut status = ClusterStatus { without_data: vec![NodeId(3)], ..cluster() };
    status.health = health::judge_with_faults(&status);
    assert!(!status.health.problems.is_empty());
    let mut message = capnp::message::Builder::new_default();
    status.write_response(message.init_root());
    let read = ClusterStatus::read_response(message.get_root_as_reader().unwrap());
    assert_eq!(read.unwrap(), status);
    assert_eq!(json::encode(&status), json::encode(&cluster()));

    let condition = Some(Condition { lacks_memory: true, ..Condition::default() });
    let status = NodeStatus { condition, ..report() };
    let mut message = capnp::message::Builder::new_default();
    status.write_response(message.init_root());
    assert_eq!(NodeStatus::read_response(message.get_root_as_reader().unwrap()).unwrap(), status);
    assert_eq!(json::encode(&status), json::encode(&report()));
}

#[test]
fn the_kind_of_a_refusal_does_not_depend_on_its_sentence() {
    let kind =
        |why: &str, word: &str| match client::refused_with_kind(Ok(why.into()), Ok(word.into())) {
            Err(ControlError::Refused(refusal)) => Some(refusal.kind),
            _ => None,
        };
    assert_eq!(kind("other words", "no-such-node"), Some(RefusalKind::NoSuchNode));
    assert_eq!(kind("other words", "guarded"), Some(RefusalKind::Guarded));
    assert_eq!(kind("there is no node 9", "of-a-newer-version"), Some(RefusalKind::Other));
    assert_eq!(kind("", ""), None);
}

#[test]
fn absent_fields_round_trip() {
    let mut before = cluster();
    let node = &mut before.nodes[0];
    (node.last_exit, node.next_start_millis, node.problem) = (None, None, None);
    (node.report, node.report_millis, node.pid) = (None, None, Some(1));
    (node.intent, node.progress) = (MembershipIntent::Member, None);
    let mut message = capnp::message::Builder::new_default();
    before.write(message.init_root());
    let read = message.get_root_as_reader::<schema::cluster_status::Reader<'_>>().unwrap();
    assert_eq!(ClusterStatus::read(read).unwrap(), before);
}

#[test]
fn every_state_and_action_round_trips() {
    for state in State::ALL {
        assert_eq!(State::from(schema::node_state::State::from(*state)), *state);
        assert_eq!(state.as_str().parse(), Ok(*state));
    }
    for intent in MembershipIntent::ALL {
        assert_eq!(MembershipIntent::from(schema::node_state::Standing::from(*intent)), *intent);
    }
    for action in Action::ALL {
        assert_eq!(Action::from(schema::supervisor::Action::from(*action)), *action);
    }
    assert_eq!(
        "kil".parse::<Action>().unwrap_err(),
        "`kil` is not one of start, stop, kill, pause, resume, restart"
    );
}

#[test]
fn the_error_for_an_unknown_value_names_its_field() {
    let mut message = capnp::message::Builder::new_default();
    {
        let mut status = message.init_root::<schema::node_status::Builder<'_>>();
        report().write(status.reborrow());
        status.set_role("emperor");
    }
    let read = message.get_root_as_reader::<schema::node_status::Reader<'_>>().unwrap();
    let error = NodeStatus::read(read).unwrap_err().to_string();
    assert!(error.contains("role") && error.contains("emperor"), "{error}");
}
