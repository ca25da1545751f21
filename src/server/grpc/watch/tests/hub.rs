//! Behaviour of the hub at its limits.

use std::rc::Rc;

use bytes::Bytes;
use futures::FutureExt;

use super::super::feed::{Feed, FeedOutput};
use super::super::hub::{Hub, HubOptions, WatchRefusal, with_budget};
use super::super::range::{EventFilter, KeyRange};
use super::model::Reader;
use super::{KEYS, TestStore, name};
use kvraft_kv::{Operation, OperationResult, PutRequest, RequestOp};
use kvraft_net::memory_budget::MemoryBudget;
use kvraft_types::Revision;
use kvraft_types::limits::ledger::Class;

/// Creates a hub with a state machine and a reader.
fn fresh() -> (Rc<TestStore>, Rc<Hub>, Reader) {
    let store = TestStore::new();
    let hub = Rc::new(Hub::new(store.clone(), HubOptions::default()));
    let reader = Reader::new(&hub);
    (store, hub, reader)
}

fn everything() -> KeyRange {
    KeyRange::of(b"", b"\0").unwrap()
}

#[test]
fn a_slow_reader_falls_behind_and_catches_up() {
    let (store, hub, mut reader) = fresh();
    reader.watch(&store, everything(), EventFilter::ALL, None);
    (0..5000).for_each(|number| store.put(number, 1));
    while hub.step() {}
    assert_eq!(hub.figures().behind, 1);
    while reader.read(&store) {}
    assert_eq!(hub.figures().behind, 0);
    let received = &reader.watches.values().next().unwrap().received;
    assert_eq!(received.len(), 5000);
    store.put(1, 1);
    while hub.step() {}
    assert_eq!(hub.figures().behind, 0);
    while reader.read(&store) {}
    assert_eq!(reader.watches.values().next().unwrap().received.len(), 5001);
}

#[test]
fn the_bytes_queued_for_a_slow_reader_are_limited() {
    let (store, hub, mut reader) = fresh();
    for _ in 0..100 {
        reader.watch(&store, everything(), EventFilter::ALL, None);
    }
    // One value counts once for all watches, so it fits into 2 MiB.
    store.put(0, 1 << 20);
    while hub.step() {}
    assert_eq!(hub.figures().behind, 0);
    store.put(1, 1 << 20);
    store.put(2, 1);
    while hub.step() {}
    assert_eq!(hub.figures().behind, 100);
    while reader.read(&store) {}
    assert!(reader.watches.values().all(|watch| watch.received.len() == 3));
    assert_eq!(hub.figures().behind, 0);
}

