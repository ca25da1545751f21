//! Records of etcd that kvraft's own commands cannot produce.

use bytes::Bytes;

use crate::auth::{Permission, PermissionKind};
use crate::import::Import;
use crate::{KeyValue, StateMachine};
use kvraft_types::{LeaseId, LogIndex, Revision};

/// Imports changes of the form (revision, key, version, lease), and passes them through a snapshot.
fn imported(
    changes: &[(u64, &'static str, u64, u64)],
    compacted: u64,
) -> Result<StateMachine, String> {
    let mut import = Import::new(LogIndex(1));
    for &(revision, key, version, lease) in changes {
        import.add_change(KeyValue {
            key: key.into(),
            value: Bytes::new(),
            create_revision: Revision(2),
            mod_revision: Revision(revision),
            version,
            lease: LeaseId(lease),
        });
    }
    let mut restore = StateMachine::new().restore();
    import.finish(Some(Revision(compacted)))?.snapshot().for_each(|it| restore.take(&it).unwrap());
    Ok(restore.finish().unwrap())
}

#[test]
fn only_a_current_key_forgets_a_lease_that_is_gone() {
    let machine = imported(&[(2, "a", 1, 7), (3, "a", 2, 7)], 0).unwrap();
    assert!(machine.changes(Revision(1)).unwrap().map(|it| it.item.lease.0).eq([7, 0]));
}

#[test]
fn an_unfinished_compaction_is_completed() {
    let changes = [(3, "a", 0, 0), (5, "b", 2, 0), (6, "b", 3, 0), (7, "c", 1, 0), (8, "c", 0, 0)];
    let machine = imported(&changes, 20).unwrap();
    assert_eq!((machine.revision().0, machine.keys(), machine.past_size()), (20, 1, 0));
}

#[test]
fn an_impossible_history_is_refused() {
    let error = |second| imported(&[(2, "a", 1, 0), (second, "a", 2, 0)], 2).unwrap_err();
    assert_eq!(error(4), "revision 4 follows revision 2");
    assert_eq!(error(2), "revision 2 puts a key twice");
}

#[test]
fn unusual_permissions_give_the_same_rights() {
    use PermissionKind::{Read, ReadWrite, Write};
    let permission = |(key, end, kind): (&'static str, &'static str, _)| Permission {
        key: key.into(),
        range_end: end.into(),
        kind,
    };
    let given =
        [("", "", Write), ("", "b", Read), ("c", "", Read), ("c", "", Write), ("z", "a", Read)];
    let mut import = Import::new(LogIndex(1));
    import.add_role(b"r", given.into_iter().map(permission)).unwrap();
    let expected = [("\0", "b", Read), ("c", "", ReadWrite)].map(permission);
    assert_eq!(import.finish(None).unwrap().auth().role("r").unwrap().permissions(), expected);
}
