//! Merge of several files by time, although the files are read one after the other.
//!
//! A line appears in its file slightly after the time that it carries. The lines found by one pass
//! over all files, and everything older, are therefore complete only after the next pass. They are
//! released then.

use super::line::Line;

/// Lines that wait for the next pass. See the [module](self).
#[derive(Debug, Default)]
pub struct Merge {
    waiting: Vec<Line>,
}

impl Merge {
    /// Adds the `new` lines of a pass over all files, and returns the complete lines in order.
    pub fn looked(&mut self, new: Vec<Line>) -> Vec<Line> {
        let settled = self.waiting.last().map(|line| line.time.clone());
        self.waiting.extend(new);
        // A stable sort: lines of one file with the same microsecond keep their order.
        self.waiting.sort_by(|one, other| one.time.cmp(&other.time));
        let complete =
            settled.map_or(0, |time| self.waiting.partition_point(|line| line.time <= time));
        self.waiting.drain(..complete).collect()
    }

    /// Returns all waiting lines, for use after the last pass.
    pub fn rest(self) -> Vec<Line> {
        self.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn line(node: u64, second: u32) -> Line {
        let text = format!("2026-11-23T10:00:{second:02}.000000Z  INFO node {node}");
        Line::read(Some(NodeId(node)), &text, &Line::default())
    }

    fn seconds(lines: &[Line]) -> Vec<&str> {
        lines.iter().map(|line| &line.time[17..19]).collect()
    }

    #[test]
    fn earlier_lines_from_another_file_come_first() {
        let mut merge = Merge::default();
        assert!(merge.looked(vec![line(1, 1), line(1, 4)]).is_empty());
        // The first pass read node 2's file before second 3, and node 1's file after second 4.
        let complete = merge.looked(vec![line(2, 3), line(2, 5)]);
        assert_eq!(seconds(&complete), ["01", "03", "04"]);
        assert_eq!(seconds(&merge.looked(Vec::new())), ["05"]);
        assert!(merge.looked(Vec::new()).is_empty());
    }

    #[test]
    fn remaining_lines_are_sorted() {
        let mut merge = Merge::default();
        merge.looked(vec![line(1, 4), line(2, 2)]);
        assert_eq!(seconds(&merge.rest()), ["02", "04"]);
    }
}
