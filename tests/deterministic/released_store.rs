//! The released store lends out versions that it builds from the state machine's packed ones.

use std::sync::Arc;

use bytes::Bytes;
use kvraft::client::Revision;
use kvraft::kv::store::{KeyVersion, RevisionLog, Store, StoredChange};
use kvraft::kv::{KeyValue, Operation, hash};

fn put(store: &mut Store, key: &'static str, value: &'static str) {
    store.operate(Operation::Put { key: key.into(), value: value.into() });
}

/// Returns a store whose revisions 2 to 5 are: a = 1, b = 2, a = 3, and the deletion of b.
fn store_with_history() -> Store {
    let mut store = Store::default();
    store.keep_history();
    put(&mut store, "a", "1");
    put(&mut store, "b", "2");
    put(&mut store, "a", "3");
    store.operate(Operation::Delete { key: "b".into() });
    store
}

fn current_values(store: &Store) -> Vec<&Bytes> {
    store.after(None).map(|item| &item.value).collect()
}

#[test]
fn reads_follow_every_change_and_leave_clones_alone() {
    let mut store = store_with_history();
    assert_eq!(current_values(&store), ["3"]);
    assert_eq!(store.history().unwrap().counts(), (4, 3));
    let before = store.clone();
    put(&mut store, "a", "4");
    assert_eq!(current_values(&store), ["4"]);
    assert_eq!(store.history().unwrap().counts(), (5, 4));
    assert_eq!(current_values(&before), ["3"]);
}

#[test]
fn a_version_is_lent_with_its_hash_and_built_only_once() {
    let store = store_with_history();
    let first = store.key_at(&"a".into(), Revision(3)).unwrap();
    assert_eq!(first.kv.value, "1");
    assert_eq!(first.hash, hash::of_item(&first.kv));
    assert!(store.is_known(first));
    let mut items = store.items_at(Revision(3), &Bytes::new()).unwrap();
    assert!(Arc::ptr_eq(items.next().unwrap(), first));
    assert_eq!(items.next().unwrap().kv.value, "2");
    assert!(items.next().is_none());
    assert_eq!((items.visited, items.walked), (2, 2));
}

#[test]
fn what_a_store_lends_restores_an_equal_one() {
    let store = store_with_history();
    let mut copy = Store::restoring(store.revision());
    copy.restore_history(None).unwrap();
    for item in store.after(None) {
        copy.restore(item.clone()).unwrap();
    }
    for item in store.past_after(None).filter_map(|(_, item)| item) {
        copy.restore_past(item.kv.clone()).unwrap();
    }
    for (at, item) in store.history().unwrap().log_after(None) {
        let change = if item.is_tombstone() { StoredChange::Deleted } else { StoredChange::Known };
        copy.restore_change(*at, change(item.kv.key.clone())).unwrap();
    }
    assert_eq!(copy.digest(), store.recompute_digest());
}

#[test]
fn a_log_returns_the_versions_that_it_was_given() {
    let tombstone = KeyVersion::tombstone("a".into(), Revision(2));
    let kv = KeyValue { value: "1".into(), version: 1, ..tombstone.kv.clone() };
    let mut log = RevisionLog::since(None);
    log.restore_change((Revision(2), 0), Arc::new(KeyVersion { kv: kv.clone(), hash: 7 })).unwrap();
    log.restore_change((Revision(2), 1), tombstone).unwrap();
    let changes: Vec<_> = log.changes_after(Revision(1)).unwrap().collect();
    assert_eq!((&changes[0].1.kv, changes[0].1.hash), (&kv, 7));
    assert!(changes[1].1.is_tombstone());
    assert_eq!(log.log_from((Revision(2), 1)).count(), 1);
}
