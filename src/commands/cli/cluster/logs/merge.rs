//! Merge of several files by time, although the files are read one after the other.
//!
//! A line appears in its file slightly after the time that it carries. The lines found by one pass
//! over all files, and everything older, are therefore complete only after the next pass. They are
//! released then.

use super::line::LogLine;

/// Lines that wait for the next pass. See the [module](self).
#[derive(Debug, Default)]
pub struct LogMerger {
    pending: Vec<LogLine>,
}

impl LogMerger {
    /// Adds the `new` lines of a pass over all files, and returns the complete lines in order.
    pub fn add_pass(&mut self, new: Vec<LogLine>) -> Vec<LogLine> {
        let settled = self.pending.last().map(|line| line.time.clone());
        self.pending.extend(new);
        // A stable sort: lines of one file with the same microsecond keep their order.
        self.pending.sort_by(|one, other| one.time.cmp(&other.time));
        let complete =
            settled.map_or(0, |time| self.pending.partition_point(|line| line.time <= time));
        self.pending.drain(..complete).collect()
    }

    /// Returns all waiting lines, for use after the last pass.
    pub fn finish(self) -> Vec<LogLine> {
        self.pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::NodeId;

    fn line(node: u64, second: u32) -> LogLine {
        let text = format!("2026-11-23T10:00:{second:02}.000000Z  INFO node {node}");
        LogLine::parse(Some(NodeId(node)), &text, &LogLine::default())
    }

    fn seconds(lines: &[LogLine]) -> Vec<&str> {
        lines.iter().map(|line| &line.time[17..19]).collect()
    }

    #[test]
    fn earlier_lines_from_another_file_come_first() {
        let mut merge = LogMerger::default();
        assert!(merge.add_pass(vec![line(1, 1), line(1, 4)]).is_empty());
        // The first pass read node 2's file before second 3, and node 1's file after second 4.
        let complete = merge.add_pass(vec![line(2, 3), line(2, 5)]);
        assert_eq!(seconds(&complete), ["01", "03", "04"]);
        assert_eq!(seconds(&merge.add_pass(Vec::new())), ["05"]);
        assert!(merge.add_pass(Vec::new()).is_empty());
    }

    #[test]
    fn remaining_lines_are_sorted() {
        let mut merge = LogMerger::default();
        merge.add_pass(vec![line(1, 4), line(2, 2)]);
        assert_eq!(seconds(&merge.finish()), ["02", "04"]);
    }
}
