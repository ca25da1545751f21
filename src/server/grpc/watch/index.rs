//! Index of the synced watches, which finds those that a change concerns.
//!
//! Watches with the same range and the same filters form a group. A change is looked up once for
//! the whole group, and the list of its changes is created once. Ten thousand watches cost a
//! look-up no more than one if they have the same key, different keys, or ranges that do not
//! overlap. Only distinct ranges that all contain the key are visited one by one.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;

use bytes::Bytes;

use super::interval_tree::IntervalTree;
use super::range::{EventFilter, KeyRange};

/// Watches with the same range and the same filters.
pub struct Group<W> {
    /// ID of the group, never reused.
    pub id: u64,
    pub event_filter: EventFilter,
    members: RefCell<BTreeMap<u64, Rc<W>>>,
}

impl<W> Group<W> {
    /// Returns up to `limit` members with numbers after `after`, in ascending order.
    pub fn members(&self, after: Option<u64>, limit: usize) -> Vec<(u64, Rc<W>)> {
        let lower = after.map_or(Bound::Unbounded, Bound::Excluded);
        let members = self.members.borrow();
        let some = members.range((lower, Bound::Unbounded)).take(limit);
        some.map(|(number, watch)| (*number, Rc::clone(watch))).collect()
    }
}

/// Groups of one range: one for each combination of filters, so eight at most.
type Groups<W> = Vec<Rc<Group<W>>>;

/// Index of watches. See the [module](self).
pub struct Index<W> {
    /// Groups of single keys, by far the most frequent ranges.
    keys: BTreeMap<Bytes, Groups<W>>,
    ranges: IntervalTree<Groups<W>>,
    last_group: u64,
    watches: usize,
}

impl<W> Default for Index<W> {
    fn default() -> Index<W> {
        let (keys, ranges) = (BTreeMap::new(), IntervalTree::default());
        Index { keys, ranges, last_group: 0, watches: 0 }
    }
}

impl<W> Index<W> {
    pub fn is_empty(&self) -> bool {
        self.watches == 0
    }

    /// Adds a watch under a number that no other watch has.
    pub fn insert(
        &mut self,
        range: &KeyRange,
        event_filter: EventFilter,
        number: u64,
        watch: Rc<W>,
    ) {
        let groups = match range.only_key() {
            Some(key) => self.keys.entry(key.clone()).or_default(),
            None => {
                if self.ranges.get_mut(range).is_none() {
                    self.ranges.insert(range, Vec::new());
                }
                let Some(groups) = self.ranges.get_mut(range) else { return };
                groups
            }
        };
        if !groups.iter().any(|group| group.event_filter == event_filter) {
            self.last_group += 1;
            let members = RefCell::default();
            groups.push(Rc::new(Group { id: self.last_group, event_filter, members }));
        }
        let group = groups.iter().find(|group| group.event_filter == event_filter);
        if let Some(group) = group
            && group.members.borrow_mut().insert(number, watch).is_none()
        {
            self.watches += 1;
        }
    }

    /// Removes a watch, if it exists.
    pub fn remove(&mut self, range: &KeyRange, event_filter: EventFilter, number: u64) {
        let groups = match range.only_key() {
            Some(key) => self.keys.get_mut(key),
            None => self.ranges.get_mut(range),
        };
        let Some(groups) = groups else { return };
        for group in groups.iter().filter(|group| group.event_filter == event_filter) {
            let removed = group.members.borrow_mut().remove(&number);
            self.watches -= usize::from(removed.is_some());
        }
        groups.retain(|group| !group.members.borrow().is_empty());
        if groups.is_empty() {
            match range.only_key() {
                Some(key) => drop(self.keys.remove(key)),
                None => drop(self.ranges.remove(range)),
            }
        }
    }

    /// Calls `found` with every group whose range contains the key.
    pub fn find(&self, key: &[u8], mut found: impl FnMut(&Rc<Group<W>>)) {
        self.keys.get(key).into_iter().flatten().for_each(&mut found);
        self.ranges.find(key, |groups| groups.iter().for_each(&mut found));
    }

    /// Removes all watches and returns them.
    pub fn take(&mut self) -> Vec<Rc<W>> {
        let taken = std::mem::take(self);
        self.last_group = taken.last_group;
        let mut all = Vec::new();
        let mut empty = |groups: &Groups<W>| {
            let members = groups.iter().flat_map(|group| group.members.take());
            all.extend(members.map(|(_, watch)| watch));
        };
        taken.keys.values().for_each(&mut empty);
        taken.ranges.for_each(&mut empty);
        all
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const EACH: [EventFilter; 3] = [
        EventFilter::ALL,
        EventFilter { puts: true, deletes: false, previous: false },
        EventFilter { puts: false, deletes: true, previous: true },
    ];

    /// Short keys of few letters, so that ranges overlap.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(0_u8..3, 1..4)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        let end = prop_oneof![Just(Vec::new()), Just(vec![0]), key()];
        (key(), end).prop_filter_map("empty", |(key, end)| KeyRange::of(&key, &end))
    }

    proptest! {
        #[test]
        fn the_index_agrees_with_a_linear_scan(
            watches in proptest::collection::vec((range(), 0_usize..3, any::<bool>()), 0..60),
            asked in proptest::collection::vec(key(), 1..20),
        ) {
            let mut index = Index::default();
            for (number, (range, event_filter, _)) in watches.iter().enumerate() {
                index.insert(range, EACH[*event_filter], number as u64, Rc::new(number));
            }
            for (number, (range, event_filter, stays)) in watches.iter().enumerate() {
                if !stays {
                    index.remove(range, EACH[*event_filter], number as u64);
                    // Neither the watch that was just removed nor one that never existed is there.
                    index.remove(range, EACH[*event_filter], number as u64);
                    index.remove(range, EACH[*event_filter], 1_000_000);
                }
            }
            for key in asked {
                let mut found = Vec::new();
                index.find(&key, |group| {
                    for (_, watch) in group.members(None, usize::MAX) {
                        found.push((*watch, group.event_filter));
                    }
                });
                found.sort_by_key(|(number, _)| *number);
                let all = watches.iter().enumerate();
                let expected: Vec<_> = all
                    .filter(|(_, (range, _, stays))| *stays && range.contains(&key))
                    .map(|(number, (_, event_filter, _))| (number, EACH[*event_filter]))
                    .collect();
                prop_assert_eq!(found, expected);
            }
            let stay = watches.iter().filter(|(_, _, stays)| *stays).count();
            prop_assert_eq!(index.is_empty(), stay == 0);
            prop_assert_eq!(index.take().len(), stay);
            prop_assert!(index.is_empty());
        }
    }
}
