//! Comparison of hub and feeds with a model that filters a list of all changes.

use std::collections::BTreeMap;
use std::rc::Rc;

use proptest::prelude::*;

use super::super::event::Event;
use super::super::feed::{Feed, FeedOutput};
use super::super::hub::{Hub, HubOptions};
use super::super::range::{EventFilter, KeyRange};
use super::{KEYS, TestStore, name};
use kvraft_kv::{Change, Operation, PutRequest, RequestOp};
use kvraft_types::Revision;

/// Changes that a watch must receive, and those that it has received.
pub struct Expectation {
    range: KeyRange,
    event_filter: EventFilter,
    from: Revision,
    pub received: Vec<Change>,
}

impl Expectation {
    fn all(&self, store: &TestStore) -> Vec<Change> {
        let changes = store.changes.borrow();
        let is_its = |change: &&Change| {
            change.item.mod_revision >= self.from
                && self.range.contains(&change.item.key)
                && self.event_filter.accepts(change.is_delete)
        };
        changes.iter().filter(is_its).cloned().collect()
    }

    fn receive(&mut self, store: &TestStore, changes: &[Event]) {
        self.received.extend(changes.iter().map(Event::to_change));
        let all = self.all(store);
        assert!(
            !changes.is_empty() && all.starts_with(&self.received),
            "changes were skipped, duplicated or reordered"
        );
        let last = self.received.last().map(|change| change.item.mod_revision);
        let next = all.get(self.received.len()).map(|change| change.item.mod_revision);
        assert!(last != next, "revision {last:?} was split");
    }
}

/// Feed with the changes that its watches must receive.
pub struct Reader {
    feed: Feed,
    pub watches: BTreeMap<u64, Expectation>,
}

impl Reader {
    pub fn new(hub: &Rc<Hub>) -> Reader {
        Reader { feed: Feed::new(hub), watches: BTreeMap::new() }
    }

    pub fn watch(
        &mut self,
        store: &TestStore,
        range: KeyRange,
        event_filter: EventFilter,
        from: Option<Revision>,
    ) {
        let (number, now) = self.feed.watch(range.clone(), event_filter, from).unwrap();
        assert_eq!(now, store.revision());
        let from = from.unwrap_or(Revision(now.0 + 1));
        self.watches
            .insert(number, Expectation { range, event_filter, from, received: Vec::new() });
    }

    /// Reads once. Returns false if there is nothing left to read.
    pub fn read(&mut self, store: &TestStore) -> bool {
        match self.feed.next() {
            FeedOutput::Events { watch, events } => {
                let watch = self.watches.get_mut(&watch).expect("the watch is still active");
                watch.receive(store, &events.events);
            }
            FeedOutput::Compacted { watch, at } => {
                let watch = self.watches.remove(&watch).expect("the watch is still active");
                assert_eq!(at, store.machine.borrow().compacted_revision());
                let last = watch.received.last().map_or(watch.from, |it| it.item.mod_revision);
                assert!(last < at, "canceled at revision {last}, but {at} is still available");
            }
            FeedOutput::Later => {}
            FeedOutput::Nothing => return false,
        }
        if let Some(revision) = self.feed.caught_up() {
            for watch in self.watches.values() {
                let all = watch.all(store);
                let missing = all.get(watch.received.len()).map(|it| it.item.mod_revision);
                assert!(missing.is_none_or(|missing| missing > revision), "promised {revision}");
            }
        }
        true
    }
}

#[derive(Clone, Debug)]
enum ModelAction {
    Puts { from: usize, count: usize, bytes: usize },
    Transaction { from: usize, count: usize },
    DeleteFrom(usize),
    Compact { back: u64 },
    Watch { reader: usize, range: KeyRange, wants: EventFilter, from: Option<i64> },
    Cancel { reader: usize, which: usize },
    Step(usize),
    Read { reader: usize, times: usize },
    Leave { reader: usize },
}

const READERS: usize = 3;

fn range() -> impl Strategy<Value = KeyRange> {
    let number = 0..KEYS;
    prop_oneof![
        number.clone().prop_map(|number| KeyRange::of(&name(number), b"").unwrap()),
        (number.clone(), 1..KEYS).prop_filter_map("empty", |(number, more)| {
            KeyRange::of(&name(number), &name(number + more))
        }),
        number.prop_map(|number| KeyRange::of(&name(number), b"\0").unwrap()),
    ]
}

