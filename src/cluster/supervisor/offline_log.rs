//! Access to the log of a node that does not run: inspection, creation from a snapshot, and the
//! change of configuration after the loss of a quorum.
//!
//! # Safety
//!
//! - The node cannot run during a change, because the disk's lock is the node's own.
//! - An inspection changes nothing. Opening a log normally truncates a torn write and removes
//!   leftover files. So the inspection uses a disk that ignores writes.
//! - A change is atomic. A configuration is appended as one durable group. A log that begins with a
//!   snapshot is only used after all of it was read back.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use kvraft_config::Durability;
use kvraft_core_api::{
    Configuration, CoreHardState, Entry, Payload, SnapshotMetadata, TermAndVote, ToBytes,
};
use kvraft_kv::StateMachine;
use kvraft_replica::hosts::offline::{OfflineLog, RewriteError};
use kvraft_replica::hosts::revision_jump::RevisionJump;
use kvraft_storage::{
    FileDisk, Identity, LogError, LogOptions, ReadOnlyDisk, Recovered, SegmentLog, inspect,
};
use kvraft_types::{LogIndex, Term};

/// Error that prevents a log from being inspected or changed.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    #[error("{}: {source}", directory.display())]
    Log { directory: PathBuf, source: LogError },
    #[error("{}: {why}", directory.display())]
    Wrong { directory: PathBuf, why: String },
    #[error("{}: it has lost its end, and its repair is not finished", directory.display())]
    Recovering { directory: PathBuf },
}

impl OfflineError {
    /// Returns true if the log is the right one, but has lost a part.
    pub(crate) fn is_damage(&self) -> bool {
        use LogError::{Corrupt, DamagedSnapshot, MissingSegment, MissingSnapshot, NotInitialised};
        match self {
            OfflineError::Log { source, .. } => matches!(
                source,
                Corrupt { .. }
                    | MissingSegment { .. }
                    | DamagedSnapshot { .. }
                    | MissingSnapshot { .. }
                    | NotInitialised
            ),
            OfflineError::Wrong { .. } => false,
            OfflineError::Recovering { .. } => true,
        }
    }
}

/// Contents of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSummary {
    pub hard_state: TermAndVote,
    pub last_index: LogIndex,
    pub last_term: Term,
    /// Latest configuration, committed or not.
    pub configuration: Configuration,
    /// Last entry that is known to be committed: the last one that the snapshot covers. Zero
    /// without a snapshot.
    pub snapshot: LogIndex,
    /// First index and term of each run of entries with the same term.
    pub term_runs: Vec<(LogIndex, Term)>,
    /// Damage of the files. The other fields then describe what can be salvaged.
    pub damage: Option<String>,
}

impl LogSummary {
    /// Returns the term of the entry at `index`, if the log still contains it.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let run = self.term_runs.iter().rev().find(|(first, _)| *first <= index);
        run.filter(|_| index <= self.last_index).map(|(_, term)| *term)
    }

    /// Returns the term and the index of the last entry.
    pub(crate) fn end(&self) -> (Term, LogIndex) {
        (self.last_term, self.last_index)
    }

    pub(crate) fn from(recovered: Recovered) -> Result<LogSummary, String> {
        let hard_state = decode_hard_state(&recovered.hard_state)?;
        let newest = recovered.configurations.last().map(|(_, configuration)| configuration);
        let last_term = recovered.term_runs.last().map(|(_, term)| *term);
        Ok(LogSummary {
            hard_state,
            last_index: recovered.last_index,
            last_term: last_term.unwrap_or(recovered.snapshot.term),
            configuration: newest.unwrap_or(&recovered.snapshot.configuration).clone(),
            snapshot: recovered.snapshot.index,
            term_runs: recovered.term_runs,
            damage: None,
        })
    }
}

/// Inspects the log in `directory` without changing it. Its node may run, but files that change
/// meanwhile can cause an error.
pub fn inspect(directory: &Path, identity: Identity) -> Result<LogSummary, OfflineError> {
    let recovered = within(directory, || Ok(open_read_only(directory, identity)?.recovered))?;
    if TermAndVote::from_bytes(&recovered.hard_state)
        .is_some_and(|state| state.after_loss() == state)
    {
        return Err(OfflineError::Recovering { directory: directory.to_owned() });
    }
    within(directory, || LogSummary::from(recovered).map_err(RewriteError::Failed))
}

