//! Compact representation of the values in a history.
//!
//! The search compares and stores millions of states, and a string that grows by appends would be
//! copied at each of them. The values of a history are therefore examined once, in advance.
//! *Mentioned* values are those that a read returned or that an operation expected: only they can
//! distinguish one state from another. They are sorted, and a state is one of three things:
//!
//! - The key is absent.
//! - The key's value is a prefix of some mentioned values. These values are neighbours in the
//!   sorted list, so the state consists of their range and the length of the prefix. An append
//!   narrows the range.
//! - The key has any other value, called *junk*. No append turns junk into a mentioned value, so no
//!   response can distinguish it from other junk.

use std::collections::BTreeSet;

use bytes::Bytes;

/// Values that a history mentions.
pub struct Values {
    /// Mentioned values, sorted.
    mentioned: Vec<Bytes>,
    /// Appended pieces. If there are none, a proper prefix of a mentioned value is junk.
    pieces: BTreeSet<Bytes>,
    /// Lengths of the pieces.
    lengths: BTreeSet<usize>,
}

/// Value of a key, as far as a history can distinguish it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    Absent,
    Junk,
    /// The first `length` bytes of the mentioned values from `first` to before `end`, and of no
    /// others.
    Begins {
        first: u32,
        end: u32,
        length: u32,
    },
}

impl Values {
    /// Prepares the mentioned values and the appended pieces.
    pub fn new(mut mentioned: Vec<Bytes>, pieces: BTreeSet<Bytes>) -> Values {
        mentioned.sort();
        mentioned.dedup();
        let lengths = pieces.iter().map(Bytes::len).collect();
        Values { mentioned, pieces, lengths }
    }

    /// Returns the state in which a key has this value.
    pub fn state(&self, value: Option<&Bytes>) -> State {
        let Some(value) = value else { return State::Absent };
        let all = State::Begins { first: 0, end: self.mentioned.len() as u32, length: 0 };
        let state = self.longer(all, value);
        if !self.pieces.is_empty() || self.is_whole(state) { state } else { State::Junk }
    }

    /// Returns the state after `more` is appended to the value.
    pub fn longer(&self, state: State, more: &[u8]) -> State {
        let (first, end, length) = match state {
            State::Absent => (0, self.mentioned.len() as u32, 0),
            State::Junk => return State::Junk,
            State::Begins { first, end, length } => (first, end, length),
        };
        let range = &self.mentioned[first as usize..end as usize];
        // All values in the range begin with the same bytes, so the rest of each value is sorted,
        // too. A value that ends within `more` comes before those that contain all of it.
        let next = |value: &Bytes| {
            let rest = &value[length as usize..];
            rest.get(..more.len()).unwrap_or(rest).cmp(more)
        };
        let skip = range.partition_point(|value| next(value).is_lt());
        let count = range[skip..].partition_point(|value| next(value).is_eq());
        let first = first + skip as u32;
        match count {
            0 => State::Junk,
            count => State::Begins {
                first,
                end: first + count as u32,
                length: length + more.len() as u32,
            },
        }
    }

    /// Returns true if `rest` may consist of appended pieces: it is empty, or begins with a piece.
    fn may_be_appended(&self, rest: &[u8]) -> bool {
        let begins = |length: &usize| rest.get(..*length).is_some_and(|r| self.pieces.contains(r));
        rest.is_empty() || self.lengths.range(..=rest.len()).any(begins)
    }

    /// Returns true if the state is a mentioned value itself. That value is the shortest of its
    /// range, and therefore the first.
    fn is_whole(&self, state: State) -> bool {
        match state {
            State::Absent => true,
            State::Junk => false,
            State::Begins { first, length, .. } => {
                self.mentioned[first as usize].len() == length as usize
            }
        }
    }

    /// Returns true if appends might lead from one state to the other.
    pub fn may_grow(&self, from: State, to: State) -> bool {
        let State::Begins { first: whole, length: longer, .. } = to else { return false };
        let length = match from {
            State::Absent => 0,
            State::Begins { first, end, length } if (first..end).contains(&whole) => length,
            _ => return false,
        };
        let value = &self.mentioned[whole as usize][..longer as usize];
        value.get(length as usize..).is_some_and(|rest| self.may_be_appended(rest))
    }
}
