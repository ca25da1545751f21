//! Applies a single record to the log metadata during recovery.

use bytes::Bytes;

use super::error::LogError;
use super::format::{EntryKind, RecordKind};
use super::metadata::{LogMetadata, RecordPosition};
use super::segment_reader::Record;
use crate::codec;
use kvraft_core_api::{Configuration, SnapshotMetadata};

/// Segment from which a record was read.
#[derive(Clone, Copy)]
pub struct RecordSource<'a> {
    pub file: &'a str,
    pub sequence: u64,
}

impl RecordSource<'_> {
    /// Applies a valid record.
    pub fn apply(self, metadata: &mut LogMetadata, record: &Record) -> Result<(), LogError> {
        let applied = match record.kind {
            RecordKind::Entry(kind) => {
                let configuration = match kind {
                    EntryKind::Configuration => Some(self.configuration(metadata, record)?),
                    EntryKind::Noop | EntryKind::Command => None,
                };
                let position = RecordPosition { sequence: self.sequence, offset: record.offset };
                metadata.push(record.index, record.term, configuration, position)
            }
            RecordKind::HardState => {
                metadata.hard_state = Bytes::copy_from_slice(&record.payload);
                Ok(())
            }
            RecordKind::Truncation => metadata.truncate(record.index),
            RecordKind::SnapshotMark => {
                let mark = self.mark(metadata, record)?;
                metadata.mark(mark)
            }
            RecordKind::SnapshotInstead => {
                let mark = self.mark(metadata, record)?;
                metadata.discard(mark)
            }
            RecordKind::Seal => {
                return Err(LogError::MissingSegment {
                    sequence: record.index.0,
                    index: metadata.last_index.next(),
                    evidence: format!("{} names it as the next segment", self.file),
                });
            }
            RecordKind::Configuration | RecordKind::DurableMark => {
                Err("this kind of record belongs elsewhere".to_owned())
            }
        };
        applied.map_err(|what| self.corrupt(metadata, record.offset, &what))
    }

    pub fn mark(
        self,
        metadata: &LogMetadata,
        record: &Record,
    ) -> Result<SnapshotMetadata, LogError> {
        let configuration = self.configuration(metadata, record)?;
        Ok(SnapshotMetadata { index: record.index, term: record.term, configuration })
    }

    pub fn configuration(
        self,
        metadata: &LogMetadata,
        record: &Record,
    ) -> Result<Configuration, LogError> {
        codec::decode_configuration(&record.payload).map_err(|error| {
            let what = format!("a configuration cannot be read ({error})");
            self.corrupt(metadata, record.offset, &what)
        })
    }

    pub fn corrupt(self, metadata: &LogMetadata, offset: u64, what: &str) -> LogError {
        LogError::Corrupt {
            file: self.file.to_owned(),
            offset,
            index: metadata.last_index.next(),
            what: what.to_owned(),
        }
    }
}
