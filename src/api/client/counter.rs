//! Count of the calls that are in some state, which a dropped call leaves too.

use std::cell::Cell;

/// One call in a count, until it is dropped.
pub(super) struct Counted<'a>(&'a Cell<usize>);

impl<'a> Counted<'a> {
    pub(super) fn within(count: &'a Cell<usize>) -> Counted<'a> {
        count.update(|count| count + 1);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.update(|count| count - 1);
    }
}
