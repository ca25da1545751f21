//! Reads of key ranges, at the current or a past revision.
//!
//! Filters, order and limit are etcd's. The count covers the whole range, whatever is left out.
//! Filters apply first, then the order, then the limit. A range in key order is answered during the
//! walk. Any other order visits all items, but keeps and sorts only about as many as its limit.
//!
//! # Counting
//! A client that reads a range page by page gets with each page the number of keys from there on.
//! Counting them by a walk would make the whole read quadratic. The [tree](super::tree) knows the
//! number of current keys. The number at a past revision follows from it and from the changes
//! since, if there are few. Otherwise the rest of the range is walked.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;

use super::key_index::{LiveKeys, Range, Versions};
use super::key_version::KeyVersion;
use super::{LoggedChange, Store};
use crate::limits::ITEM_OVERHEAD_BYTES;
use crate::{CancelCheck, KeyValue, RangeRequest, Refusal, SortOrder, SortTarget, is_one_key};
use kvraft_types::Revision;

/// Number of items below which dropping the surplus is not worth a pass.
const MIN_SELECTION: usize = 64;

/// Result of reading a range.
pub struct RangeResult<Item = KeyValue> {
    pub items: Vec<Item>,
    /// True if the limit or the size left items out.
    pub more: bool,
    /// True if the size left items out.
    pub cut: bool,
    /// Number of keys in the whole range.
    pub count: u64,
    /// Bytes of keys and values, with overhead.
    pub payload: usize,
    /// Number of keys that were visited or at least counted.
    pub visited: u64,
    /// Number of keys that were walked over.
    pub walked: u64,
}

impl<Item> Default for RangeResult<Item> {
    fn default() -> Self {
        let items = Vec::new();
        RangeResult { items, more: false, cut: false, count: 0, payload: 0, visited: 0, walked: 0 }
    }
}

impl Store {
    /// Reads a range, but returns no more than `max_bytes` bytes of it; the first item always fits.
    pub fn range(
        &self,
        request: &RangeRequest,
        max_bytes: usize,
        keep_going: CancelCheck,
    ) -> Result<RangeResult, Refusal> {
        self.range_as(request, max_bytes, keep_going, |item| item.show(!request.keys_only))
    }

    /// Same as [`Store::range`], with items that `show` makes from the stored versions.
    pub fn range_as<Item>(
        &self,
        request: &RangeRequest,
        max_bytes: usize,
        keep_going: CancelCheck,
        show: impl Fn(&KeyVersion) -> Item,
    ) -> Result<RangeResult<Item>, Refusal> {
        let as_of = self.read_revision(request.revision)?;
        let mut rest = self.items(&request.start, &request.end, as_of, keep_going);
        let mut page = Page::new(request, max_bytes);
        // No key is empty, so none comes before a zero byte.
        let whole = request.start[..] <= b"\0"[..] && request.end.is_empty() && as_of.is_none();
        let mut count = 0;
        if request.count_only && !whole {
            // The answer holds no items, and all keys are counted below.
        } else if request.is_in_key_order() || request.count_only {
            for item in rest.by_ref() {
                count += 1;
                if request.matches_filters(item) && !page.take(item, &show) {
                    break;
                }
            }
        } else {
            let order = |one: &&KeyVersion, two: &&KeyVersion| request.compare(one, two);
            // One item beyond the limit shows that there are more.
            let needed = page.skip.saturating_add(page.limit).saturating_add(1) as usize;
            let mut wanted = Vec::new();
            for item in rest.by_ref() {
                count += 1;
                wanted.extend(request.matches_filters(item).then_some(item));
                if wanted.len() / 2 > needed.max(MIN_SELECTION) {
                    wanted.select_nth_unstable_by(needed, order);
                    wanted.truncate(needed);
                }
            }
            // An incomplete list needs no order: the answer is no longer needed.
            if !rest.is_cancelled {
                wanted.sort_by(order);
            }
            wanted.into_iter().all(|item| page.take(item, &show));
        }
        let count = match whole {
            true => self.keys.count() as u64,
            false => count + self.count_rest(&mut rest, request),
        };
        Ok(RangeResult { count, visited: rest.visited, walked: rest.walked, ..page.found })
    }

