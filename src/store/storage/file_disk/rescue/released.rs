//! Undoing of a rescue that version 0.1.2 has begun and not finished.
//!
//! That version first renamed each suspect file to `NAME.set-aside-N`, even if only its time had
//! changed. After a crash or on a full disk, those files are the only copy of the log.
//!
//! They may also be damaged, older copies, or left over from a rescue that has succeeded. So they
//! get their names back only if no log has continued without them, and if recovery accepts them
//! and finds every entry that the rescue's own snapshot was to cover.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{install, is_segment, mark, staging_directory, sync};
use crate::disk::{Completion, Disk, DiskError, FileName, Operation, OperationId, Outcome};
use crate::file_disk::ReadOnlyDisk;
use crate::format::{HEADER_LEN, HEALED_FILE, SegmentHeader, parse_segment_name};
use crate::required_end::LogEnd;
use crate::snapshot_format::{
    MAX_SNAPSHOT_HEADER, TAKING_FILE, decode_snapshot_header, parse_snapshot_name, snapshot_name,
};
use crate::{LogOptions, Recovered, SegmentLog};

/// Present paths of files, by the names that they have in a log.
type Files = BTreeMap<FileName, PathBuf>;

pub(super) fn undo_rescue(directory: &Path) -> io::Result<()> {
    let directory = &std::path::absolute(directory)?;
    let present = files_in(directory);
    if let Some(former) = former_directory(directory, &present) {
        let all = present.into_iter().chain(files_in(&former)).collect();
        if try_recovery(directory, &all).is_some() {
            let staged = staging_directory(directory);
            fs::rename(former, &staged)?;
            install(&staged, directory)?;
        }
        return Ok(());
    }
    let mut aside = candidates(&present);
    if aside.is_empty() {
        return Ok(());
    }
    let all: Files = present.into_iter().chain(aside.clone()).collect();
    let Some(recovered) = try_recovery(directory, &all) else {
        // Without its newest segment, the rest would pass for the whole log.
        let newest = aside.keys().filter_map(|name| sequence_of(name)).max();
        return newest.map_or(Ok(()), |sequence| mark(directory, LogEnd { sequence, offset: 0 }));
    };
    let snapshot = snapshot_name(recovered.snapshot.index, recovered.snapshot.term);
    aside.retain(|name, _| is_segment(name) || *name == snapshot);
    // The newest segment goes first, so that no interruption leaves a shorter log that opens.
    let mut moves = Vec::from_iter(aside);
    moves.sort_by_key(|(name, _)| sequence_of(name));
    for (name, path) in moves.iter().rev() {
        fs::rename(path, directory.join(name))?;
        sync(directory)?;
    }
    Ok(())
}

/// Returns the whole directory that was set aside, if its successor has only the rescue's files.
fn former_directory(directory: &Path, present: &Files) -> Option<PathBuf> {
    let is_unfinished = present.contains_key(TAKING_FILE) || present.contains_key(HEALED_FILE);
    if !is_unfinished || present.keys().any(|name| name.contains(".seg")) {
        return None;
    }
    set_aside_among(&files_in(directory.parent()?)).remove(directory.file_name()?.to_str()?)
}

/// Returns the files that were set aside, and that may complete the `present` ones.
fn candidates(present: &Files) -> Files {
    let has = |files: &Files, sequence| files.keys().any(|it| sequence_of(it) == Some(sequence));
    let newest = |files: &Files| files.keys().filter_map(|it| sequence_of(it)).max();
    let mut aside = set_aside_among(present);
    aside.retain(|name, _| is_of_log(name) && !present.contains_key(name));

    // The rescue's own snapshot does not show that it has finished while its segment is incomplete.
    let is_writing = present.contains_key(HEALED_FILE);
    let written = present.iter().filter(|(name, _)| is_of_log(name) && !is_writing);
    let last_write = written.filter_map(|(_, path)| modified(path)).max();
    let has_continued = last_write > aside.values().filter_map(|path| modified(path)).max();

    let Some(mut last) = newest(present).or(newest(&aside).filter(|_| !has_continued)) else {
        return Files::new();
    };
    while !has_continued && has(&aside, last + 1) {
        last += 1;
    }
    // A finished rescue has skipped a number.
    let gap = (0..last).rfind(|it| !has(present, *it) && !has(&aside, *it)).unwrap_or(0);
    let fits = |sequence| sequence > gap && sequence <= last && !has(present, sequence);
    aside.retain(|name, _| sequence_of(name).is_none_or(fits));
    aside
}

/// Returns what a start would find in `files`, or `None` if they are damaged or outdated.
fn try_recovery(directory: &Path, files: &Files) -> Option<Recovered> {
    let (_, segment) = files.iter().rfind(|(name, _)| is_segment(name))?;
    let identity = SegmentHeader::decode(&head(segment, HEADER_LEN)?).ok()?.identity;
    let disk = RenamedFiles { disk: ReadOnlyDisk::open(directory).ok()?, files };
    let (_, recovered) = SegmentLog::open(disk, identity, LogOptions::default()).ok()?;
    let covered = |path: &PathBuf| {
        let header = decode_snapshot_header(&head(path, MAX_SNAPSHOT_HEADER)?, identity.cluster);
        Some(header.ok()??.0.index)
    };
    let is_snapshot = |name: &str| name == TAKING_FILE || parse_snapshot_name(name).is_some();
    let snapshots = files.iter().filter(|(name, _)| is_snapshot(name));
    let applied = snapshots.filter_map(|(_, path)| covered(path)).max();
    (applied <= Some(recovered.last_index)).then_some(recovered)
}

fn files_in(directory: &Path) -> Files {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|it| Some((it.file_name().into_string().ok()?, it.path()))).collect()
}

/// Returns the file that was last set aside under each name.
fn set_aside_among(files: &Files) -> Files {
    let numbered = files.iter().filter_map(|(name, path)| {
        let (name, number) = name.rsplit_once(".set-aside-")?;
        Some(((number.parse::<u32>().ok()?, name), path))
    });
    let in_order = BTreeMap::from_iter(numbered).into_iter();
    in_order.map(|((_, name), path)| (name.to_owned(), path.clone())).collect()
}

fn sequence_of(name: &str) -> Option<u64> {
    Some(parse_segment_name(name)?.ok()?.0)
}

fn is_of_log(name: &str) -> bool {
    sequence_of(name).is_some() || parse_snapshot_name(name).is_some_and(|it| it.is_ok())
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).ok()?.modified().ok()
}

fn head(path: &Path, length: usize) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(length as u64).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Read-only view in which the files have their former names.
struct RenamedFiles<'f> {
    disk: ReadOnlyDisk,
    files: &'f Files,
}

impl Disk for RenamedFiles<'_> {
    fn submit(&mut self, operation: Operation) -> OperationId {
        self.disk.submit(operation)
    }

    fn complete(&mut self) -> Option<Completion> {
        self.disk.complete()
    }

    fn execute(&mut self, mut operation: Operation) -> Result<Outcome, DiskError> {
        if operation == Operation::List {
            let length = |path| fs::metadata(path).map_or(0, |it| it.len());
            let files = self.files.iter().map(|(name, path)| (name.clone(), length(path)));
            return Ok(Outcome::Files(files.collect()));
        }
        if let Operation::Read { file, .. } = &mut operation
            && let Some(path) = self.files.get(file)
        {
            *file = path.display().to_string();
        }
        self.disk.execute(operation)
    }
}