#[test]
fn watches_without_room_for_a_revision_read_it_once_there_is_some() {
    let store = TestStore::new();
    let budget = MemoryBudget::new(8 << 20);
    let hub = Rc::new(with_budget(Hub::new(store.clone(), HubOptions::default()), budget.clone()));
    let mut reader = Reader::new(&hub);
    reader.watch(&store, everything(), EventFilter::ALL, None);
    let others = [8, 8, 3].map(|parts| budget.try_reserve(Class::Large, parts << 18).unwrap());
    store.put(0, 1 << 20);
    store.put(1, 1);
    while hub.step() {}
    assert_eq!(hub.figures().behind, 1);
    assert!((0..10).all(|_| reader.read(&store)));
    assert!(reader.watches.values().all(|watch| watch.received.is_empty()));
    drop(others);
    while reader.read(&store) {}
    assert!(reader.watches.values().all(|watch| watch.received.len() == 2));
    drop(reader);
    assert_eq!(budget.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_feed_that_waits_for_memory_delivers_the_changes_that_hold_some() {
    let store = TestStore::new();
    let budget = MemoryBudget::new(8 << 20);
    let hub = Rc::new(with_budget(Hub::new(store.clone(), HubOptions::default()), budget.clone()));
    store.put(0, 1 << 20);
    let mut feed = Feed::new(&hub);
    let key = |number| KeyRange::of(&name(number), b"").unwrap();
    feed.watch(key(0), EventFilter::ALL, Some(Revision(1))).unwrap();
    let (synced, _) = feed.watch(key(1), EventFilter::ALL, None).unwrap();
    let _others = [8, 8, 3].map(|parts| budget.try_reserve(Class::Large, parts << 18).unwrap());
    assert!(matches!(feed.next(), FeedOutput::Later));
    assert!(feed.wait_for_turn().now_or_never().is_none());
    for _ in 0..3 {
        store.put(1, 1);
        while hub.step() {}
        assert!(feed.wait_for_turn().now_or_never().is_some());
        assert!(matches!(feed.next(), FeedOutput::Events { watch, .. } if watch == synced));
        assert!(feed.wait_for_turn().now_or_never().is_none());
    }
}

#[test]
fn the_events_of_a_large_deletion_are_made_once_and_in_steps() {
    let (store, hub, _reader) = fresh();
    (0..KEYS).for_each(|number| store.put(number, 1000));
    let with_previous = EventFilter { previous: true, ..EventFilter::ALL };
    let mut feeds = Vec::from_iter((0..50).map(|_| Feed::new(&hub)));
    for feed in &mut feeds {
        feed.watch(everything(), with_previous, None).unwrap();
    }
    store.delete_from(0);
    let steps = std::iter::repeat_with(|| hub.step()).take_while(|more| *more).count();
    assert!(steps >= KEYS / 256, "{steps} steps");
    let used = hub.budget.used();
    assert!((KEYS * 1000..KEYS * 2000).contains(&used), "{used} bytes for all watches");
}

#[test]
fn a_message_is_not_cut_within_a_revision_however_large() {
    let (store, _hub, mut reader) = fresh();
    store.put(0, 500 << 10);
    let put = |number| {
        let (key, value) = (name(number), Bytes::from(vec![7; 700 << 10]));
        RequestOp::Put(PutRequest { key, value, ..PutRequest::default() })
    };
    store.transaction(vec![put(1), put(2)]);
    store.put(3, 1);
    reader.watch(&store, everything(), EventFilter::ALL, Some(Revision(1)));
    // `read` checks that no revision is split.
    while reader.read(&store) {}
    assert_eq!(reader.watches.values().next().unwrap().received.len(), 4);
}

#[test]
fn a_synced_watch_outlives_a_compaction_that_comes_right_after_the_write() {
    let (store, hub, mut reader) = fresh();
    reader.watch(&store, everything(), EventFilter::ALL, None);
    (0..20).for_each(|number| store.put(number, 1));
    assert_eq!(
        store.apply(Operation::Compact { revision: store.revision() }),
        OperationResult::Compacted
    );
    while hub.step() {}
    while reader.read(&store) {}
    assert_eq!(reader.watches.values().next().unwrap().received.len(), 20);
}

#[test]
fn a_hub_overtaken_by_compaction_cancels_the_affected_watches() {
    let (store, hub, mut reader) = fresh();
    reader.watch(&store, everything(), EventFilter::ALL, None);
    // A watch that begins later is not affected.
    reader.watch(&store, everything(), EventFilter::ALL, Some(Revision(100_000)));
    (0..2000).for_each(|number| store.put(number, 1));
    store.apply(Operation::Compact { revision: store.revision() });
    // These writes delete the compacted changes.
    (0..100).for_each(|number| store.put(number, 1));
    while hub.step() {}
    while reader.read(&store) {}
    assert_eq!(reader.watches.len(), 1);
    assert_eq!(hub.figures().watches, 1);
}

#[test]
fn the_number_of_watches_is_limited() {
    let store = TestStore::new();
    let options = HubOptions { watches: 10, ..HubOptions::default() };
    let hub = Rc::new(Hub::new(store, options));
    let mut feed = Feed::new(&hub);
    let key = KeyRange::of(b"k", b"").unwrap();
    let numbers: Vec<u64> =
        (0..10).map(|_| feed.watch(key.clone(), EventFilter::ALL, None).unwrap().0).collect();
    let refused = feed.watch(key.clone(), EventFilter::ALL, None);
    assert_eq!(refused, Err(WatchRefusal::TooMany));
    assert!(feed.cancel(numbers[3]));
    assert!(feed.watch(key, EventFilter::ALL, None).is_ok());
    drop(feed);
    assert_eq!(hub.figures().watches, 0);
}

#[test]
fn a_subscription_receives_new_changes() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (store, hub, reader) = fresh();
    drop(reader);
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let running = tokio::task::spawn_local(hub.clone().run());
        let mut subscription = hub.watch(KeyRange::prefix(b"00"), None).unwrap();
        let writer = tokio::task::spawn_local({
            let (store, hub) = (store.clone(), hub.clone());
            async move {
                for number in [500, 3, 501, 4] {
                    store.put(number, 1);
                    hub.notice_changes();
                    tokio::task::yield_now().await;
                }
            }
        });
        let mut keys = Vec::new();
        while keys.len() < 2 {
            let timeout = std::time::Duration::from_secs(20);
            let next = tokio::time::timeout(timeout, subscription.next()).await;
            keys.extend(next.unwrap().unwrap().events.iter().map(|it| it.to_change().item.key));
        }
        assert_eq!(keys, [name(3), name(4)]);
        writer.await.unwrap();
        drop(subscription);
        assert_eq!(hub.figures().feeds, 0);
        running.abort();
    });
}
