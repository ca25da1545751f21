//! The history in its released shape, without whole requests and responses.

use std::collections::BTreeSet;
use std::io::Write;

use super::operations::Invocation;
use kvraft_checker::history::{Event, History};
use kvraft_trial::history_handle::ClockFaultGuard;
use kvraft_trial::history_writer::{self as current, OperationEnd, TrialProgress};
use kvraft_trial::{TrialCheck, final_checks};

/// Whole history, with its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedHistory {
    pub history: History,
    /// XXH3 (64 bits) of the lines, hexadecimal.
    pub hash: String,
    pub lines: u64,
    /// Reason why the history is incomplete, if it is.
    pub trouble: Option<String>,
}

impl RecordedHistory {
    pub(super) fn from_current(recording: current::RecordedHistory) -> RecordedHistory {
        let current::RecordedHistory { history, hash, lines, trouble, .. } = recording;
        RecordedHistory { history, hash, lines, trouble }
    }

    pub(super) fn into_current(self) -> current::RecordedHistory {
        let RecordedHistory { history, hash, lines, trouble } = self;
        current::RecordedHistory { history, log: Default::default(), hash, lines, trouble }
    }
}

/// Reports a history that lacks requests or responses. Returns `None` if it is complete.
pub fn check_history_complete(recording: &RecordedHistory) -> Option<TrialCheck> {
    final_checks::check_history_complete(&recording.clone().into_current())
}

/// Recorder of a history.
pub struct HistoryWriter(current::HistoryWriter);

impl HistoryWriter {
    pub fn new(out: Option<Box<dyn Write>>) -> HistoryWriter {
        HistoryWriter(current::HistoryWriter::new(out))
    }

    pub fn invoke(&mut self, now: u64, invocation: &Invocation) {
        self.0.invoke(now, &invocation.to_current());
    }

    pub fn complete(&mut self, now: u64, invocation: &Invocation, ended: &OperationEnd) {
        self.0.complete(now, &invocation.to_current(), ended);
    }

    pub fn note(&mut self, event: &Event) {
        self.0.note(event);
    }

    pub fn keys(&self) -> &BTreeSet<String> {
        self.0.keys()
    }

    pub fn progress(&self) -> TrialProgress {
        self.0.progress()
    }

    pub fn trouble(&self) -> Option<&str> {
        self.0.trouble()
    }

    pub fn finish(self) -> RecordedHistory {
        RecordedHistory::from_current(self.0.finish())
    }
}

/// Clock and history. Clones are cheap and share both.
#[derive(Clone)]
pub struct HistoryHandle(pub(super) kvraft_trial::HistoryHandle);

impl HistoryHandle {
    pub fn start(lanes: u64, out: Option<Box<dyn Write>>) -> HistoryHandle {
        HistoryHandle(kvraft_trial::HistoryHandle::start(lanes, out))
    }

    pub fn now(&self) -> u64 {
        self.0.now()
    }

    pub fn began_unix_millis(&self) -> u64 {
        self.0.began_unix_millis()
    }

    pub fn lanes(&self) -> u64 {
        self.0.lanes()
    }

    pub fn process(&self, lane: u64) -> u64 {
        self.0.process(lane)
    }

    pub fn invoke(&self, invocation: &Invocation) {
        self.0.invoke(&invocation.to_current());
    }

    pub fn complete(&self, invocation: &Invocation, ended: &OperationEnd) {
        self.0.complete(&invocation.to_current(), ended);
    }

    pub fn begin_clock_fault(&self) -> ClockFaultGuard {
        self.0.begin_clock_fault()
    }

    pub fn note(&self, event: Event) {
        self.0.note(event);
    }

    pub fn keys(&self) -> Vec<String> {
        self.0.keys()
    }

    pub fn progress(&self) -> TrialProgress {
        self.0.progress()
    }

    pub fn trouble(&self) -> Option<String> {
        self.0.trouble()
    }

    /// Returns the history and ends the recording. Fails if the history was already returned.
    pub fn finish(&self) -> Result<RecordedHistory, String> {
        let recording = self.0.finish().ok_or("the recording has already ended")?;
        Ok(RecordedHistory::from_current(recording))
    }
}

#[doc(hidden)]
impl HistoryHandle {
    #[deprecated(note = "renamed to `begin_clock_fault`")]
    pub fn upset(&self) -> ClockFaultGuard {
        self.begin_clock_fault()
    }
}
