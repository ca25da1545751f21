//! Localisation of damage: determines exactly which entries cannot be read, instead of refusing the
//! log.
//!
//! # The problem
//!
//! One corrupt sector in a gigabyte of log costs a node its vote. Three of them, on three nodes,
//! cost a cluster its data, although each entry is intact on two nodes (Alagappan et al.,
//! "Protocol-Aware Recovery for Consensus-Based Storage", FAST'18). To fetch an entry from another
//! node, a node must know that it is missing, and its index and term. But exactly that information
//! was in the corrupt sector.
//!
//! # The rule
//!
//! The mark of each group summarises the log before the group ([`Summary`]). So the mark behind a
//! damaged region states what the log contained at the end of that region:
//!
//! ```text
//!   … entry 6 (term 2) │ entry 7, ▒▒▒▒▒▒▒, entry 9 (2), ▒▒▒▒▒▒▒▒▒▒ │ mark: last 11, term 3 │ …
//!                          └ valid  └ 8, and of term 2    └ 10 (term 2 or 3), 11 (term 3)
//! ```
//!
//! Valid records in the region count as usual. Every index that is missing between two of them, or
//! between the last of them and the end in the summary, is a damaged entry. Its term is certain if
//! its neighbours have the same term. The term of the last entry is in the summary.
//!
//! # Other records in the region
//!
//! * A truncation: the summary contains the number of truncations, and where the newest began. If
//!   one is lost, it is applied too early rather than too late: entries that it may have kept count
//!   as damaged, and will be fetched. If two are lost, one of them is unknown, and the log is
//!   refused.
//! * A hard state: the summary has its checksum. A node that has lost its newest hard state must
//!   never vote under this id again. So the log is refused, unless a newer hard state follows, for
//!   example the one with which the next segment opens.
//! * A snapshot mark: the summary has its index. The log is refused.
//!
//! An opening group repeats the state at the end of the previous segment, so it is not needed if
//! that segment exists. The log is still refused in these cases, because nothing states what was
//! lost:
//!
//! * Damage in a header, or in the opening group of the oldest segment.
//! * Damage in the last group but one, if the mark of the last group is damaged too.

use super::api::DamagedEntry;
use super::error::LogError;
use super::format::{RecordKind, Summary};
use super::metadata::LogMetadata;
use super::replay::RecordSource;
use super::segment_reader::Record;
use kvraft_types::{LogIndex, Term};

/// Damaged region of a segment.
pub struct DamagedRegion {
    pub file: String,
    pub sequence: u64,
    /// Offset at which the damage begins.
    pub offset: u64,
    /// Description of the damage.
    pub what: String,
    /// Valid records in the region.
    pub records: Vec<Record>,
}

/// Loss of the newest hard state.
struct LostHardState {
    file: String,
    offset: u64,
    /// Checksum of the older hard state that is still known.
    stale: u32,
}

/// Damage that recovery has found so far.
#[derive(Default)]
pub struct DamageReport {
    /// True if damage is tolerated.
    pub tolerate: bool,
    /// True if there was any damage.
    pub found: bool,
    /// Last damaged region, until a mark behind it is read.
    pending: Option<DamagedRegion>,
    hard_state: Option<LostHardState>,
}

impl DamageReport {
    pub fn new(tolerate: bool) -> DamageReport {
        DamageReport { tolerate, ..DamageReport::default() }
    }

    /// Returns true if it is not known yet what the last damaged region contained.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Adds a damaged region. A region directly behind another one continues it.
    pub fn add(&mut self, region: DamagedRegion) {
        self.found = true;
        match &mut self.pending {
            Some(pending) => pending.records.extend(region.records),
            None => self.pending = Some(region),
        }
    }

    /// Handles the next valid mark: its summary must agree with the log, or reconstructs the log
    /// after a damaged region.
    pub fn check_mark(
        &mut self,
        source: RecordSource<'_>,
        offset: u64,
        metadata: &mut LogMetadata,
        summary: Summary,
    ) -> Result<(), LogError> {
        if let Some(region) = self.pending.take() {
            reconcile(metadata, &region, summary)?;
            // The region may have contained an intact hard state before the lost one.
            let stale = metadata.summary().hard_state;
            if stale != summary.hard_state {
                let (file, offset) = (region.file, region.offset);
                self.hard_state = Some(LostHardState { file, offset, stale });
            }
            return Ok(());
        }
        let mut recorded = summary;
        let known = metadata.summary();
        if self.hard_state.as_ref().is_some_and(|lost| lost.stale == known.hard_state) {
            recorded.hard_state = known.hard_state;
        }
        if recorded.last_term == Term(0) || known.last_term == Term(0) {
            recorded.last_term = known.last_term;
        }
        match recorded == known {
            true => Ok(()),
            false => Err(source.corrupt(
                metadata,
                offset,
                "a group's mark contradicts the records before it",
            )),
        }
    }

