//! Snapshots: the original state comes back, and damaged parts never make a machine.

use super::*;
use crate::limits::{SESSION_LIMITS, SessionLimits};
use crate::snapshot::{KEYS_PER_HISTORY_PART, MAX_PART_BYTES, PART_BYTES};
use crate::version::LATEST_VERSION;
use kvraft_types::NodeId;

/// Returns a machine after `entries`, some of which belong to sessions.
fn machine_after(entries: &[(u8, Operation)], raised: bool) -> StateMachine {
    let mut machine = StateMachine::new();
    for (index, (client, operation)) in entries.iter().enumerate() {
        if raised && index == entries.len() / 2 {
            raise_to_latest(&mut machine);
        }
        let (client, sequence) = (u128::from(*client), index as u64 + 1);
        let command = match client {
            0 => unstamped(operation.clone()),
            1 => stamped(1, sequence, sequence.saturating_sub(3), operation.clone()),
            _ => stamped(client, sequence, 0, operation.clone()),
        };
        apply(&mut machine, &command);
    }
    if raised && entries.is_empty() {
        raise_to_latest(&mut machine);
    }
    machine
}

fn raise_to_latest(machine: &mut StateMachine) {
    raise_to(machine, LATEST_VERSION);
}

fn raise_to(machine: &mut StateMachine, version: u16) {
    (2..=version).for_each(|to| {
        apply(machine, &unstamped(Operation::RaiseVersion { to }));
    });
    let grant = Operation::LeaseGrant { id: LeaseId(3), ttl: 60 };
    apply(machine, &unstamped(grant));
}

fn any_entries() -> impl Strategy<Value = Vec<(u8, Operation)>> {
    prop::collection::vec((0..4u8, any_operation()), 0..60)
}

fn restored(parts: &[Bytes]) -> Result<StateMachine, SnapshotError> {
    let mut restore = StateMachine::new().restore();
    for part in parts {
        restore.take(part)?;
    }
    restore.finish()
}