/// True if a part of the log in `directory` is lost for good, unless peers supply it.
pub(crate) fn is_unreadable(directory: &Path) -> bool {
    let found = read_only_disk(directory).and_then(|disk| inspect::inspect(disk, &mut |_| {}));
    matches!(
        found.and_then(|found| found.recovered),
        Err(LogError::Corrupt { .. } | LogError::MissingSegment { .. } | LogError::NotInitialised)
    )
}

pub(crate) fn read_only_disk(directory: &Path) -> Result<ReadOnlyDisk, LogError> {
    match directory.exists() {
        true => Ok(ReadOnlyDisk::open(directory)?),
        false => Err(LogError::NotInitialised),
    }
}

fn open_read_only(
    directory: &Path,
    identity: Identity,
) -> Result<OfflineLog<ReadOnlyDisk>, RewriteError> {
    OfflineLog::open(read_only_disk(directory)?, identity, LogOptions::default())
}

pub(crate) fn open_disk(directory: &Path) -> Result<FileDisk, LogError> {
    Ok(FileDisk::open(directory, Durability::Fsync, Box::new(|| {}))?)
}

fn open(directory: &Path, identity: Identity) -> Result<OfflineLog<FileDisk>, RewriteError> {
    OfflineLog::open(open_disk(directory)?, identity, LogOptions::default())
}

/// Runs `work`, and names `directory` in its error.
pub(crate) fn within<T>(
    directory: &Path,
    work: impl FnOnce() -> Result<T, RewriteError>,
) -> Result<T, OfflineError> {
    let directory = directory.to_owned();
    work().map_err(|error| match error {
        RewriteError::Log(source) => OfflineError::Log { directory, source },
        RewriteError::Failed(why) => OfflineError::Wrong { directory, why },
    })
}

/// Appends `configuration` to the log in `directory` as an entry of `term`, and returns its index.
/// `term` must be above every term that a survivor knows. The entry also ends a joint
/// configuration.
pub fn append_configuration(
    directory: &Path,
    identity: Identity,
    configuration: Configuration,
    term: Term,
) -> Result<LogIndex, OfflineError> {
    within(directory, || {
        let log = open(directory, identity)?;
        let summary = LogSummary::from(log.recovered.clone()).map_err(RewriteError::Failed)?;
        if term <= summary.hard_state.term || term <= summary.last_term {
            let why = format!("term {term} is not above the log's latest term");
            return Err(RewriteError::Failed(why));
        }
        let (index, payload) = (summary.last_index.next(), Payload::Configuration(configuration));
        let hard_state = TermAndVote { term, voted_for: None };
        log.append(Entry { term, index, payload }, hard_state).map(|()| index)
    })
}

/// Returns the state with which a recovery of the log in `directory` continues.
pub(crate) fn recovered_state(
    directory: &Path,
    identity: Identity,
    mark: &SnapshotMetadata,
    jump: RevisionJump,
) -> Result<StateMachine, OfflineError> {
    within(directory, || open(directory, identity)?.recovered_state(mark, jump))
}

/// Returns the state after all entries of the log in `directory`.
pub(crate) fn replay(directory: &Path, identity: Identity) -> Result<StateMachine, OfflineError> {
    within(directory, || open_read_only(directory, identity)?.replay())
}

/// Recovers the log in `directory` without a new cluster id. `mark` describes the new entry.
pub(crate) fn recover_in_place(
    directory: &Path,
    identity: Identity,
    mark: SnapshotMetadata,
    jump: RevisionJump,
) -> Result<LogIndex, OfflineError> {
    if jump == RevisionJump::None {
        return append_configuration(directory, identity, mark.configuration, mark.term);
    }
    // No entry can change the revision like that, so a snapshot replaces the log.
    within(directory, || {
        let mut log = open(directory, identity)?;
        let mut parts = log.recovered_state(&mark, jump)?.snapshot();
        let hard_state = TermAndVote { term: mark.term, voted_for: None };
        log.install(&mark, hard_state, &mut || Ok(parts.next())).map(|()| mark.index)
    })
}

/// Creates a log in `directory` that begins with a snapshot. `mark` describes the snapshot, and
/// `parts` returns its parts one after the other. The whole log is read back before this returns.
pub fn seed(
    directory: &Path,
    identity: Identity,
    segment_bytes: u64,
    mark: &SnapshotMetadata,
    parts: &mut dyn FnMut() -> Result<Option<Bytes>, String>,
) -> Result<StateMachine, OfflineError> {
    within(directory, || {
        let hard_state = TermAndVote { term: mark.term, voted_for: None };
        let mut disk = open_disk(directory)?;
        SegmentLog::create_empty(&mut disk, identity)?;
        let options = LogOptions { segment_bytes, ..LogOptions::default() };
        OfflineLog::open(disk, identity, options)?.install(mark, hard_state, parts)?;
        let mut written = open(directory, identity)?;
        if written.recovered.snapshot != *mark || written.recovered.last_index != mark.index {
            let why = "the log does not begin with the restored snapshot";
            return Err(RewriteError::Failed(why.to_owned()));
        }
        written.replay()
    })
}

