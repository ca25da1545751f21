//! Sums of keys by their prefixes.
//!
//! The keys arrive in order, so a prefix is complete as soon as a key lacks it. Only the prefixes
//! of the last key and the largest complete ones stay in memory.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::AddAssign;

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

#[derive(Clone)]
pub struct Grouping {
    /// Prefix of all keys, after which the levels begin.
    pub root: Vec<u8>,
    pub separators: Vec<u8>,
    pub depth: usize,
    pub limit: usize,
}

impl Grouping {
    /// Returns the prefixes of `key`, the shortest first. A key with few levels ends the list.
    fn prefixes<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = &'k [u8]> {
        // A separator at the beginning, as in `/registry`, ends no level.
        let ends =
            (self.root.len() + 2..key.len()).filter(|end| self.separators.contains(&key[end - 1]));
        ends.chain([key.len()]).take(self.depth).map(|end| &key[..end])
    }
}

/// Prefix, or whole key, with its sums.
pub type Row = (Vec<u8>, Usage);

pub struct Tally {
    pub grouping: Grouping,
    pub total: Usage,
    /// Prefixes of the last key.
    open: Vec<Row>,
    largest: BTreeMap<(Reverse<u64>, Vec<u8>), Usage>,
    /// Number of complete rows beyond the limit.
    pub omitted: u64,
}

impl Tally {
    pub fn new(grouping: Grouping) -> Tally {
        Tally {
            grouping,
            total: Usage::default(),
            open: Vec::new(),
            largest: BTreeMap::new(),
            omitted: 0,
        }
    }

    pub fn add(&mut self, key: &[u8], usage: Usage) {
        let prefixes = Vec::from_iter(self.grouping.prefixes(key));
        let shared =
            self.open.iter().zip(&prefixes).take_while(|(it, prefix)| it.0 == **prefix).count();
        self.close_from(shared);
        self.open.extend(prefixes[shared..].iter().map(|it| (it.to_vec(), Usage::default())));
        self.open.iter_mut().for_each(|(_, sum)| *sum += usage);
        self.total += usage;
    }

    fn close_from(&mut self, level: usize) {
        for (prefix, usage) in self.open.drain(level..) {
            self.largest.insert((Reverse(usage.all_bytes()), prefix), usage);
            if self.largest.len() > self.grouping.limit {
                self.largest.pop_last();
                self.omitted += 1;
            }
        }
    }

    /// Returns the rows after the last key, the largest first.
    pub fn finish(&mut self) -> Vec<Row> {
        self.close_from(0);
        self.largest.iter().map(|((_, prefix), usage)| (prefix.clone(), *usage)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_has_its_sum_and_only_the_largest_rows_stay() {
        let mut tally =
            Tally::new(Grouping { root: Vec::new(), separators: b"/:".into(), depth: 2, limit: 6 });
        let keys =
            [("/a/b/c", 1), ("/a/b/d", 2), ("/a/e", 4), ("u", 1), ("u:", 8), ("u:1", 9), ("v", 2)];
        for (key, bytes) in keys {
            tally.add(key.as_bytes(), Usage { bytes, ..Usage::default() });
        }
        let rows = tally
            .finish()
            .into_iter()
            .map(|(it, sum)| format!("{} {}", it.escape_ascii(), sum.bytes));
        assert_eq!(Vec::from_iter(rows), ["u: 17", "u:1 9", "/a/ 7", "/a/e 4", "/a/b/ 3", "v 2"]);
        assert_eq!((tally.total.bytes, tally.omitted), (27, 1));
    }
}
