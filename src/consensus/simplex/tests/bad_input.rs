//! Invalid messages and requests. Each is refused by name and changes nothing, and no flood of
//! valid ones uses unbounded memory.

use bytes::Bytes;
use kvraft_core_api::{Config, Consensus, Input, Proposal, Refusal, ToBytes};
use kvraft_simplex::block::{Header, Justification, MAX_NUMBER};
use kvraft_simplex::catch_up::Progress;
use kvraft_simplex::proposal::{MAX_BLOCK_BYTES, MAX_LOADED_VIEWS};
use kvraft_simplex::requests::Request;
use kvraft_simplex::{
    Block, Certificate, Digest, Evidence, HardState, Message, Statement, View, Vote,
};
use kvraft_types::{Instant, LogIndex, NodeId, Random, RequestId};

use crate::disk::Disk;
use crate::node::{Action, Node, POISON};
use crate::script::sign;

const NOW: Instant = Instant::from_millis(0);

/// Proposer of the first view.
const LIAR: NodeId = NodeId(3);

fn node() -> Node {
    let mut config = Config::new(NodeId(1), 7);
    config.max_uncommitted_bytes = 64 << 10;
    let mut node = Node::new(config, Disk::founding(4), u64::MAX);
    node.start(NOW);
    settle(&mut node);
    node
}

fn settle(node: &mut Node) -> Vec<Action> {
    while node.has_disk_work() {
        node.complete_disk_work(NOW);
    }
    std::mem::take(&mut node.actions)
}

fn nullify(view: u64) -> Statement {
    Statement::Nullify { view: view.into() }
}

fn certificate(statement: Statement, signers: &[u64]) -> Certificate {
    let votes = signers.iter().map(|id| sign(NodeId(*id), statement));
    Certificate { statement, signatures: votes.map(|vote| (vote.signer, vote.signature)).collect() }
}

/// Returns a block on the genesis, with the nullifications of all views before it.
fn block(view: u64, commands: Vec<Bytes>) -> Block {
    let skipped = (2..view).map(|view| certificate(nullify(view), &[2, 3, 4])).collect();
    let justification = Justification { skipped, ..Justification::default() };
    Block::new(
        Header { view: view.into(), index: LogIndex(2), justification, reads: vec![] },
        commands,
    )
}

fn proposal(block: Block) -> Message {
    let vote = sign(LIAR, Statement::Propose { view: block.view(), block: block.hash() });
    Message::Propose { vote, block }
}

fn with_justification(view: u64, change: impl FnOnce(&mut Justification)) -> Message {
    let mut header = block(view, vec![]).header().clone();
    change(&mut header.justification);
    proposal(Block::new(header, vec![]))
}