    /// Returns true if the hard state of an opening group replaces a lost one.
    pub fn replaces_hard_state(&mut self) -> bool {
        self.hard_state.take().is_some()
    }

    /// Returns an error if damage could not be localised although everything was read.
    pub fn finish(&self, metadata: &LogMetadata) -> Result<(), LogError> {
        if let Some(region) = &self.pending {
            return Err(region.refuse(metadata, "no later mark identifies the lost records"));
        }
        let stale = |lost: &&LostHardState| lost.stale == metadata.summary().hard_state;
        if let Some(lost) = self.hard_state.as_ref().filter(stale) {
            return Err(LogError::Corrupt {
                file: lost.file.clone(),
                offset: lost.offset,
                index: metadata.last_index.next(),
                what: "the newest hard state is damaged, and there is no other copy".to_owned(),
            });
        }
        Ok(())
    }
}

impl DamagedRegion {
    fn source(&self) -> RecordSource<'_> {
        RecordSource { file: &self.file, sequence: self.sequence }
    }

    fn refuse(&self, metadata: &LogMetadata, why: &str) -> LogError {
        self.source().corrupt(metadata, self.offset, &format!("{}, and {why}", self.what))
    }

    /// Adds the entries up to `to` as damaged. `next` is the term of the entry behind them or, with
    /// `last`, of entry `to` itself.
    fn fill(
        &self,
        metadata: &mut LogMetadata,
        to: LogIndex,
        next: Term,
        last: bool,
    ) -> Result<(), String> {
        while metadata.last_index < to {
            let index = metadata.last_index.next();
            let before = metadata.term_at(metadata.last_index);
            let certain = (last && index == to) || before == Some(next);
            let term = Some(next).filter(|term| certain && *term > Term(0));
            let min_term = term.or(before).unwrap_or(metadata.snapshot.term);
            let (file, offset) = (self.file.clone(), self.offset);
            metadata.push_damaged(DamagedEntry { index, term, file, offset }, min_term)?;
        }
        Ok(())
    }
}

/// Reconstructs the log from the beginning of a damaged region to the summary of its end.
fn reconcile(
    metadata: &mut LogMetadata,
    region: &DamagedRegion,
    summary: Summary,
) -> Result<(), LogError> {
    let is_truncation = |record: &&Record| record.kind == RecordKind::Truncation;
    let here = region.records.iter().filter(is_truncation).count() as u32;
    let lost = summary.truncations.checked_sub(metadata.summary().truncations + here);
    let newest = summary.truncated_from;
    let newest_is_here =
        region.records.iter().rfind(is_truncation).map(|r| r.index) == Some(newest);
    let mut lost = match lost {
        Some(0) => false,
        Some(1) if !newest_is_here => true,
        _ => return Err(region.refuse(metadata, "a lost truncation cannot be reconstructed")),
    };
    for record in &region.records {
        metadata.force_anchor();
        let filled = match record.kind {
            RecordKind::Entry(_) => {
                let mut truncated = Ok(());
                if lost && record.index <= metadata.last_index {
                    truncated = metadata.truncate(newest);
                    lost = false;
                }
                let before = record.index.previous();
                truncated.and_then(|()| region.fill(metadata, before, record.term, false))
            }
            RecordKind::Truncation => {
                region.fill(metadata, record.index.previous(), Term(0), false)
            }
            _ => Ok(()),
        };
        filled.map_err(|what| region.refuse(metadata, &what))?;
        region.source().apply(metadata, record)?;
    }
    metadata.force_anchor();
    let ended = match lost {
        true => metadata.truncate(newest),
        false => Ok(()),
    };
    ended
        .and_then(|()| region.fill(metadata, summary.last_index, summary.last_term, true))
        .map_err(|what| region.refuse(metadata, &what))?;
    if metadata.last_index != summary.last_index || metadata.snapshot.index != summary.snapshot {
        return Err(region.refuse(metadata, "a snapshot mark is lost"));
    }
    metadata.set_truncations(summary.truncations, newest);
    Ok(())
}