proptest! {
    #![proptest_config(cases(200))]

    /// A restored machine has the same state and answers, and continues in the same way.
    #[test]
    fn a_snapshot_round_trips(
        entries in any_entries(),
        more in any_entries(),
        raised in any::<bool>(),
        part_bytes in 1..300usize,
    ) {
        let mut machine = machine_after(&entries, raised);
        let snapshot = machine.snapshot();
        prop_assert_eq!(snapshot.applied_index(), machine.applied_index());
        let parts: Vec<_> = snapshot.in_parts_of(part_bytes).collect();
        let mut back = restored(&parts).unwrap();
        let (store, sessions) = back.parts();
        sessions.check();
        prop_assert!(store.items_now().eq(machine.parts().0.items_now()));
        prop_assert_eq!(back.applied_index(), machine.applied_index());
        prop_assert_eq!(back.version(), machine.version());
        prop_assert_eq!(back.bytes(), machine.bytes());
        prop_assert_eq!(back.state_hash(), machine.state_hash());
        prop_assert_eq!(back.recompute_state_hash(), machine.state_hash());
        let again: Vec<_> = back.snapshot().in_parts_of(part_bytes).collect();
        prop_assert_eq!(again, parts, "equal states give equal bytes");
        // Retries of earlier commands, and new commands, have the same outcomes on both.
        for (index, (client, operation)) in entries.iter().chain(&more).enumerate() {
            let command = stamped(u128::from(*client) + 1, index as u64 + 1, 0, operation.clone());
            prop_assert_eq!(apply(&mut back, &command), apply(&mut machine, &command));
        }
        prop_assert_eq!(back.state_hash(), machine.state_hash());
    }

    /// A snapshot shows the state at one index, however long writing it takes.
    #[test]
    fn later_writes_do_not_change_a_snapshot(
        entries in any_entries(),
        more in any_entries(),
        raised in any::<bool>(),
    ) {
        let mut machine = machine_after(&entries, raised);
        let (hash, mut snapshot) = (machine.state_hash(), machine.snapshot().in_parts_of(50));
        let mut parts = Vec::new();
        for (_, operation) in &more {
            parts.extend(snapshot.next());
            apply(&mut machine, &unstamped(operation.clone()));
        }
        parts.extend(snapshot);
        prop_assert_eq!(restored(&parts).unwrap().state_hash(), hash);
    }

    /// Every change to the parts is an error.
    #[test]
    fn a_damaged_snapshot_is_never_restored(
        entries in any_entries(),
        raised in any::<bool>(),
        part_bytes in 1..200usize,
        (at, byte, bit) in any::<(prop::sample::Index, prop::sample::Index, u8)>(),
    ) {
        let machine = machine_after(&entries, raised);
        let parts: Vec<_> = machine.snapshot().in_parts_of(part_bytes).collect();
        let at = at.index(parts.len());
        let byte = byte.index(parts[at].len());
        let changed = |change: &dyn Fn(&mut Vec<Bytes>)| {
            let mut parts = parts.clone();
            change(&mut parts);
            restored(&parts)
        };
        let edited = |edit: &dyn Fn(&mut Vec<u8>)| changed(&|parts| {
            let mut part = parts[at].to_vec();
            edit(&mut part);
            parts[at] = part.into();
        });
        prop_assert!(edited(&|part| part[byte] ^= 1 << (bit % 8)).is_err());
        prop_assert!(edited(&|part| part.truncate(byte)).is_err());
        prop_assert!(edited(&|part| part.push(bit)).is_err());
        let missing = changed(&|parts| drop(parts.remove(at)));
        prop_assert!(missing.is_err());
        let doubled = changed(&|parts| parts.insert(at, parts[at].clone()));
        prop_assert!(doubled.is_err());
        prop_assert!(changed(&|parts| parts.truncate(at)).is_err());
        let other = (at + 1) % parts.len();
        prop_assert!(changed(&|parts| parts.swap(at, other)).is_err());
        // A valid part of another snapshot.
        let foreign: Vec<_> = {
            let mut other = machine.clone();
            apply(&mut other, &unstamped(put("zz", "not there")));
            other.snapshot().in_parts_of(part_bytes).collect()
        };
        if at < foreign.len() && foreign[at] != parts[at] {
            prop_assert!(changed(&|parts| parts[at] = foreign[at].clone()).is_err());
        }
    }

    /// Random bytes with a correct checksum reach all later checks, and break nothing.
    #[test]
    fn garbage_is_an_error(kinds in prop::collection::vec(
        (0..10u8, prop::collection::vec(any::<u8>(), 0..80)), 0..5
    ), raised in any::<bool>()) {
        let mut restore = StateMachine::new().restore();
        let real: Vec<_> = machine_after(&[], raised).snapshot().collect();
        restore.take(&real[0]).unwrap();
        for (position, (kind, body)) in kinds.into_iter().enumerate() {
            let mut part = (position as u64 + 1).to_le_bytes().to_vec();
            part.push(kind);
            part.extend(body);
            let checksum = xxhash_rust::xxh3::xxh3_64(&part).to_le_bytes();
            let _ = restore.take(&[&checksum[..], &part].concat());
        }
        prop_assert!(restore.finish().is_err());
    }
}

#[test]
fn parts_respect_the_size_limit_unless_one_item_is_larger() {
    let mut machine = StateMachine::new();
    let large = "x".repeat(PART_BYTES + 100);
    for (key, value) in [("a", "1"), ("b", &large), ("c", "3")] {
        apply(&mut machine, &unstamped(put(key, value)));
    }
    for number in 0..2000 {
        apply(&mut machine, &unstamped(put(&format!("key-{number:04}"), &"y".repeat(1000))));
    }
    let parts: Vec<_> = machine.snapshot().collect();
    assert!(parts.iter().filter(|part| part.len() > PART_BYTES).count() == 1);
    assert!((7..12).contains(&parts.len()), "{}", parts.len());
    assert_eq!(restored(&parts).unwrap().state_hash(), machine.state_hash());
}