/// Returns invalid messages of the liar, each with a part of the reason for its refusal.
fn invalid_messages() -> Vec<(Message, &'static str)> {
    let (view, hash, first) = (2.into(), Digest([1; 32]), block(2, vec![]));
    let own = |statement| Message::Vote(sign(LIAR, statement));
    let certified = |statement, signers| Message::Certificate(certificate(statement, signers));
    let quorum = |statement| Some(certificate(statement, &[2, 3, 4]));
    let notarize = Statement::Notarize { view, block: hash };
    let huge = Bytes::from(vec![0; MAX_BLOCK_BYTES]);
    let late = 2 + MAX_LOADED_VIEWS.next_multiple_of(4);
    let evidence = |a, b| Message::Evidence(Box::new(Evidence { votes: [a, b] }));
    vec![
        (proposal(block(2, vec!["x=1".into(), POISON])), "invalid command"),
        (
            Message::Requests { committed: LogIndex(1), requests: vec![Request::Command(POISON)] },
            "invalid command",
        ),
        (Message::Sign(nullify(2)), "only what its own core asks for"),
        (
            Message::Vote(Vote { signer: NodeId(2), ..sign(LIAR, nullify(2)) }),
            "signature of node 2",
        ),
        (Message::Vote(sign(NodeId(2), nullify(2))), "the vote is that of node 2"),
        (own(nullify(1)), "precedes the first view"),
        (own(nullify(u64::MAX)), "implausibly large"),
        (own(Statement::Propose { view, block: hash }), "has no block"),
        (certified(nullify(2), &[2, 3]), "has 2 signatures, but needs 3"),
        (certified(nullify(2), &[2, 3, 9]), "signer 9"),
        (certified(nullify(MAX_NUMBER + 1), &[2, 3, 4]), "implausibly large"),
        (certified(Statement::Propose { view, block: hash }, &[2, 3, 4]), "has no certificate"),
        (proposal(block(3, vec![])), "the proposer of view 3 is node 4"),
        (Message::Propose { vote: sign(LIAR, notarize), block: first.clone() }, "another block"),
        (proposal(block(2, vec![huge.clone()])), "bytes of requests; the limit is 4194304"),
        (proposal(block(late, vec!["x".into()])), "bytes of requests; the limit is 0"),
        (with_justification(6, |it| drop(it.skipped.remove(1))), "without a nullification"),
        (with_justification(6, |it| it.skipped.reverse()), "without a nullification"),
        (with_justification(6, |it| it.parent = quorum(nullify(5))), "no notarized parent"),
        (with_justification(2, |it| it.parent = quorum(notarize)), "no notarized parent"),
        (with_justification(6, |it| it.finalized = quorum(notarize)), "no finalization"),
        (Message::Blocks { blocks: vec![first.clone()], notarization: None }, "its notarization"),
        (
            Message::Blocks { blocks: vec![first], notarization: quorum(notarize) },
            "its notarization",
        ),
        (
            Message::Requests { committed: LogIndex(1), requests: vec![Request::Command(huge)] },
            "fits in no block",
        ),
        (Message::Fetch { from: LogIndex(u64::MAX), view }, "implausibly large"),
        (Message::FetchSnapshot { index: LogIndex(1), offset: u64::MAX }, "implausibly large"),
        (evidence(sign(NodeId(2), notarize), sign(NodeId(2), nullify(2))), "no contradiction"),
        (evidence(sign(NodeId(9), notarize), sign(NodeId(9), nullify(2))), "is no voter"),
    ]
}

#[test]
fn an_invalid_message_is_refused_by_name_and_changes_nothing() {
    let stranger = (NodeId(9), (Message::Vote(sign(NodeId(9), nullify(2))), "not a voter"));
    for (sender, (message, reason)) in
        invalid_messages().into_iter().map(|it| (LIAR, it)).chain([stranger])
    {
        let mut node = node();
        let before = node.core.clone();
        node.receive(NOW, sender, message);
        match &settle(&mut node)[..] {
            [Action::Rejected { from, why }] if *from == sender => {
                assert!(why.contains(reason), "{why}")
            }
            _ => panic!("not refused: {reason}"),
        }
        assert!(node.core == before, "{reason}");
    }
}

#[test]
fn a_replayed_message_changes_nothing() {
    let (mut node, first) = (node(), block(2, vec!["x=1".into()]));
    let (view, block) = (first.view(), first.hash());
    let statements = [Statement::Notarize { view, block }, Statement::Finalize { view, block }];
    let votes = statements.map(|statement| Message::Vote(sign(LIAR, statement)));
    let certificates = statements.map(|it| Message::Certificate(certificate(it, &[2, 3, 4])));
    let mut play = || {
        for message in [proposal(first.clone())].iter().chain(&votes).chain(&certificates) {
            node.receive(NOW, LIAR, message.clone());
        }
        (settle(&mut node).len(), node.machine.index)
    };
    assert_eq!(play().1, LogIndex(3));
    assert_eq!(play(), (0, LogIndex(3)));
}

