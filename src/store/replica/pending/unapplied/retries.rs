//! Tests of retries in a group of three nodes whose network may drop any message.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::{Event, Options, Output, PeerMessage, Replica};
use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{Config, Configuration};
use kvraft_kv::protocol::{Request, Response};
use kvraft_kv::{Command, Operation, Outcome, SessionId, SessionStamp};
use kvraft_storage::{Identity, MemoryDisk, SegmentLog};
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, RequestId};

const CLUSTER: ClusterId = ClusterId(7);
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a put command that belongs to a session.
fn command() -> Bytes {
    let (id, opened_at) = (SessionId(1), LogIndex(0));
    let stamp = SessionStamp { id, sequence: 1, acknowledged: 0, opened_at };
    let operation = Operation::Put { key: "k".into(), value: "v".into() };
    Command { session: Some(stamp), operation }.encode()
}

struct Group {
    now: Instant,
    nodes: BTreeMap<NodeId, (Replica<Raft, MemoryDisk>, MemoryDisk)>,
    network: VecDeque<(NodeId, NodeId, PeerMessage<Message>)>,
    answers: BTreeMap<RequestId, Response>,
}

impl Group {
    /// Creates a group in which node 1 leads and the others know it.
    fn new() -> Group {
        let now = Instant::from_millis(1);
        let voters = (1..=3).map(NodeId).collect();
        let initial = Configuration { voters, ..Configuration::default() };
        let node = |id| {
            let mut disk = MemoryDisk::new();
            SegmentLog::create(&mut disk, Identity { cluster: CLUSTER, node: id }, &initial, &[])
                .unwrap();
            let options = Options::new(CLUSTER, Config::new(id, id.0));
            (id, (Replica::open(now, options, disk.handle()).unwrap().0, disk))
        };
        let nodes = (1..=3).map(NodeId).map(node).collect();
        let (network, answers) = Default::default();
        let mut group = Group { now, nodes, network, answers };
        group.turn(NodeId(1), Event::Campaign);
        group.deliver(|_, _| true);
        group.heartbeat();
        group
    }

    fn turn(&mut self, id: NodeId, event: Event<Message>) {
        let mut event = Some(event);
        while let Some(next) = event.take() {
            let (replica, disk) = self.nodes.get_mut(&id).unwrap();
            replica.handle(self.now, next);
            for output in replica.finish_turn(self.now).unwrap() {
                match output {
                    Output::Send { to, message } => self.network.push_back((id, to, message)),
                    Output::Reply { ticket: request_id, response } => {
                        assert_eq!(
                            self.answers.insert(request_id, response),
                            None,
                            "answered twice"
                        );
                    }
                    _ => {}
                }
            }
            event = disk.has_completions().then_some(Event::Disk);
        }
    }

    /// Delivers the messages that `arrives` accepts, and the messages that result from them.
    fn deliver(&mut self, arrives: impl Fn(NodeId, &PeerMessage<Message>) -> bool) {
        while let Some((from, to, message)) = self.network.pop_front() {
            if arrives(to, &message) {
                self.turn(to, Event::Peer { from, message });
            }
        }
    }

    /// Lets one second pass with heartbeats, so that no follower starts an election.
    fn heartbeat(&mut self) {
        for _ in 0..40 {
            self.now = self.now + Duration::from_millis(25);
            (1..=3).for_each(|id| self.turn(NodeId(id), Event::Elapsed));
            self.deliver(|_, _| true);
        }
    }

    fn ask(&mut self, id: u64, request_id: u64, command: &Bytes) {
        let request = Request::Write { command: command.clone() };
        let request_id = RequestId(request_id);
        self.turn(
            NodeId(id),
            Event::Client { ticket: request_id, request, timeout: TIMEOUT, trace: None },
        );
    }

    fn last_index(&self, id: u64) -> LogIndex {
        self.nodes[&NodeId(id)].0.status().consensus.last_index
    }

    fn outcome(&self, request_id: u64) -> Outcome {
        match self.answers.get(&RequestId(request_id)) {
            Some(Response::Written(outcome)) => Outcome::decode(outcome).unwrap(),
            other => panic!("request {request_id}: {other:?}"),
        }
    }
}

/// Delivers only requests to the leader.
fn only_requests(_: NodeId, message: &PeerMessage<Message>) -> bool {
    matches!(message, PeerMessage::Forward { .. } | PeerMessage::ForwardQuestion { .. })
}

#[test]
fn a_retry_through_any_node_waits_for_the_existing_entry() {
    let mut group = Group::new();
    let command = command();
    group.ask(2, 1, &command);
    group.deliver(only_requests);
    let appended = group.last_index(1);
    for (request_id, node) in [(2, 1), (3, 2), (4, 3), (5, 3)] {
        group.ask(node, request_id, &command);
        group.deliver(only_requests);
        assert_eq!(group.last_index(1), appended, "asked through node {node}");
    }
    group.heartbeat();
    let first = group.outcome(1);
    (2..=5).for_each(|request_id| assert_eq!(group.outcome(request_id), first));
}

/// The new leader has the entry, but does not know yet that it is committed.
#[test]
fn a_retry_waits_for_the_entry_of_an_earlier_leader() {
    let mut group = Group::new();
    let command = command();
    group.ask(1, 1, &command);
    // Node 2 receives the entry, but its response is lost.
    group.deliver(|to, _| to == NodeId(2));
    let appended = group.last_index(2);
    assert_eq!(appended, group.last_index(1));
    group.turn(NodeId(2), Event::Campaign);
    let is_about_votes = |_, message: &PeerMessage<Message>| {
        let PeerMessage::Consensus(message) = message else { return false };
        !matches!(message, Message::AppendEntries { .. })
    };
    group.deliver(is_about_votes);
    let opened = group.last_index(2);
    assert!(opened > appended, "the node leads and has appended its first entry");
    for request_id in 2..=4 {
        group.ask(2, request_id, &command);
        assert_eq!(group.last_index(2), opened, "retry {request_id}");
    }
    group.heartbeat();
    let first = group.outcome(1);
    (2..=4).for_each(|request_id| assert_eq!(group.outcome(request_id), first));
}