fn any_action() -> impl Strategy<Value = ModelAction> {
    let (reader, number) = (0..READERS, 0..KEYS);
    let event_filter = prop_oneof![
        4 => Just(EventFilter::ALL),
        1 => (any::<bool>(), any::<bool>())
            .prop_map(|(puts, deletes)| EventFilter { puts, deletes, previous: deletes }),
    ];
    let bytes = prop_oneof![6 => Just(1_usize), 1 => Just(100 << 10)];
    prop_oneof![
        4 => (number.clone(), prop_oneof![1_usize..20, 100_usize..400], bytes).prop_map(
            |(from, count, bytes)| {
                let count = if bytes > 1 { count.min(40) } else { count };
                ModelAction::Puts { from, count, bytes }
            }
        ),
        2 => (number.clone(), 1_usize..128)
            .prop_map(|(from, count)| ModelAction::Transaction { from, count }),
        1 => number.prop_map(ModelAction::DeleteFrom),
        1 => (0_u64..50).prop_map(|back| ModelAction::Compact { back }),
        4 => (reader.clone(), range(), event_filter, proptest::option::of(-300_i64..20))
            .prop_map(|(reader, range, wants, from)| {
                ModelAction::Watch { reader, range, wants, from }
            }),
        1 => (reader.clone(), 0_usize..5)
            .prop_map(|(reader, which)| ModelAction::Cancel { reader, which }),
        3 => (1_usize..4).prop_map(ModelAction::Step),
        4 => (reader.clone(), prop_oneof![1_usize..5, Just(10_000_usize)])
            .prop_map(|(reader, times)| ModelAction::Read { reader, times }),
        1 => reader.prop_map(|reader| ModelAction::Leave { reader }),
    ]
}

fn run_actions(deeds: Vec<ModelAction>) {
    let store = TestStore::new();
    let hub = Rc::new(Hub::new(store.clone(), HubOptions::default()));
    let mut readers: Vec<Reader> = (0..READERS).map(|_| Reader::new(&hub)).collect();
    for action in deeds {
        match action {
            ModelAction::Puts { from, count, bytes } => {
                (from..from + count).for_each(|number| store.put(number, bytes));
            }
            ModelAction::Transaction { from, count } => {
                let put = |number| PutRequest { key: name(number), ..PutRequest::default() };
                let puts = (from..from + count).map(|number| RequestOp::Put(put(number)));
                store.transaction(puts.collect());
            }
            ModelAction::DeleteFrom(number) => store.delete_from(number),
            ModelAction::Compact { back } => {
                let revision = Revision(store.revision().0.saturating_sub(back));
                store.apply(Operation::Compact { revision });
            }
            ModelAction::Watch { reader, range, wants: event_filter, from } => {
                let at = |from| store.revision().0.saturating_add_signed(from).max(1);
                let from = from.map(|from| Revision(at(from)));
                readers[reader].watch(&store, range, event_filter, from);
            }
            ModelAction::Cancel { reader, which } => {
                let reader = &mut readers[reader];
                if let Some(number) = reader.watches.keys().nth(which).copied() {
                    reader.watches.remove(&number);
                    assert!(reader.feed.cancel(number) && !reader.feed.cancel(number));
                }
            }
            ModelAction::Step(times) => (0..times).for_each(|_| _ = hub.step()),
            ModelAction::Read { reader, times } => {
                (0..times).all(|_| readers[reader].read(&store));
            }
            ModelAction::Leave { reader } => readers[reader] = Reader::new(&hub),
        }
        hub.notice_changes();
    }
    while hub.step() {}
    for reader in &mut readers {
        while reader.read(&store) {}
        for watch in reader.watches.values() {
            assert_eq!(watch.received, watch.all(&store), "some changes were never delivered");
        }
        let is_here = |watch: &Expectation| watch.from.0 <= store.revision().0 + 1;
        if reader.watches.values().all(is_here) {
            assert_eq!(reader.feed.caught_up(), Some(store.revision()));
        }
    }
    let stats = hub.figures();
    let watches: usize = readers.iter().map(|reader| reader.watches.len()).sum();
    assert_eq!((stats.watches, stats.behind), (watches as u64, 0));
    drop(readers);
    let stats = hub.figures();
    assert_eq!((stats.watches, stats.feeds, stats.behind), (0, 0, 0));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_watch_receives_exactly_the_changes_it_requested(
        deeds in proptest::collection::vec(any_action(), 1..80),
    ) {
        run_actions(deeds);
    }
}