#[test]
fn damaged_bytes_cause_no_panic() {
    let random = &mut Random::from_seed(1);
    let small = invalid_messages().into_iter().map(|(message, _)| message.encode());
    for bytes in
        small.filter(|bytes| bytes.len() < 10_000).chain([proposal(block(6, vec![])).encode()])
    {
        assert!((0..bytes.len()).all(|length| Message::decode(&bytes[..length]).is_none()));
        assert_eq!(Message::decode(&[&bytes[..], &[0]].concat()), None);
        for _ in 0..300 {
            let mut damaged = bytes.clone();
            damaged[random.below(bytes.len().min(60) as u64) as usize] = random.bits() as u8;
            // Past the keyring, since a liar can sign anything in its own name.
            if let Some(message) = Message::decode(&damaged) {
                let mut node = node();
                node.step(NOW, Input::Receive { from: LIAR, message });
                settle(&mut node);
            }
        }
    }
}

#[test]
fn the_largest_numbers_cause_no_panic() {
    let (mut node, max) = (node(), u64::MAX.into());
    let progress = Progress { view: max, notarized: max, finalized: 0.into(), gap: Some(max) };
    node.receive(NOW, LIAR, Message::Progress(progress));
    node.receive(NOW, LIAR, Message::Fetch { from: LogIndex(MAX_NUMBER), view: max });
    node.receive(NOW, LIAR, Message::Certificate(certificate(nullify(MAX_NUMBER), &[2, 3, 4])));
    node.step(NOW, Input::Read { ticket: RequestId(1) });
    node.step(Instant::from_millis(60_000), Input::Elapsed);
    assert_eq!(node.core.unwrap().status().term.0, MAX_NUMBER + 1);
}

#[test]
fn a_flood_of_a_liar_uses_limited_memory_and_displaces_no_request() {
    let mut node = node();
    let mut flood = |numbers: std::ops::Range<u64>| {
        for number in numbers {
            let command = Bytes::from(format!("{number:0100}"));
            let requests = vec![Request::Command(command.clone())];
            node.receive(NOW, LIAR, Message::Requests { committed: LogIndex(1), requests });
            node.receive(NOW, LIAR, Message::Vote(sign(LIAR, nullify(number))));
            node.receive(NOW, LIAR, proposal(block(2, vec![command])));
        }
        settle(&mut node);
        postcard::to_stdvec(node.core.as_ref().unwrap()).unwrap().len()
    };
    assert_eq!(flood(2..1000), flood(1000..3000));
    let proposals = vec![Proposal { ticket: RequestId(1), command: "x=1".into() }];
    node.step(NOW, Input::Propose(proposals));
    node.receive(NOW, LIAR, Message::Certificate(certificate(nullify(2), &[2, 3, 4])));
    node.receive(NOW, LIAR, Message::Certificate(certificate(nullify(3), &[2, 3, 4])));
    settle(&mut node);
    let own = node.disk.blocks().next().expect("node 1 proposes in view 4");
    assert_eq!(own.commands()[1], "x=1");
}

/// Begins a read, and returns the nonce of its round.
fn begin_read(node: &mut Node, now: Instant, ticket: u64) -> Digest {
    node.step(now, Input::Read { ticket: RequestId(ticket) });
    let nonce = settle(node).into_iter().find_map(|action| match action {
        Action::Sent { message: Message::WhichView { nonce }, .. } => Some(nonce),
        _ => None,
    });
    nonce.expect("the node asks its peers")
}

/// Returns true if the node serves a read after these answers.
fn is_served_after(node: &mut Node, now: Instant, nonce: Digest, answers: &[(u64, u64)]) -> bool {
    for &(from, view) in answers {
        node.receive(now, NodeId(from), Message::InView { nonce, view: view.into() });
    }
    settle(node).iter().any(|action| matches!(action, Action::Read { .. }))
}

