//! Check that a file which another program has touched or copied still has the log's bytes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

use super::ReadOnlyDisk;
use crate::disk::{Disk, FileName};
use crate::error::LogError;
use crate::format::{HEADER_LEN, Identity, SEAL_LEN, parse_segment_name};
use crate::log::SegmentLog;
use crate::segment_discovery::read_headers;
use crate::segment_reader::SegmentReader;
use crate::snapshot_file::read_intact;
use crate::snapshot_format::snapshot_name;

/// Facts about a log that its checksums cannot prove, because an older copy has valid ones too.
pub(super) struct ExpectedLog {
    identity: Identity,
    /// Offsets at which the groups of each segment may end. A write may be under way.
    ends: BTreeMap<FileName, RangeInclusive<u64>>,
}

impl ExpectedLog {
    pub fn of(log: &SegmentLog<impl Disk>) -> ExpectedLog {
        let contents = &log.writer.contents;
        let segments = contents.segments.values();
        let mut ends: BTreeMap<_, _> =
            segments.map(|it| (it.name.clone(), it.end..=it.end + SEAL_LEN)).collect();
        let current = &contents.current;
        ends.insert(current.name.clone(), current.durable_to..=current.offset + SEAL_LEN);
        ExpectedLog { identity: contents.identity, ends }
    }

    /// Reads the whole segment or snapshot `name`. Returns false if it is damaged or unreadable.
    pub fn is_intact(&self, directory: &Path, name: &str, length: u64) -> bool {
        let Ok(mut disk) = ReadOnlyDisk::open(directory) else { return false };
        if parse_segment_name(name).is_none() {
            let mark = read_intact(&mut disk, self.identity.cluster, name);
            return mark.is_some_and(|mark| snapshot_name(mark.index, mark.term) == name);
        }
        let end = self.end_of_groups(&mut disk, name, length);
        end.is_ok_and(|end| self.ends.get(name).is_none_or(|ends| ends.contains(&end)))
    }

    fn end_of_groups(
        &self,
        disk: &mut impl Disk,
        name: &str,
        length: u64,
    ) -> Result<u64, LogError> {
        let found = read_headers(disk, self.identity, &[(name.to_owned(), length)])?;
        let sequence = found.segments[0].header.sequence;
        let mut reader = SegmentReader::new(disk, self.identity, sequence, name, length);
        let mut end = HEADER_LEN as u64;
        while let Ok(group) = reader.group(end, length)? {
            end = group.end;
        }
        Ok(end)
    }
}
