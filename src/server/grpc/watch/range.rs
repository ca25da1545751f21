//! Key ranges of watches, and the kinds of changes that they want.

use bytes::Bytes;

use kvraft_kv::{after, prefix_end};

/// End of a range. Every key is before `End`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UpperBound {
    Key(Bytes),
    End,
}

/// Half-open, non-empty range. Ordered by its start, then by its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyRange {
    start: Bytes,
    end: UpperBound,
}

impl KeyRange {
    /// Converts the two fields of etcd's requests. Returns `None` if the range is empty. Copies the
    /// bytes, because a watch lives long and must not keep its whole request in memory.
    pub fn of(key: &[u8], range_end: &[u8]) -> Option<KeyRange> {
        let start = Bytes::copy_from_slice(if key.is_empty() { &[0] } else { key });
        let end = match range_end {
            [] => UpperBound::Key(after(&start)),
            [0] => UpperBound::End,
            end => UpperBound::Key(Bytes::copy_from_slice(end)),
        };
        (UpperBound::Key(start.clone()) < end).then_some(KeyRange { start, end })
    }

    /// Returns the range of all keys that begin with `prefix`.
    pub fn prefix(prefix: &[u8]) -> KeyRange {
        let end = prefix_end(prefix);
        let end = if end.is_empty() { UpperBound::End } else { UpperBound::Key(end) };
        KeyRange { start: Bytes::copy_from_slice(prefix), end }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let is_before_the_end = match &self.end {
            UpperBound::Key(end) => key < &end[..],
            UpperBound::End => true,
        };
        self.start <= key && is_before_the_end
    }

    /// Returns the key if the range can contain only one.
    pub fn only_key(&self) -> Option<&Bytes> {
        let UpperBound::Key(end) = &self.end else { return None };
        let (last, before) = end.split_last()?;
        (*last == 0 && self.start == before).then_some(&self.start)
    }

    pub fn start(&self) -> &Bytes {
        &self.start
    }

    pub fn end(&self) -> &UpperBound {
        &self.end
    }

    /// Returns the start and the end, which is empty if there is no upper bound.
    pub(super) fn bounds(&self) -> (&[u8], &[u8]) {
        match &self.end {
            UpperBound::Key(end) => (&self.start, end),
            UpperBound::End => (&self.start, &[]),
        }
    }

    /// Returns the size of the range in memory.
    pub fn bytes(&self) -> usize {
        let end = match &self.end {
            UpperBound::Key(end) => end.len(),
            UpperBound::End => 0,
        };
        self.start.len() + end
    }
}

/// Kinds of changes that a watch wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventFilter {
    pub puts: bool,
    pub deletes: bool,
    /// True if its events include the versions that they replace.
    pub previous: bool,
}

impl EventFilter {
    pub const ALL: EventFilter = EventFilter { puts: true, deletes: true, previous: false };

    pub fn accepts(self, is_delete: bool) -> bool {
        if is_delete { self.deletes } else { self.puts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_etcds_semantics() {
        let contains = |key: &[u8], end: &[u8], asked: &[u8]| {
            KeyRange::of(key, end).map(|range| range.contains(asked))
        };
        assert_eq!(contains(b"a", b"", b"a"), Some(true));
        assert_eq!(contains(b"a", b"", b"a\0"), Some(false));
        assert_eq!(contains(b"a", b"c", b"b\xff"), Some(true));
        assert_eq!(contains(b"a", b"c", b"c"), Some(false));
        assert_eq!(contains(b"a", b"\0", b"\xff\xff"), Some(true));
        assert_eq!(contains(b"b", b"\0", b"a"), Some(false));
        assert_eq!(contains(b"", b"\0", b"\0"), Some(true));
        assert_eq!(contains(b"", b"", b"\0"), Some(true));
        assert_eq!(contains(b"", b"", b"a"), Some(false));
        assert_eq!(contains(b"b", b"a", b"a"), None);
        assert_eq!(contains(b"a", b"a", b"a"), None);
        assert_eq!(KeyRange::of(b"a", b"").unwrap().only_key().unwrap(), "a");
        assert_eq!(KeyRange::of(b"a", b"a\0").unwrap().only_key().unwrap(), "a");
        assert_eq!(KeyRange::of(b"a", b"b\0").unwrap().only_key(), None);
        assert_eq!(KeyRange::of(b"a", b"\0").unwrap().only_key(), None);
    }

    #[test]
    fn a_prefix_ends_before_the_next_one() {
        let holds = |prefix: &[u8], key: &[u8]| KeyRange::prefix(prefix).contains(key);
        assert!(holds(b"a/", b"a/") && holds(b"a/", b"a/\xff") && !holds(b"a/", b"a0"));
        assert!(holds(b"a\xff", b"a\xffz") && !holds(b"a\xff", b"b"));
        assert!(holds(b"\xff", b"\xff\xff") && !holds(b"\xff", b"\xfe"));
        assert!(holds(b"", b"x"));
    }
}