#[test]
fn a_read_counts_each_voter_once_and_only_for_its_own_round() {
    let mut node = node();
    let first = begin_read(&mut node, NOW, 1);
    let useless = [(3, 2), (3, 2), (9, 2), (4, u64::MAX)];
    assert!(!is_served_after(&mut node, NOW, first, &useless));
    assert!(is_served_after(&mut node, NOW, first, &[(2, 2)]));
    let second = begin_read(&mut node, NOW, 2);
    assert!(!is_served_after(&mut node, NOW, first, &[(2, 2), (3, 2), (4, 2)]));
    assert!(is_served_after(&mut node, NOW, second, &[(2, 2), (3, 2)]));
}

#[test]
fn slow_reads_leave_only_one_nonce_for_a_stalled_log() {
    let mut node = node();
    for round in 0..10 {
        let [begin, end] = [round, round + 1].map(|it| Instant::from_millis(it * 3000));
        let nonce = begin_read(&mut node, begin, round);
        node.step(end, Input::Elapsed);
        assert!(is_served_after(&mut node, end, nonce, &[(2, 2), (3, 2)]));
    }
    assert_eq!(
        node.core.unwrap().status().uncommitted_bytes,
        Request::Read(Digest([0; 32])).size()
    );
}

#[test]
fn requests_that_cannot_be_served_are_refused() {
    let (mut node, ticket) = (node(), RequestId(1));
    let write =
        |bytes, fill| Input::Propose(vec![Proposal { ticket, command: vec![fill; bytes].into() }]);
    let mut refusal = |input| {
        node.step(NOW, input);
        settle(&mut node).into_iter().find_map(|action| match action {
            Action::Refused { why, .. } => Some(why),
            _ => None,
        })
    };
    let changes = Vec::new();
    for input in [
        write(MAX_BLOCK_BYTES, 0),
        Input::Transfer { ticket, to: None },
        Input::ChangeMembership { ticket, changes },
    ] {
        assert!(matches!(refusal(input), Some(Refusal::Invalid(_))));
    }
    assert_eq!(refusal(write(40 << 10, 1)), None);
    assert_eq!(refusal(write(40 << 10, 2)), Some(Refusal::Busy));
}

#[test]
fn the_hard_states_of_the_two_algorithms_cannot_be_confused() {
    use kvraft_consensus::raft;
    assert_eq!(HardState::from_bytes(&raft::HardState::default().to_bytes()), None);
    assert_eq!(raft::HardState::from_bytes(&HardState::default().to_bytes()), None);
}

#[test]
fn a_node_whose_disk_hangs_uses_limited_memory() {
    let (mut node, mut parent) = (node(), None::<Block>);
    let mut sizes = Vec::new();
    for view in (200..1000).map(View::from) {
        let proven = |kind: fn(View, Digest) -> Statement| {
            parent.as_ref().map(|it| certificate(kind(it.view(), it.hash()), &[2, 3, 4]))
        };
        let justification = Justification {
            parent: proven(|view, block| Statement::Notarize { view, block }),
            finalized: proven(|view, block| Statement::Finalize { view, block }),
            skipped: Vec::new(),
        };
        let next = match &parent {
            Some(it) => {
                let header =
                    Header { view, index: it.last_index().next(), justification, reads: vec![] };
                Block::new(header, Vec::new())
            }
            None => block(view.0, Vec::new()),
        };
        let proposer = NodeId(view.0 % 4 + 1);
        let vote = sign(proposer, Statement::Propose { view, block: next.hash() });
        node.receive(NOW, proposer, Message::Propose { vote, block: next.clone() });
        sizes.push(postcard::to_stdvec(node.core.as_ref().unwrap()).unwrap().len());
        parent = Some(next);
    }
    assert!(sizes[799] < sizes[99] * 11 / 10, "{} and {} bytes", sizes[99], sizes[799]);
    assert!(node.core.unwrap().status().last_index > LogIndex(10));
}