    /// Counts the keys that `rest` has not reached. They count as visited whether or not they are,
    /// because a transaction's limit must apply alike on every replica.
    fn count_rest(&self, rest: &mut Items, request: &RangeRequest) -> u64 {
        let revision = match &rest.walk {
            Walk::Current(keys) => {
                rest.visited += keys.len() as u64;
                return keys.len() as u64;
            }
            Walk::One(_) => return rest.count() as u64,
            Walk::Historical { revision, .. } => *revision,
        };
        let from = match rest.last {
            Some(item) => Bound::Excluded(item.key()),
            None => Bound::Included(&request.start[..]),
        };
        let range = (from, upper(&request.end));
        match self.count_at(revision, range, rest.keep_going) {
            Some(count) => {
                // Counts as walked over, because another replica may have to walk.
                let visited = self.keys.count_all(range) as u64;
                (rest.visited, rest.walked) = (rest.visited + visited, rest.walked + visited);
                count
            }
            None => rest.count() as u64,
        }
    }

    /// Returns the number of keys in a range at a past revision, if few changes were made since.
    fn count_at(
        &self,
        revision: Revision,
        range: Range<'_>,
        keep_going: CancelCheck,
    ) -> Option<u64> {
        let changes = self.history.as_ref()?.changes_after(revision)?;
        let now = self.keys.range(range).len();
        if changes.len() > now / 4 {
            return None;
        }
        let changed = changes.map(LoggedChange::key).take_while(|_| keep_going());
        let changed: BTreeSet<&[u8]> =
            changed.filter(|key| RangeBounds::<[u8]>::contains(&range, *key)).collect();
        let count = changed.into_iter().fold(now, |count, key| {
            let (then, now) = (self.keys.at(key, revision), self.keys.get(key));
            count + usize::from(then.is_some()) - usize::from(now.is_some())
        });
        Some(count as u64)
    }

    /// Returns the past revision to read at; `None` means the current one.
    fn read_revision(&self, revision: Revision) -> Result<Option<Revision>, Refusal> {
        if revision.0 == 0 || revision == self.revision {
            return Ok(None);
        }
        if revision > self.revision {
            return Err(Refusal::FutureRevision);
        }
        let kept = self.history.as_ref().is_some_and(|history| revision >= history.compacted());
        if kept { Ok(Some(revision)) } else { Err(Refusal::Compacted) }
    }

    /// Checks that `revision` can be read.
    pub fn check_revision(&self, revision: Revision) -> Result<(), Refusal> {
        self.read_revision(revision).map(|_| ())
    }

    /// Returns the keys from `start` on, as of `revision`.
    pub fn items_at(&self, revision: Revision, start: &Bytes) -> Result<Items<'_>, Refusal> {
        Ok(self.items(start, &Bytes::new(), self.read_revision(revision)?, &|| true))
    }

    /// Returns the keys of a range in order, as they are or as they were at `as_of`.
    pub fn items<'a>(
        &'a self,
        start: &Bytes,
        end: &Bytes,
        as_of: Option<Revision>,
        keep_going: CancelCheck<'a>,
    ) -> Items<'a> {
        let range = (Bound::Included(&start[..]), upper(end));
        let walk = match as_of {
            _ if !end.is_empty() && start >= end => Walk::One(None),
            None if is_one_key(start, end) => Walk::One(self.keys.get(start)),
            None => Walk::Current(self.keys.range(range)),
            Some(revision) => {
                Walk::Historical { revision, keys: Box::new(self.keys.all(range, revision)) }
            }
        };
        Items { walk, keep_going, visited: 0, walked: 0, last: None, is_cancelled: false }
    }

    /// Returns the version of `key` at `revision`, if that is still known.
    pub fn key_at(&self, key: &[u8], revision: Revision) -> Option<&KeyVersion> {
        self.history.as_ref().filter(|history| revision >= history.compacted())?;
        self.keys.at(key, revision)
    }
}

fn upper(end: &Bytes) -> Bound<&[u8]> {
    if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) }
}

