//! Users, roles and rights: against a naive model, across snapshots, and in sessions.

use super::*;
use crate::auth::AuthError::{self, InvalidToken, NoUser, PermissionDenied};
use crate::auth::{
    AuthOperation as To, Caller, EntryResult, PasswordHash, Permission, PermissionKind, ROOT,
    Receipt, Requirement, Token,
};
use crate::version::AUTH_VERSION;

fn send(machine: &mut StateMachine, entry: &[u8]) -> Result<Option<Outcome>, AuthError> {
    match machine.apply_entry(machine.applied_index().next(), entry) {
        EntryResult::Refused(error) => Err(error),
        result => Ok(result.outcome().cloned()),
    }
}

fn change(machine: &mut StateMachine, operation: To) -> Result<(), AuthError> {
    send(machine, &Caller::System.wrap_operation(&operation)).map(drop)
}

fn run(machine: &mut StateMachine, user: &str, command: &Command) -> Result<Outcome, AuthError> {
    send(machine, &named(user).wrap(&command.encode())).map(Option::unwrap)
}

fn named(user: &str) -> Caller {
    Caller::Certificate { user: user.into() }
}

fn password(byte: u8) -> PasswordHash {
    PasswordHash { memory_kib: 8, passes: 1, salt: [byte; 16], hash: [byte; 32] }
}

fn grant(role: &str, kind: PermissionKind, key: &str, range_end: &str) -> To {
    let permission = Permission { key: bytes(key), range_end: bytes(range_end), kind };
    To::GrantPermission { role: role.into(), permission }
}

fn raised_to(version: u16) -> StateMachine {
    let mut machine = StateMachine::new();
    (2..=version)
        .for_each(|to| drop(apply(&mut machine, &unstamped(Operation::RaiseVersion { to }))));
    machine
}

/// Returns a machine with authentication enabled, and the users root, alice and bob. Each has the
/// role of its name.
fn with_users() -> StateMachine {
    let mut machine = raised_to(AUTH_VERSION);
    for name in [ROOT, "alice", "bob"].map(String::from) {
        let (user, role, password) = (name.clone(), name.clone(), Some(password(1)));
        change(&mut machine, To::AddUser { name: name.clone(), password }).unwrap();
        change(&mut machine, To::AddRole { name }).unwrap();
        change(&mut machine, To::GrantRole { user, role }).unwrap();
    }
    change(&mut machine, To::Enable).unwrap();
    machine
}

fn through_a_snapshot(machine: &StateMachine, part_bytes: usize) -> StateMachine {
    let mut restore = machine.restore();
    machine.snapshot().in_parts_of(part_bytes).for_each(|part| restore.take(&part).unwrap());
    restore.finish().unwrap()
}

fn transaction(success: Vec<RequestOp>) -> Transaction {
    Transaction { success, ..Transaction::default() }
}

fn put_with_lease(key: &str, lease: u64) -> Command {
    let put = PutRequest { key: bytes(key), lease: LeaseId(lease), ..PutRequest::default() };
    unstamped(Operation::Transaction(transaction(vec![RequestOp::Put(put)])))
}

/// Bounds of ranges. Every key up to the next one is like one of these.
const BOUNDS: [&str; 10] = ["\0", "\0\0", "a", "a\0", "b", "b\0", "c", "c\0", "d", "d\0"];

