//! Events of the revision that the hub is examining, by the group of watches that they concern.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use super::event::{Event, EventBuffer, EventList, bytes_of, replaced_by};
use super::index::{Group, Index};
use super::watcher::Watcher;
use kvraft_kv::store::{LoggedChange, Store};
use kvraft_net::memory_budget::{MemoryBudget, Reservation};
use kvraft_types::limits::ledger::Class;

/// Group with its events. They are `None` if there was no memory, so that it must read them later.
pub type GroupEvents = (Rc<Group<Watcher>>, Option<Arc<EventList>>);

#[derive(Default)]
pub struct Gathering {
    groups: BTreeMap<u64, (Rc<Group<Watcher>>, EventBuffer)>,
    /// Memory of the versions, which all groups share, and that of the groups' own lists.
    version_bytes: usize,
    list_bytes: usize,
    memory: Option<Reservation>,
    is_out_of_memory: bool,
}

impl Gathering {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Adds a change to the groups that it concerns, and returns their number.
    pub fn add(&mut self, store: &Store, index: &Index<Watcher>, change: &LoggedChange) -> usize {
        let mut concerned = 0;
        let mut replaced = None;
        let mut event_bytes = 0;
        index.find(change.key(), |group| {
            if !group.event_filter.accepts(change.is_deletion()) {
                return;
            }
            concerned += 1;
            let fresh = || (Rc::clone(group), EventBuffer::default());
            let (_, events) = self.groups.entry(group.id).or_insert_with(fresh);
            if self.is_out_of_memory {
                return;
            }
            let previous = match group.event_filter.previous {
                true => *replaced.get_or_insert_with(|| replaced_by(store, change)),
                false => None,
            };
            let event = Event::new(change, previous);
            event_bytes = event.bytes();
            events.push(event);
        });
        if concerned > 0 {
            self.version_bytes += event_bytes + replaced.flatten().map_or(0, bytes_of);
            self.list_bytes += concerned * size_of::<Event>();
        }
        concerned
    }

    /// Reserves memory for the events so far, or else drops them.
    pub fn reserve(&mut self, budget: &Arc<MemoryBudget>) {
        if self.is_empty() || self.is_out_of_memory {
            return;
        }
        // A reservation counts as at most a quarter of the budget. That suits the versions, which
        // the store holds too, but not the lists of thousands of groups.
        let memory = self.memory.get_or_insert_with(|| budget.nothing(Class::Output));
        if memory.try_grow(self.version_bytes + self.list_bytes) && self.list_bytes < memory.bytes()
        {
            return;
        }
        self.is_out_of_memory = true;
        self.memory = None;
        self.groups.values_mut().for_each(|(_, events)| *events = EventBuffer::default());
    }

    /// Returns the groups of the complete revision, and the memory of its versions.
    pub fn finish(mut self, budget: &Arc<MemoryBudget>) -> (VecDeque<GroupEvents>, usize) {
        self.reserve(budget);
        let memory = self.memory.map(Arc::new);
        let finish = |(group, events): (_, EventBuffer)| {
            (group, memory.clone().map(|memory| events.finish(memory)))
        };
        (self.groups.into_values().map(finish).collect(), self.version_bytes)
    }
}
