//! Segments that are present at start-up, identified by their headers.

use kvraft_types::LogIndex;

use super::disk::{Disk, Operation};
use super::error::LogError;
use super::format::{self, HeaderError, Identity, SegmentHeader, VOID_BEFORE, parse_segment_name};

/// Maximum length of a header in bytes, in all future versions.
const MAX_HEADER_LEN: usize = 4096;

/// Segment file with a valid header.
pub struct FoundSegment {
    pub file: String,
    pub length: u64,
    pub header: SegmentHeader,
}

/// Segments of the log in order, and the names of obsolete ones, which are older than a healed log.
pub struct SegmentDiscovery {
    pub segments: Vec<FoundSegment>,
    pub obsolete: Vec<String>,
}

/// Reads the header of every segment of the log and checks that none is missing.
///
/// Segments older than a healed log are not examined. They are left over if the healing or the
/// deletion after it was interrupted, so any of them may be missing or damaged.
pub fn read_headers<D: Disk>(
    disk: &mut D,
    identity: Identity,
    files: &[(String, u64)],
) -> Result<SegmentDiscovery, LogError> {
    let mut named = Vec::new();
    for (file, length) in files {
        let unexpected =
            |what: &str| LogError::UnexpectedFile { file: file.clone(), what: what.to_owned() };
        if let Some(name) = parse_segment_name(file) {
            let (sequence, first_index) = name.map_err(unexpected)?;
            named.push((sequence, first_index, file, *length));
        }
    }
    named.sort_by_key(|segment| segment.0);
    let mut headers = Vec::with_capacity(named.len());
    while let Some(segment) = named.pop() {
        let (sequence, first_index, file, _) = segment;
        let header = read_header(disk, identity, (sequence, first_index), file);
        let is_healed = header.as_ref().is_ok_and(|header| header.previous_end == VOID_BEFORE);
        headers.push((segment, header));
        if is_healed {
            break;
        }
    }
    let obsolete = named.into_iter().map(|(_, _, file, _)| file.clone()).collect();
    let mut segments: Vec<FoundSegment> = Vec::with_capacity(headers.len());
    for ((sequence, _, file, length), header) in headers.into_iter().rev() {
        if let Some(previous) = segments.last() {
            check_sequence(previous, sequence, file)?;
        }
        segments.push(FoundSegment { file: file.clone(), length, header: header? });
    }
    Ok(SegmentDiscovery { segments, obsolete })
}

/// Checks that `sequence` directly follows the previous segment.
fn check_sequence(previous: &FoundSegment, sequence: u64, file: &str) -> Result<(), LogError> {
    let expected = previous.header.sequence + 1;
    if sequence < expected {
        let what = format!("{} has the same sequence", previous.file);
        return Err(LogError::UnexpectedFile { file: file.to_owned(), what });
    }
    if sequence > expected {
        return Err(LogError::MissingSegment {
            sequence: expected,
            index: previous.header.first_index,
            evidence: format!("{} is followed by {file}", previous.file),
        });
    }
    Ok(())
}

pub fn read_header<D: Disk>(
    disk: &mut D,
    identity: Identity,
    named: (u64, LogIndex),
    file: &str,
) -> Result<SegmentHeader, LogError> {
    let read = Operation::Read { file: file.to_owned(), offset: 0, length: MAX_HEADER_LEN };
    let bytes = disk.execute(read)?.into_bytes();
    let corrupt = |what: &str| LogError::Corrupt {
        file: file.to_owned(),
        offset: 0,
        index: named.1,
        what: what.to_owned(),
    };
    let header = SegmentHeader::decode(&bytes).map_err(|error| match error {
        HeaderError::Damaged(what) => corrupt(what),
        HeaderError::UnknownVersion(found) => {
            LogError::UnknownFormat { file: file.to_owned(), found, supported: format::VERSION }
        }
    })?;
    if header.identity != identity {
        return Err(LogError::Foreign {
            file: file.to_owned(),
            found_cluster: header.identity.cluster,
            found_node: header.identity.node,
            expected_cluster: identity.cluster,
            expected_node: identity.node,
        });
    }
    if (header.sequence, header.first_index) != named {
        return Err(corrupt("the header belongs to another segment: the file was renamed"));
    }
    Ok(header)
}