/// Otherwise a node would be blocked for as long as a walk over all keys takes.
#[test]
fn a_history_part_visits_a_bounded_number_of_keys() {
    let mut machine = machine_after(&[], true);
    let last = 2 * KEYS_PER_HISTORY_PART;
    let mut set = |number: usize| {
        apply(&mut machine, &unstamped(put(&format!("{number:06}"), "")));
    };
    (0..=last).for_each(&mut set);
    [0, last, last].into_iter().for_each(&mut set);
    let parts: Vec<_> = machine.snapshot().collect();
    let header = 8 + 8 + 1;
    let past: Vec<_> = parts.iter().filter(|part| part[header - 1] == 7).collect();
    assert_eq!(past.len(), 3, "one for each batch of keys, and one for the last key");
    assert_eq!(past[1].len(), header, "keys without old versions add no bytes");
    let back = restored(&parts).unwrap();
    assert_eq!(back.recompute_state_hash(), machine.state_hash());
}

#[test]
fn an_item_too_long_for_a_part_is_split() {
    let mut machine = StateMachine::new();
    let large = "x".repeat(limits::MAX_REQUEST_BYTES - 200);
    apply(&mut machine, &stamped(1, 1, 0, put("a", &large)));
    apply(&mut machine, &stamped(1, 2, 0, swap("a", Expected::Absent, "")));
    let parts: Vec<_> = machine.snapshot().collect();
    assert!(parts.iter().all(|part| part.len() <= MAX_PART_BYTES));
    assert_eq!(parts.len(), 1 + 2 + 1 + 2 + 1, "the key and the result that quotes it");
    let back = restored(&parts).unwrap();
    assert_eq!(back.state_hash(), machine.state_hash());
    for missing in 0..parts.len() {
        let mut parts = parts.clone();
        parts.remove(missing);
        assert!(restored(&parts).is_err());
    }
}

#[test]
fn a_snapshot_with_a_newer_version_is_refused() {
    let machine = machine_after(&[], true);
    let head = machine.snapshot().next().unwrap();
    let refused = StateMachine::supporting(1).restore().take(&head);
    let found = LATEST_VERSION;
    assert_eq!(refused, Err(SnapshotError::UnknownVersion { found, supports: 1 }));
}

#[test]
fn a_restore_enforces_the_session_limits() {
    let mut machine = StateMachine::new();
    for id in 1..=5 {
        apply(&mut machine, &stamped(id, 1, 0, put("a", "1")));
    }
    let limits = SessionLimits { sessions: 4, ..SESSION_LIMITS };
    let mut restore = StateMachine::with_limits(limits).restore();
    let taken: Result<Vec<()>, _> = machine.snapshot().map(|part| restore.take(&part)).collect();
    assert!(matches!(taken, Err(SnapshotError::Damaged { part: 2, .. })), "{taken:?}");
}

/// Disks, and nodes of different versions, hold this form, so it must not change.
#[test]
fn the_format_is_stable() {
    let mut machine = StateMachine::new();
    apply(&mut machine, &unstamped(put("key", "value")));
    apply(&mut machine, &stamped(7, 1, 0, swap("key", Expected::Absent, "other")));
    apply(&mut machine, &stamped(7, 2, 0, delete("nothing")));
    let bytes: Vec<u8> = machine.snapshot().flatten().collect();
    let sum = xxhash_rust::xxh3::xxh3_128(&bytes);
    assert_eq!(
        (bytes.len(), format!("{sum:032x}").as_str()),
        (286, "296c8d370f23e4834b671e293a07b18d")
    );
}