/// Iterator over the keys of a range, at the current or a past revision.
pub struct Items<'a> {
    walk: Walk<'a>,
    keep_going: CancelCheck<'a>,
    /// Number of keys visited, whether or not they existed at the revision.
    pub visited: u64,
    /// Number of keys visited, without those that were only counted.
    pub walked: u64,
    /// Last item returned.
    last: Option<&'a KeyVersion>,
    /// True if the callback ended the walk, so that items may be missing.
    is_cancelled: bool,
}

enum Walk<'a> {
    One(Option<&'a KeyVersion>),
    Current(LiveKeys<'a>),
    /// For a key with a history, the search takes O(log n) in the number of its versions; other
    /// keys need none.
    Historical {
        revision: Revision,
        keys: Box<dyn Iterator<Item = Option<Versions<'a>>> + 'a>,
    },
}

impl Items<'_> {
    /// Returns the number of items left; only known for current keys.
    pub fn left(&self) -> usize {
        match &self.walk {
            Walk::One(item) => usize::from(item.is_some()),
            Walk::Current(keys) => keys.len(),
            Walk::Historical { .. } => 0,
        }
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = &'a KeyVersion;

    fn next(&mut self) -> Option<&'a KeyVersion> {
        loop {
            let item = match &mut self.walk {
                Walk::One(item) => Some(item.take()?),
                Walk::Current(keys) => keys.next().map(|live| Some(&live.item))?,
                Walk::Historical { revision, keys } => keys.next()?.and_then(|it| it.at(*revision)),
            };
            if !(self.keep_going)() {
                self.is_cancelled = true;
                return None;
            }
            self.visited += 1;
            self.walked += 1;
            if item.is_some() {
                self.last = item;
                return item;
            }
        }
    }
}

/// Answer that is being filled.
struct Page<Item> {
    skip: u64,
    limit: u64,
    max_bytes: usize,
    with_values: bool,
    found: RangeResult<Item>,
}

impl<Item> Page<Item> {
    fn new(request: &RangeRequest, max_bytes: usize) -> Self {
        let limit = match (request.count_only, request.limit) {
            (true, _) => 0,
            (false, 0) => u64::MAX,
            (false, limit) => limit,
        };
        let (with_values, found) = (!request.keys_only, RangeResult::default());
        Page { skip: request.skip, limit, max_bytes, with_values, found }
    }

    /// Adds the next item. Returns false if neither it nor any later item belongs to the answer.
    fn take(&mut self, item: &KeyVersion, show: impl Fn(&KeyVersion) -> Item) -> bool {
        if self.limit == 0 {
            return false;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return true;
        }
        let bytes = if self.with_values { item.bytes() as usize } else { item.key().len() };
        let found = &mut self.found;
        let payload = found.payload + bytes + ITEM_OVERHEAD_BYTES;
        let limited = found.items.len() as u64 >= self.limit;
        found.cut = payload > self.max_bytes && !found.items.is_empty() && !limited;
        found.more = found.cut || limited;
        if !found.more {
            found.payload = payload;
            found.items.push(show(item));
        }
        !found.more
    }
}

impl RangeRequest {
    fn is_in_key_order(&self) -> bool {
        self.sort_target == SortTarget::Key && self.sort_order != SortOrder::Descend
    }

    fn matches_filters(&self, item: &KeyVersion) -> bool {
        let within =
            |it: Revision, min: Revision, max: Revision| it >= min && (max.0 == 0 || it <= max);
        within(item.mod_revision(), self.min_mod_revision, self.max_mod_revision)
            && within(item.create_revision(), self.min_create_revision, self.max_create_revision)
    }

    fn compare(&self, one: &KeyVersion, two: &KeyVersion) -> Ordering {
        let (one, two) = (one.fields(), two.fields());
        let order = match self.sort_target {
            SortTarget::Key => one.key.cmp(two.key),
            SortTarget::Version => one.version.cmp(&two.version),
            SortTarget::Create => one.create_revision.cmp(&two.create_revision),
            SortTarget::Mod => one.mod_revision.cmp(&two.mod_revision),
            SortTarget::Value => one.value.cmp(two.value),
        };
        let order = if self.sort_order == SortOrder::Descend { order.reverse() } else { order };
        order.then_with(|| one.key.cmp(two.key))
    }
}
