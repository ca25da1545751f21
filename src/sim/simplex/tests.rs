//! One replica of Simplex, and what it refuses.

use bytes::Bytes;

use super::*;
use crate::node::Node;
use crate::schedule::CrashLoss;
use crate::{Algorithm, SimulationOptions};
use kvraft_consensus::Configuration;
use kvraft_consensus::types::{Instant, LeaseId, LogIndex, RequestId, Term};
use kvraft_engine::kv::version::LATEST_VERSION;
use kvraft_engine::kv::{Command, Operation};
use kvraft_engine::replica::{
    AdminRequest, AdminResult, Event, LeaseRequest, Output, PeerMessage, Request, Response,
};
use kvraft_engine::storage::LogError;
use kvraft_simplex::Statement;
use kvraft_simplex::block::Header;

/// Proposer of the first view.
const PEER: NodeId = NodeId(3);

const TIMEOUT: Duration = Duration::from_secs(1);

fn schedule() -> Schedule {
    Algorithm::Bft.draw(1, &SimulationOptions { nodes: (4, 4), ..Default::default() })
}

fn keys(id: NodeId) -> Keyring<Checksums> {
    Keyring::new(id, Checksums(id), EnabledBug::none())
}

fn node(has_keys: bool) -> Node<Simplex> {
    let setting = schedule().setting;
    let mut node = Node::<Simplex>::new(NodeId(1), 1, &setting);
    let voters = (1..=4).map(NodeId).collect();
    node.create_log(Some(&Configuration { voters, ..Default::default() })).unwrap();
    node.open(Instant::default(), &setting).unwrap();
    if has_keys {
        node.replica.as_mut().unwrap().set_signer(Box::new(keys(node.id)));
    }
    handle(&mut node, Event::Elapsed);
    node
}

/// Returns the outputs of an event, and of the disk operations that follow from it.
fn handle(node: &mut Node<Simplex>, event: Event<Message>) -> Vec<Output<Message>> {
    let (now, replica) = (node.clock.local(Instant::default()), node.replica.as_mut().unwrap());
    let (mut next, mut outputs) = (Some(event), Vec::new());
    while let Some(event) = next {
        replica.handle(now, event);
        outputs.extend(replica.finish_turn(now).unwrap());
        next = node.disk.step().then_some(Event::Disk);
    }
    outputs
}

fn command(operation: Operation) -> Bytes {
    Command { session: None, operation }.encode()
}

fn proposal(operation: Operation) -> Event<Message> {
    let (view, justification) = (Term(2), Default::default());
    let header = Header { view, index: LogIndex(2), justification, reads: Vec::new() };
    let block = Block::new(header, vec![command(operation)]);
    let vote = keys(PEER).vote(Statement::Propose { view, block: block.hash() }).unwrap();
    Event::Peer { from: PEER, message: PeerMessage::Consensus(Message::Propose { vote, block }) }
}

fn harmless() -> Operation {
    Operation::Compact { revision: 1.into() }
}

#[test]
fn a_replica_votes_only_for_commands_that_it_has_checked() {
    let mut node = node(true);
    let outputs = handle(&mut node, proposal(Operation::RaiseVersion { to: LATEST_VERSION + 1 }));
    assert!(matches!(&outputs[..], [Output::PeerRejected { why, .. }] if why.contains("upgrades")));
    let outputs = handle(&mut node, proposal(harmless()));
    let is_vote = |it: &Output<_>| {
        matches!(it, Output::Send { message: PeerMessage::Consensus(Message::Vote(_)), .. })
    };
    assert_eq!(outputs.iter().filter(|it| is_vote(it)).count(), 3);
}

#[test]
fn a_replica_believes_nothing_that_it_cannot_verify() {
    let (ticket, request) = (RequestId(1), Request::Write { command: command(harmless()) });
    let relay =
        PeerMessage::Relay { ticket, term: Term(2), request, timeout: TIMEOUT, trace: None };
    for (has_keys, event, reason) in [
        (false, proposal(harmless()), "no keys"),
        (true, Event::Peer { from: PEER, message: relay }, "relays"),
    ] {
        let outputs = handle(&mut node(has_keys), event);
        let [Output::PeerRejected { why, .. }] = &outputs[..] else { panic!("{outputs:?}") };
        assert!(why.contains(reason), "{why}");
    }
}

#[test]
fn unsupported_requests_are_refused_by_name() {
    let (mut node, ticket) = (node(true), RequestId(1));
    let client = |request| Event::Client { ticket, request, timeout: TIMEOUT, trace: None };
    let operator = |order| Event::Order { ticket, order, timeout: TIMEOUT };
    let put = command(Operation::Put { key: "k".into(), value: "v".into() });
    for (event, reason) in [
        (client(Request::Write { command: put }), "writes without a session"),
        (client(Request::Lease { id: LeaseId(1), ask: LeaseRequest::KeepAlive }), "leases"),
        (operator(AdminRequest::TakeSnapshot), "snapshots on request"),
        (operator(AdminRequest::Transfer { to: None }), "there is no leader"),
        (operator(AdminRequest::ChangeMembership { changes: Vec::new() }), "are fixed"),
    ] {
        match &handle(&mut node, event)[..] {
            [Output::Reply { response: Response::Refused { message, .. }, .. }]
            | [Output::OrderDone { result: AdminResult::Refused { message, .. }, .. }] => {
                assert!(message.contains(reason), "{message}");
            }
            outputs => panic!("{reason}: {outputs:?}"),
        }
    }
}

#[test]
fn a_damaged_log_is_refused_and_not_repaired() {
    let mut node = node(true);
    handle(&mut node, proposal(harmless()));
    handle(&mut node, Event::Campaign);
    node.crash(CrashLoss::Nothing);
    let files = node.disk.files();
    let (name, bytes) = files.iter().find(|(name, _)| name.ends_with(".seg")).unwrap();
    let header = bytes.windows(8).position(|it| it == b"simplex\x01").unwrap();
    assert!(node.disk.flip_bit(name, header as u64, 0));
    let opened = node.open(Instant::default(), &schedule().setting);
    assert!(matches!(opened, Err(LogError::Corrupt { .. })), "{opened:?}");
}
