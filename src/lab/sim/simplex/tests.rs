//! One replica of Simplex, and what it refuses.

use std::time::Duration;

use super::*;
use crate::node::Node;
use crate::schedule::CrashLoss;
use crate::{Algorithm, Simulate, SimulationOptions};
use kvraft_core_api::{Configuration, Consensus};
use kvraft_kv::protocol::{AdminRequest, AdminResult, LeaseRequest, Request, Response};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Operation, SessionId, SessionStamp};
use kvraft_replica::{Event, Output, PeerMessage, RepairVerdict};
use kvraft_simplex::Statement;
use kvraft_simplex::block::Header;
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{Instant, LeaseId, LogIndex, RequestId, Term};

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
    node.create_log(Some((&Configuration { voters, ..Default::default() }, &[]))).unwrap();
    node.open(Instant::default(), &setting, None).unwrap();
    if has_keys {
        node.replica.as_mut().unwrap().set_signer(Some(Box::new(keys(node.id))));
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
    proposal_of(command(operation))
}

fn proposal_of(command: Bytes) -> Event<Message> {
    let (view, justification) = (Term(2), Default::default());
    let header = Header { view, index: LogIndex(2), justification, reads: Vec::new() };
    let block = Block::new(header, vec![command]);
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
    let forward =
        PeerMessage::Forward { ticket, term: Term(2), request, timeout: TIMEOUT, trace: None };
    for (has_keys, event, reason) in [
        (false, proposal(harmless()), "no keys"),
        (true, Event::Peer { from: PEER, message: forward }, "forwards"),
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

/// Returns a node whose only block is committed, with a flipped bit in that block's command.
fn damaged_node() -> (Node<Simplex>, Entry) {
    let mut node = node(true);
    let proposal = proposal(harmless());
    let Event::Peer { message: PeerMessage::Consensus(message), .. } = &proposal else { panic!() };
    let block = message.blocks()[0].clone();
    handle(&mut node, proposal);
    let (view, hash) = (block.view(), block.hash());
    for statement in
        [Statement::Notarize { view, block: hash }, Statement::Finalize { view, block: hash }]
    {
        for from in [2, 3, 4].map(NodeId) {
            let message =
                PeerMessage::Consensus(Message::Vote(keys(from).vote(statement).unwrap()));
            handle(&mut node, Event::Peer { from, message });
        }
    }
    // This vote makes the commit durable.
    handle(&mut node, Event::Campaign);
    node.crash(CrashLoss::Nothing);
    let (files, bytes) = (node.disk.files(), command(harmless()));
    let (name, file) = files.iter().find(|(name, _)| name.ends_with(".seg")).unwrap();
    let offset = file.windows(bytes.len()).position(|it| it == bytes).unwrap();
    assert!(node.disk.flip_bit(name, offset as u64, 0));
    node.open(Instant::default(), &schedule().setting, None).unwrap();
    (node, block.entries().last().unwrap())
}

/// Returns true if the node has repaired its log after these answers.
fn is_repaired_by(node: &mut Node<Simplex>, answers: Vec<(u64, RepairVerdict)>) -> bool {
    for (from, verdict) in answers {
        let (index, applied_term) = (LogIndex(3), Term(2));
        let message = PeerMessage::RepairReply { index, verdict, applied_term, is_committed: true };
        handle(node, Event::Peer { from: NodeId(from), message });
    }
    !node.replica.as_ref().unwrap().is_repairing()
}

#[test]
fn a_damaged_entry_is_restored_only_from_two_equal_answers() {
    let (mut node, real) = damaged_node();
    let forged = Entry { payload: Payload::Command("forged".into()), ..real.clone() };
    let [real, forged] = [real, forged].map(RepairVerdict::Entry);
    assert!(!is_repaired_by(&mut node, vec![(2, forged.clone()), (2, forged), (3, real.clone())]));
    assert!(is_repaired_by(&mut node, vec![(4, real)]));
    assert_eq!(node.replica.unwrap().core().status().last_index, LogIndex(3));
}

#[test]
fn one_peer_cannot_make_a_node_remove_committed_entries() {
    let (mut node, _) = damaged_node();
    let compacted = RepairVerdict::CannotTell { compacted_to: LogIndex(9) };
    assert!(!is_repaired_by(&mut node, vec![(2, compacted.clone()), (3, RepairVerdict::Lacks)]));
    assert!(is_repaired_by(&mut node, vec![(4, compacted)]));
    let status = node.replica.unwrap().core().status();
    assert_eq!((status.last_index, status.term), (LogIndex(1), Term(3)), "the votes remain");
}

#[test]
fn a_forged_write_is_refused_from_a_client_and_from_a_proposer() {
    let (id, opened_at) = (SessionId(1), LogIndex(0));
    let session = Some(SessionStamp { id, sequence: 1, acknowledged: 0, opened_at });
    let operation = Operation::Put { key: "k".into(), value: "honest".into() };
    let mut forged = Simplex::sign_as_client(Command { session, operation }.encode()).to_vec();
    let value = forged.windows(6).position(|it| it == b"honest").unwrap();
    forged[value] ^= 1;
    let (mut node, ticket) = (node(true), RequestId(1));
    let request = Request::Write { command: forged.clone().into() };
    let outputs =
        handle(&mut node, Event::Client { ticket, request, timeout: TIMEOUT, trace: None });
    let [Output::Reply { response: Response::Refused { message, .. }, .. }] = &outputs[..] else {
        panic!("{outputs:?}")
    };
    assert!(message.contains("signature"), "{message}");
    let outputs = handle(&mut node, proposal_of(forged.into()));
    assert!(matches!(&outputs[..], [Output::PeerRejected { why, .. }] if why.contains("forged")));
}

#[test]
#[ignore = "slow"]
fn clients_outvote_a_deceiver_and_read_again_where_honest_nodes_differ() {
    let plan = SimulationOptions { nodes: (4, 4), duration: TIMEOUT * 3, ..Default::default() };
    let has_deceiver = |schedule: &Schedule| {
        schedule::liars(schedule).values().any(|lies| lies.contains(&Lie::DeceiveClients))
    };
    let schedules = (0..100).map(|seed| Algorithm::Bft.draw(seed, &plan)).filter(has_deceiver);
    let mut reports = schedules.map(|schedule| Algorithm::Bft.run_schedule(schedule, true));
    assert!(reports.any(|report| {
        assert_eq!(report.broken, None);
        report.story.iter().any(|line| line.to_string().contains("must read again"))
    }));
}