fn any_change() -> impl Strategy<Value = To> {
    let name = || prop::sample::select(vec![ROOT, "alice", "bob", "new"]).prop_map(String::from);
    let key = || prop::sample::select(vec!["\0", "a", "b", "c", "d"]);
    let end = || prop::sample::select(vec!["", "\0", "b", "c", "d"]);
    let kinds = vec![PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
    prop_oneof![
        8 => (name(), prop::sample::select(kinds), key(), end())
            .prop_map(|(role, kind, key, end)| grant(&role, kind, key, end)),
        2 => (name(), key(), end()).prop_map(|(role, key, end)| {
            To::RevokePermission { role, key: bytes(key), range_end: bytes(end) }
        }),
        3 => (name(), name()).prop_map(|(user, role)| To::GrantRole { user, role }),
        1 => (name(), name()).prop_map(|(user, role)| To::RevokeRole { user, role }),
        1 => name().prop_map(|name| To::AddUser { name, password: None }),
        1 => name().prop_map(|name| To::DeleteUser { name }),
        1 => name().prop_map(|name| To::ChangePassword { name, password: password(2) }),
        1 => name().prop_map(|name| To::AddRole { name }),
        1 => name().prop_map(|name| To::DeleteRole { name }),
        2 => (name(), 0..4_u8, 0..30_u64, 0..9_u64).prop_map(|(user, hash, revision, now)| {
            let token = Token { user, revision, expires: now + 2 };
            To::PutToken { hash: [hash; 32], token, now }
        }),
    ]
}

/// True if one of the user's permissions contains the key, tried one by one.
fn may_read(machine: &StateMachine, user: &str, key: &str) -> bool {
    let roles = machine.auth().user(user).map(|user| user.roles.clone()).unwrap_or_default();
    let permissions = roles.iter().filter_map(|it| machine.auth().role(it));
    let allows = |it: &Permission| match &it.range_end[..] {
        _ if it.kind == PermissionKind::Write => false,
        [] => it.key == key,
        [0] => it.key <= key,
        end => it.key <= key && key.as_bytes() < end,
    };
    roles.contains(ROOT) || permissions.flat_map(|role| role.permissions()).any(allows)
}

proptest! {
    #![proptest_config(cases(200))]

    #[test]
    fn a_range_needs_each_of_its_keys_also_after_a_restore(
        changes in prop::collection::vec(any_change(), 0..40),
        part_bytes in 20..400_usize,
    ) {
        let mut machine = with_users();
        for operation in changes {
            let before = machine.state_hash();
            let is_refused = change(&mut machine, operation).is_err();
            prop_assert!(!is_refused || machine.state_hash() == before);
            prop_assert_eq!(machine.state_hash(), machine.recompute_state_hash());
        }
        prop_assert!(machine.auth().user(ROOT).is_some_and(|root| root.roles.contains(ROOT)));
        for machine in [through_a_snapshot(&machine, part_bytes), machine] {
            for (first, start) in BOUNDS.iter().enumerate() {
                for last in first + 1..=BOUNDS.len() {
                    let end = BOUNDS.get(last).unwrap_or(&"").as_bytes();
                    let needed = Requirement::Read { start: start.as_bytes(), end };
                    let mut keys = BOUNDS[first..last].iter();
                    let expected = keys.all(|key| may_read(&machine, "alice", key));
                    let found = machine.authorize(&named("alice"), needed).is_ok();
                    prop_assert_eq!(found, expected, "{:?}", needed);
                }
            }
        }
    }
}

#[test]
fn an_entry_without_a_caller_is_refused_unless_only_members_can_propose_it() {
    let mut machine = with_users();
    assert_eq!(send(&mut machine, &unstamped(put("k", "v")).encode()), Err(NoUser));
    assert_eq!(send(&mut machine, &Caller::Anonymous.wrap_operation(&To::Disable)), Err(NoUser));
    assert!(send(&mut machine, &unstamped(Operation::LeaseCheckpoint(vec![])).encode()).is_ok());
    // A client's command cannot contain an envelope of its own.
    let forged = named("alice").wrap(&Caller::System.wrap(&unstamped(put("k", "v")).encode()));
    assert_eq!(refused(&send(&mut machine, &forged).unwrap().unwrap()), Some(Refusal::Malformed));
    let token = Token { user: ROOT.into(), revision: machine.auth().revision(), expires: 9 };
    let login = To::PutToken { hash: [0; 32], token, now: 0 };
    assert_eq!(send(&mut machine, &named(ROOT).wrap_operation(&login)), Err(PermissionDenied));
    assert_eq!(machine.keys(), 0);
}

#[test]
fn an_envelope_is_malformed_before_the_raise_as_it_is_for_older_programs() {
    let mut machine = raised_to(AUTH_VERSION - 1);
    let add = Caller::System.wrap_operation(&To::AddRole { name: "r".into() });
    for entry in [add, Caller::System.wrap(&unstamped(put("k", "v")).encode())] {
        assert_eq!(
            refused(&send(&mut machine, &entry).unwrap().unwrap()),
            Some(Refusal::Malformed)
        );
    }
}

#[test]
fn a_token_ends_only_with_its_own_password_or_user_or_with_authentication() {
    let delete = || To::DeleteUser { name: "alice".into() };
    let change_password =
        |name: &str| To::ChangePassword { name: name.into(), password: password(2) };
    for (changes, expected) in [
        (vec![change_password("bob"), To::DeleteUser { name: "bob".into() }], Ok(())),
        (vec![To::DeleteRole { name: "alice".into() }], Ok(())),
        (vec![change_password("alice")], Err(InvalidToken)),
        (vec![delete()], Err(InvalidToken)),
        (vec![delete(), To::AddUser { name: "alice".into(), password: None }], Err(InvalidToken)),
        (vec![To::Disable, To::Enable], Err(InvalidToken)),
    ] {
        let mut machine = with_users();
        let caller = Caller::Token { user: "alice".into(), revision: machine.auth().revision() };
        changes.iter().for_each(|it| change(&mut machine, it.clone()).unwrap());
        assert_eq!(machine.authorize(&caller, Requirement::Login), expected, "{changes:?}");
    }
}

#[test]
fn a_users_tokens_are_limited_and_expired_ones_are_dropped() {
    let mut machine = with_users();
    let revision = machine.auth().revision();
    let hash = |number: u64| [number.to_le_bytes(); 4].concat().try_into().unwrap();
    let mut log_in = |user: &str, number: u64, now| {
        let token = Token { user: user.into(), revision, expires: 100 + number };
        change(&mut machine, To::PutToken { hash: hash(number), token, now }).unwrap();
        [0, 1, 2, 3].map(|it| machine.auth().token(&hash(it)).is_some())
    };
    log_in("bob", 0, 0);
    let kept = (1..=10_001).map(|number| log_in("alice", number, 0)).last();
    assert_eq!(kept, Some([true, false, true, true]), "a flood evicts only its own user's tokens");
    assert_eq!(log_in(ROOT, 20_000, 102), [false, false, false, true]);
}

#[test]
fn rights_are_checked_before_the_alarms() {
    let mut machine = with_users();
    change(&mut machine, grant("alice", PermissionKind::Write, "a", "")).unwrap();
    let alarm = Alarm { member: kvraft_types::NodeId(1), kind: AlarmKind::NoSpace };
    let switch = |is_on| unstamped(Operation::Alarm(AlarmUpdate { alarm, is_on }));
    run(&mut machine, ROOT, &switch(true)).unwrap();
    let full = run(&mut machine, "alice", &unstamped(put("a", "v"))).unwrap();
    assert_eq!(refused(&full), Some(Refusal::NoSpace));
    for command in [unstamped(put("b", "v")), unstamped(delete("b")), switch(false)] {
        assert_eq!(run(&mut machine, "alice", &command), Err(PermissionDenied));
    }
    assert_eq!(
        send(&mut machine, &named("alice").wrap_operation(&To::Disable)),
        Err(PermissionDenied)
    );
}

#[test]
fn a_retry_gets_its_stored_outcome_without_keys_that_it_may_no_longer_read() {
    let mut machine = with_users();
    change(&mut machine, grant("alice", PermissionKind::ReadWrite, "a", "c")).unwrap();
    ["a", "b"].iter().for_each(|key| drop(run(&mut machine, ROOT, &unstamped(put(key, "secret")))));
    let range = RangeRequest { start: bytes("a"), end: bytes("c"), ..RangeRequest::default() };
    let write = PutRequest { key: bytes("b"), prev_kv: true, ..PutRequest::default() };
    let both = transaction(vec![RequestOp::Range(range), RequestOp::Put(write)]);
    let command = stamped(1, 1, 0, Operation::Transaction(both));
    let secrets = |outcome: &Outcome| format!("{outcome:?}").matches("secret").count();
    let first = run(&mut machine, "alice", &command).unwrap();
    assert_eq!(secrets(&first), 3);

    change(&mut machine, grant("alice", PermissionKind::Write, "a", "c")).unwrap();
    change(&mut machine, grant("alice", PermissionKind::Read, "a", "")).unwrap();
    let mut machine = through_a_snapshot(&machine, 100);
    let retried = run(&mut machine, "alice", &command).unwrap();
    assert_eq!((secrets(&retried), retried.revision), (1, first.revision));
    assert_eq!(run(&mut machine, ROOT, &command), Err(PermissionDenied), "the session is alice's");
    assert_eq!(machine.revision(), first.revision);
}

#[test]
fn a_denied_write_stays_denied_but_one_with_an_old_token_can_be_repeated() {
    let mut machine = with_users();
    let (denied, next) = (stamped(1, 1, 0, put("a", "1")), stamped(1, 2, 0, put("a", "2")));
    assert_eq!(run(&mut machine, "alice", &denied), Err(PermissionDenied));
    change(&mut machine, grant("alice", PermissionKind::Write, "a", "")).unwrap();
    let mut machine = through_a_snapshot(&machine, 100);
    assert_eq!(run(&mut machine, "alice", &denied), Err(PermissionDenied), "a delayed copy");

    let expired = Caller::Token { user: "alice".into(), revision: 0 };
    assert_eq!(send(&mut machine, &expired.wrap(&next.encode())), Err(InvalidToken));
    assert_eq!(refused(&run(&mut machine, "alice", &next).unwrap()), None);
    assert_eq!(machine.state_hash(), machine.recompute_state_hash());
}

#[test]
fn listing_very_many_leases_needs_the_right_to_read_every_key() {
    let mut machine = with_users();
    change(&mut machine, grant("bob", PermissionKind::Read, "\0", "\0")).unwrap();
    let may_list = |machine: &StateMachine| {
        let query = Query::Leases { after: LeaseId(0) };
        ["alice", "bob"].map(|it| machine.authorize(&named(it), Requirement::Query(&query)).is_ok())
    };
    let lease = |id| unstamped(Operation::LeaseGrant { id: LeaseId(id), ttl: 9 });
    (1..=20_000).for_each(|id| drop(run(&mut machine, "alice", &lease(id))));
    assert_eq!(may_list(&machine), [true, true]);
    run(&mut machine, "alice", &lease(20_001)).unwrap();
    assert_eq!(may_list(&machine), [false, true]);
}

/// Replicas finish a large deletion at different times, so their leases list different keys.
#[test]
fn the_rights_to_a_lease_ignore_keys_whose_deletion_is_unfinished() {
    let mut machine = with_users();
    change(&mut machine, grant("alice", PermissionKind::Write, "a", "b")).unwrap();
    run(&mut machine, "alice", &unstamped(Operation::LeaseGrant { id: LeaseId(7), ttl: 9 }))
        .unwrap();
    run(&mut machine, "alice", &put_with_lease("a1", 7)).unwrap();
    (0..5000).for_each(|it| drop(run(&mut machine, ROOT, &put_with_lease(&format!("z{it}"), 7))));
    assert_eq!(run(&mut machine, "alice", &put_with_lease("a2", 7)), Err(PermissionDenied));

    let delete = DeleteRangeRequest { start: bytes("z"), ..DeleteRangeRequest::default() };
    let delete = Operation::Transaction(transaction(vec![RequestOp::DeleteRange(delete)]));
    run(&mut machine, ROOT, &unstamped(delete)).unwrap();
    assert!(!machine.is_finished());
    assert_eq!(machine.authorize(&named("alice"), Requirement::KeepAlive(LeaseId(7))), Ok(()));
    let foreign = machine.authorize(&named("bob"), Requirement::KeepAlive(LeaseId(7)));
    assert_eq!(foreign, Err(PermissionDenied));
}

#[test]
fn the_formats_are_stable() {
    let alice = Caller::Token { user: "alice".into(), revision: 300 };
    assert_eq!(hex::encode(alice.wrap(b"!")), "ffffffff0205616c696365ac020021");
    let operation = grant("r", PermissionKind::ReadWrite, "a", "b");
    assert_eq!(
        hex::encode(named("u").wrap_operation(&operation)),
        "ffffffff030175010901720161016202"
    );
    let response = EntryResult::Refused(PermissionDenied).encode(LogIndex(5), true);
    assert_eq!(hex::encode(&response), "ffffffff050103");
    let receipt = Receipt { index: Some(LogIndex(5)), outcome: Err(PermissionDenied) };
    assert_eq!(Receipt::decode(response), Ok(receipt));

    let mut machine = with_users();
    let token = Token { user: "bob".into(), revision: machine.auth().revision(), expires: 9 };
    change(&mut machine, To::PutToken { hash: [3; 32], token, now: 1 }).unwrap();
    change(&mut machine, grant("bob", PermissionKind::Read, "a", "\0")).unwrap();
    assert_eq!(run(&mut machine, "bob", &stamped(1, 1, 0, put("a", "v"))), Err(PermissionDenied));
    let parts = machine.snapshot().collect::<Vec<_>>().concat();
    assert_eq!((parts.len(), xxhash_rust::xxh3::xxh3_64(&parts)), (494, 3_701_493_645_856_352_305));
}
