//! The parts of a replica, each without a core or a log.

use super::*;
use crate::context::Context;
use kvraft_config::quota::Quota;
use kvraft_core_api::{Entry, Input, Payload, Refusal};
use kvraft_kv::protocol::AdminResult;
use kvraft_kv::version::LATEST_VERSION;

/// Returns the context of node 1, which leads three voters at this version of the state machine.
pub fn leader(version: u16) -> Context<Raft> {
    let options = Options::new(ClusterId(7), Config::new(NodeId(1), 7));
    let mut cx = Context::new(Instant::default(), options);
    (cx.leader, cx.proposal_target, cx.room) = (Some(cx.id), Some(cx.id), u64::MAX);
    cx.configuration.voters = [1, 2, 3].map(NodeId).into();
    (2..=version).for_each(|to| apply(&mut cx, Operation::RaiseVersion { to }));
    cx
}

pub fn apply(cx: &mut Context<Raft>, operation: Operation) {
    let payload = Payload::Command(cx.state.encode_write(operation));
    cx.state.apply(&Entry { index: cx.state.index().next(), term: cx.term, payload });
}

pub fn proposed(cx: &Context<Raft>) -> Vec<Operation> {
    cx.proposals
        .iter()
        .map(|it| {
            cx.state
                .decode_write(&it.command, kvraft_kv::limits::RequestLimits::FIXED)
                .unwrap()
                .unwrap()
                .0
        })
        .collect()
}

fn requested_read(cx: &mut Context<Raft>) -> RequestId {
    let Some(Input::Read { ticket }) = cx.inputs.pop_front() else { panic!("no read") };
    ticket
}

#[test]
fn an_upgrade_waits_for_the_report_of_every_member() {
    let cx = &mut leader(1);
    let mut upgrade = upgrade::Upgrade::starting_at(cx.now, TIMEOUT);
    for node in [2, 9, 3] {
        assert_eq!(proposed(cx), []);
        upgrade.on_supported_version(cx, NodeId(node), LATEST_VERSION);
        upgrade.maintain(cx);
    }
    assert_eq!(proposed(cx), [Operation::RaiseVersion { to: 2 }]);
}

#[test]
fn the_barrier_is_requested_again_after_a_refusal_and_passed_at_its_index() {
    let cx = &mut leader(1);
    let mut router = router::Router::new(&cx.options);
    router.barrier.request(cx);
    let first = requested_read(cx);
    router.refused(cx, first, Refusal::Busy);
    router.barrier.request(cx);
    let second = requested_read(cx);
    router.read_confirmed(cx, second, LogIndex(1));
    assert!(!router.barrier.is_passed(cx));
    apply(cx, Operation::RaiseVersion { to: 2 });
    assert!(router.barrier.is_passed(cx));
}

#[test]
fn the_lessor_revokes_only_after_its_leadership_is_confirmed() {
    let (cx, mut lessor, id) = (&mut leader(LATEST_VERSION), lessor::Lessor::default(), LeaseId(4));
    apply(cx, Operation::LeaseGrant { id, ttl: 2 });
    for _ in 0..50 {
        cx.now = cx.now + Duration::from_millis(100);
        assert!(lessor.maintain(cx, false));
        lessor.propose(cx);
    }
    assert_eq!(proposed(cx), []);
    assert!(lessor.expiry_confirmed(requested_read(cx), cx.state.index()));
    lessor.propose(cx);
    assert_eq!(proposed(cx), [Operation::LeaseRevoke { id }]);
}

#[test]
fn refused_writes_raise_one_alarm() {
    let (cx, mut guard) = (&mut leader(LATEST_VERSION), quota::QuotaGuard::of(Quota::Bytes(1)));
    for _ in 0..2 {
        assert!(guard.check(cx, &Operation::LeaseGrant { id: LeaseId(1), ttl: 5 }).is_err());
        guard.maintain_alarm(cx);
    }
    assert!(matches!(proposed(cx)[..], [Operation::Alarm(_)]));
}

#[test]
fn a_forwarded_write_is_new_only_once_and_only_in_a_term_of_this_run() {
    let (cx, mut forwards) = (&mut leader(1), forward::Forwards::default());
    forwards.first_led = Some(Term(5));
    let is_new = [(1, 5), (1, 5), (2, 4)].map(|(id, term)| {
        let write = Request::Write { command: Bytes::from_static(b"put") };
        forwards.is_new(cx, (NodeId(2), RequestId(id)), &write, Term(term))
    });
    assert_eq!((is_new, cx.outputs.len()), ([true, false, false], 1));
}

#[test]
fn a_transfer_that_another_node_wins_has_an_unknown_result() {
    let (cx, mut admin) = (&mut leader(1), admin::AdminRequests::default());
    admin.begin(cx, RequestId(1), AdminRequest::Transfer { to: Some(NodeId(2)) }, TIMEOUT);
    (cx.leader, cx.term) = (Some(NodeId(3)), Term(1));
    admin.complete_transfers(cx);
    assert!(matches!(cx.outputs[..], [Output::OrderDone { result: AdminResult::Unknown(_), .. }]));
}