/// With a history, neither the bytes nor the hash may change.
#[test]
fn the_format_with_history_is_stable() {
    let mut machine = StateMachine::new();
    apply(&mut machine, &unstamped(put("key", "value")));
    raise_to(&mut machine, 3);
    let (key, lease) = (bytes("leased"), LeaseId(3));
    let put_leased = PutRequest { key, lease, prev_kv: true, ..PutRequest::default() };
    let read = RequestOp::Range(RangeRequest::default());
    let inner = Transaction { success: vec![read], ..Transaction::default() };
    let everything = DeleteRangeRequest { start: bytes("key"), end: bytes("l"), prev_kv: true };
    let transaction = Transaction {
        success: vec![
            RequestOp::Put(put_leased),
            RequestOp::Transaction(inner),
            RequestOp::DeleteRange(everything),
        ],
        ..Transaction::default()
    };
    let later = [
        Operation::Transaction(transaction),
        Operation::Compact { revision: Revision(2) },
        Operation::Compact { revision: Revision(9) },
        Operation::LeaseCheckpoint(vec![LeaseCheckpoint { id: LeaseId(3), remaining: 7 }]),
        Operation::LeaseRevoke { id: LeaseId(3) },
        Operation::LeaseGrant { id: LeaseId(4), ttl: 9 },
        Operation::Compact { revision: Revision(3) },
    ];
    for (operation, sequence) in later.into_iter().zip(1..) {
        apply(&mut machine, &stamped(7, sequence, 0, operation));
    }
    let bytes: Vec<u8> = machine.snapshot().flatten().collect();
    let sum = xxhash_rust::xxh3::xxh3_128(&bytes);
    assert_eq!(
        (bytes.len(), format!("{sum:032x}").as_str()),
        (830, "bec595702c5be951e614dc5ce5ea004c")
    );
    assert_eq!(format!("{:032x}", machine.state_hash()), "cc56b147143b4a2d885af411d10271b0");
}

/// With cluster info, neither may change.
#[test]
fn the_format_with_cluster_info_is_stable() {
    let mut machine = StateMachine::new();
    raise_to(&mut machine, 4);
    machine.set_members(&[1, 2, 9].map(NodeId).into(), &[1, 2].map(NodeId).into());
    let alarm = Alarm { member: NodeId(2), kind: AlarmKind::NoSpace };
    let announcement = Announcement {
        node: NodeId(2),
        name: "node-2".into(),
        client_urls: vec!["http://127.0.0.1:2379".into()],
    };
    let later = [
        Operation::Announce(announcement),
        Operation::Enlist { node: NodeId(9) },
        Operation::Alarm(AlarmUpdate { alarm, is_on: true }),
        Operation::Alarm(AlarmUpdate {
            alarm: Alarm { kind: AlarmKind::Corrupt, ..alarm },
            is_on: false,
        }),
        put("key", "no room for it"),
    ];
    for (operation, sequence) in later.into_iter().zip(1..) {
        apply(&mut machine, &stamped(7, sequence, 0, operation));
    }
    let bytes: Vec<u8> = machine.snapshot().flatten().collect();
    let sum = xxhash_rust::xxh3::xxh3_128(&bytes);
    assert_eq!(
        (bytes.len(), format!("{sum:032x}"), format!("{:032x}", machine.state_hash())),
        (453, "efe15c7a8547ac8fc0a98d17e519644b".into(), "4e01deb4c2db3bfd607fef2a0508ea7f".into())
    );
}

#[test]
fn a_restore_shares_only_equal_versions_with_the_state_that_it_replaces() {
    let machine = |values: [&'static str; 2]| {
        let mut machine = StateMachine::new();
        for (index, (key, value)) in (1..).zip(["a", "b"].into_iter().zip(values)) {
            let operation = Operation::Put { key: key.into(), value: value.into() };
            machine.apply(LogIndex(index), &Command { session: None, operation }.encode());
        }
        machine
    };
    let (old, new) = (machine(["same", "old"]), machine(["same", "new"]));
    let mut restore = old.restore();
    new.snapshot().for_each(|part| restore.take(&part).unwrap());
    let restored = restore.finish().unwrap();
    let value = |machine: &StateMachine, key: &'static str| {
        machine.query(&Query::Get { key: key.into() }).items.remove(0).value
    };
    assert_eq!(value(&restored, "a").as_ptr(), value(&old, "a").as_ptr());
    assert_eq!(value(&restored, "b"), "new");
}
