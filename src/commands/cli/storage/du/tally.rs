//! Sums of keys by their prefixes.
//!
//! The keys arrive in order, so a prefix is complete as soon as a key lacks it. Only then is it
//! known whether the prefix forms a level, which moves the rows below it one level down. So each
//! prefix of the last key keeps the largest rows of each level below it, and nothing else.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;
use std::ops::AddAssign;

use super::grouping::{Grouping, Members};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub keys: u64,
    /// Bytes of the current keys and values.
    pub bytes: u64,
    /// Bytes of the replaced and deleted ones that no compaction has discarded.
    pub old_bytes: u64,
    /// Number of puts since the current keys were created.
    pub writes: u64,
}

impl Usage {
    pub fn all_bytes(self) -> u64 {
        self.bytes + self.old_bytes
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.old_bytes += other.old_bytes;
        self.writes += other.writes;
    }
}

/// Prefix, or whole key, with its sums.
pub type Row = (Vec<u8>, Usage);

/// Result of a tally.
pub struct Ranking {
    /// The largest first.
    pub rows: Vec<Row>,
    pub total: Usage,
    /// Number of rows beyond the limit.
    pub omitted: u64,
}

/// Largest of some rows.
#[derive(Default)]
struct Rows {
    largest: BTreeMap<(Reverse<u64>, Vec<u8>), Usage>,
    /// Number of all rows.
    count: u64,
}

impl Rows {
    fn of(prefix: &[u8], usage: Usage) -> Rows {
        let rank = (Reverse(usage.all_bytes()), prefix.to_vec());
        Rows { largest: BTreeMap::from([(rank, usage)]), count: 1 }
    }

    fn merge(&mut self, mut other: Rows, limit: usize) {
        // With a high limit, moving the longer list each time would take quadratic time.
        if other.largest.len() > self.largest.len() {
            mem::swap(self, &mut other);
        }
        self.count += other.count;
        self.largest.extend(other.largest);
        while self.largest.len() > limit {
            self.largest.pop_last();
        }
    }
}

/// Keys with one prefix.
#[derive(Default)]
struct Branch {
    usage: Usage,
    /// Usage of the key that equals the prefix. It gets a row unless the prefix gets one.
    own: Option<Usage>,
    /// Rows below the prefix, the top level first.
    levels: Vec<Rows>,
    /// True if a row of the top level ends with a separator.
    has_separated_row: bool,
}

impl Branch {
    fn merge(&mut self, other: Branch, limit: usize) {
        self.usage += other.usage;
        self.own = self.own.or(other.own);
        self.has_separated_row |= other.has_separated_row;
        self.levels.resize_with(self.levels.len().max(other.levels.len()), Rows::default);
        self.levels.iter_mut().zip(other.levels).for_each(|(it, rows)| it.merge(rows, limit));
    }

    /// Adds the row for `prefix`, if it gets one, after the last key with that prefix.
    fn complete(&mut self, prefix: &[u8], grouping: &Grouping) {
        let own = self.own.take();
        let rows = self.levels.first().map_or(0, |top| top.count) + u64::from(own.is_some());
        if grouping.is_level(prefix, Members { rows, has_separated_row: self.has_separated_row }) {
            self.levels.insert(0, Rows::of(prefix, self.usage));
            self.levels.truncate(grouping.depth);
            self.has_separated_row = grouping.ends_with_separator(prefix);
        } else if let Some(own) = own {
            let levels = vec![Rows::of(prefix, own)];
            self.merge(Branch { levels, ..Branch::default() }, grouping.limit);
        }
    }
}

pub struct Tally {
    pub grouping: Grouping,
    pub total: Usage,
    /// Last key, as far as its levels are shown.
    last: Vec<u8>,
    /// Branches for prefixes of the last key, by their length.
    open: BTreeMap<usize, Branch>,
}

impl Tally {
    pub fn new(grouping: Grouping) -> Tally {
        Tally { grouping, total: Usage::default(), last: Vec::new(), open: BTreeMap::new() }
    }

    pub fn add(&mut self, key: &[u8], usage: Usage) {
        let key = self.grouping.shown_part(key);
        let shared = self.last.iter().zip(key).take_while(|(a, b)| a == b).count();
        self.complete_beyond(shared);
        self.last = key.to_vec();
        let branch = self.open.entry(key.len()).or_default();
        branch.usage += usage;
        *branch.own.get_or_insert_default() += usage;
        self.total += usage;
    }

    /// Completes the prefixes of the last key that are longer than `length`.
    fn complete_beyond(&mut self, length: usize) {
        let mut longer = self.open.split_off(&(length + 1));
        let mut completed = Branch::default();
        for end in (length + 1..=self.last.len()).rev() {
            if let Some(branch) = longer.last_entry().filter(|it| *it.key() == end) {
                completed.merge(branch.remove(), self.grouping.limit);
            }
            completed.complete(&self.last[..end], &self.grouping);
        }
        self.open.entry(length).or_default().merge(completed, self.grouping.limit);
    }

    pub fn finish(mut self) -> Ranking {
        self.complete_beyond(0);
        let mut all = Rows::default();
        for rows in self.open.into_values().flat_map(|branch| branch.levels) {
            all.merge(rows, self.grouping.limit);
        }
        let omitted = all.count - all.largest.len() as u64;
        let rows = all.largest.into_iter().map(|((_, prefix), usage)| (prefix, usage));
        Ranking { rows: rows.collect(), total: self.total, omitted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_has_its_sum_and_only_the_largest_rows_stay() {
        let mut tally =
            Tally::new(Grouping { root: Vec::new(), separators: None, depth: 2, limit: 6 });
        let keys =
            [("/a/b/c", 1), ("/a/b/d", 2), ("/a/e", 4), ("u", 1), ("u:", 8), ("u:1", 9), ("v", 2)];
        for (key, bytes) in keys {
            tally.add(key.as_bytes(), Usage { bytes, ..Usage::default() });
        }
        let Ranking { rows, total, omitted } = tally.finish();
        let rows = rows.into_iter().map(|(it, sum)| format!("{} {}", it.escape_ascii(), sum.bytes));
        assert_eq!(Vec::from_iter(rows), ["u: 17", "u:1 9", "/a/ 7", "/a/e 4", "/a/b/ 3", "v 2"]);
        assert_eq!((total.bytes, omitted), (27, 1));
    }

    #[test]
    fn keys_without_a_separator_are_grouped_by_their_common_prefix() {
        let numbered = |prefix: &'static str| (0..30).map(move |it| format!("{prefix}{it:02}"));
        let keys = numbered("a.b.").chain(numbered("session-")).chain(numbered("user"));
        let mut tally =
            Tally::new(Grouping { root: Vec::new(), separators: None, depth: 1, limit: 9 });
        for key in keys.chain(["zebra", "zero"].map(String::from)) {
            tally.add(key.as_bytes(), Usage { bytes: 1, ..Usage::default() });
        }
        let rows = tally.finish().rows.into_iter();
        let rows = rows.map(|(it, sum)| format!("{} {}", it.escape_ascii(), sum.bytes));
        assert_eq!(
            Vec::from_iter(rows),
            ["a.b. 30", "session- 30", "user 30", "zebra 1", "zero 1"]
        );
    }
}