/// Returns the term and the vote in `bytes`, which are empty if the node never wrote any.
fn decode_hard_state(bytes: &[u8]) -> Result<TermAndVote, String> {
    if bytes.is_empty() {
        return Ok(TermAndVote::default());
    }
    let state = TermAndVote::from_bytes(bytes).ok_or("cannot decode its Raft hard state")?;
    Ok(state.term_and_vote())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::{ClusterId, NodeId};

    const IDENTITY: Identity = Identity { cluster: ClusterId(7), node: NodeId(2) };

    fn configuration(voters: &[u64]) -> Configuration {
        let voters: std::collections::BTreeSet<_> = voters.iter().map(|id| NodeId(*id)).collect();
        let addresses = voters.iter().map(|id| (*id, format!("unix:/{id}"))).collect();
        Configuration { voters, addresses, ..Configuration::default() }
    }

    fn created(directory: &Path) {
        let mut disk = FileDisk::open(directory, Durability::Fsync, Box::new(|| {})).unwrap();
        SegmentLog::create(&mut disk, IDENTITY, &configuration(&[1, 2, 3]), &[]).unwrap();
    }

    #[test]
    fn a_configuration_is_appended_in_a_higher_term_and_inspection_changes_nothing() {
        let temporary = tempfile::tempdir().unwrap();
        let log = temporary.path().join("log");
        created(&log);
        let before = inspect(&log, IDENTITY).unwrap();
        assert_eq!((before.last_index, before.last_term), (LogIndex(1), Term(1)));
        assert_eq!(before.configuration, configuration(&[1, 2, 3]));
        let alone = configuration(&[2]);
        let low = append_configuration(&log, IDENTITY, alone.clone(), Term(1)).unwrap_err();
        assert!(low.to_string().contains("not above"), "{low}");
        let index = append_configuration(&log, IDENTITY, alone.clone(), Term(9)).unwrap();
        assert_eq!(index, LogIndex(2));
        let contents = || -> Vec<_> {
            let files = std::fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path());
            let mut files: Vec<_> =
                files.map(|path| (std::fs::read(&path).unwrap(), path)).collect();
            files.sort();
            files
        };
        let untouched = contents();
        let after = inspect(&log, IDENTITY).unwrap();
        assert_eq!(contents(), untouched);
        assert_eq!((after.hard_state.term, after.last_term), (Term(9), Term(9)));
        assert_eq!(after.configuration, alone);
        assert_eq!(after.term_at(LogIndex(1)), Some(Term(1)));
        assert_eq!(after.term_at(LogIndex(3)), None);
        let foreign = Identity { cluster: ClusterId(8), ..IDENTITY };
        assert!(inspect(&log, foreign).unwrap_err().to_string().contains("belongs to node 2"));
    }

    #[test]
    fn a_log_begins_with_a_snapshot() {
        let temporary = tempfile::tempdir().unwrap();
        let log = temporary.path().join("log");
        let mut machine = StateMachine::new();
        (1..=41).for_each(|index| machine.skip(LogIndex(index)));
        let configuration = configuration(&[1, 2]);
        let mark = SnapshotMetadata { index: LogIndex(41), term: Term(5), configuration };
        let mut parts = machine.snapshot();
        let seeded = seed(&log, IDENTITY, 4 << 20, &mark, &mut || Ok(parts.next())).unwrap();
        assert_eq!(seeded.state_hash(), machine.state_hash());
        let summary = inspect(&log, IDENTITY).unwrap();
        assert_eq!((summary.last_index, summary.last_term), (mark.index, mark.term));
        assert_eq!((summary.snapshot, summary.configuration), (mark.index, mark.configuration));
        let again = seed(&log, IDENTITY, 4 << 20, &held_mark(), &mut || Ok(None)).unwrap_err();
        assert!(again.to_string().contains("already a log"), "{again}");
    }

    fn held_mark() -> SnapshotMetadata {
        SnapshotMetadata { index: LogIndex(1), term: Term(1), ..SnapshotMetadata::default() }
    }
}
