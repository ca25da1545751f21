//! Recorder of a trial's history: writes, hashes and parses each line as it comes.
//!
//! The checker checks exactly what the file contains, because the same [`Reader`] that would read
//! the file parses each line. `kvctl check` on the file therefore cannot reach another verdict.

use std::collections::BTreeSet;
use std::io::Write;

use bytes::Bytes;
use serde_json::{Value, json};
use xxhash_rust::xxh3::Xxh3;

use super::evidence::WriteCounts;
use super::memory_limit::MemoryLimit;
use kvraft_checker::history::message::{Line, Response};
use kvraft_checker::history::{Call, Event, Found, History, Outcome, Reader, Type};

/// Operation on a register that a client is about to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedOperation {
    pub key: String,
    pub call: Call,
}

/// Outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationEnd {
    pub outcome: Outcome,
    /// Reason of a failure, for readers.
    pub error: Option<String>,
}

/// Operation of a process on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    pub process: u64,
    /// Node that received the request.
    pub node: u64,
    pub operation: PlannedOperation,
}

/// Counts of the operations on registers so far, and of all writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrialProgress {
    pub begun: u64,
    pub ok: u64,
    /// Operations that certainly had no effect, including swaps that found another value.
    pub failed: u64,
    pub unknown: u64,
    /// Number of acknowledged writes.
    pub writes: u64,
    /// Time of the last acknowledged write, in nanoseconds of the trial.
    pub acknowledged: Option<u64>,
}

/// Recorder of a history.
pub struct HistoryWriter {
    reader: Reader,
    memory: MemoryLimit,
    hash: Xxh3,
    lines: u64,
    out: Option<Box<dyn Write>>,
    /// Reason why the history is incomplete, if it is.
    error: Option<String>,
    progress: TrialProgress,
    pub(crate) writes: WriteCounts,
    keys: BTreeSet<String>,
}

/// Whole history, with its hash.
#[derive(Clone, Debug)]
pub struct RecordedHistory {
    pub history: History,
    /// XXH3 (64 bits) of the lines, hexadecimal.
    pub hash: String,
    pub lines: u64,
    /// Reason why the history is incomplete, if it is.
    pub trouble: Option<String>,
}

impl HistoryWriter {
    /// Creates a recorder that also writes to `out`.
    pub fn new(out: Option<Box<dyn Write>>) -> HistoryWriter {
        HistoryWriter {
            reader: Reader::default(),
            memory: MemoryLimit::from_now(),
            hash: Xxh3::new(),
            lines: 0,
            out,
            error: None,
            progress: TrialProgress::default(),
            writes: WriteCounts::default(),
            keys: BTreeSet::new(),
        }
    }

    /// Records a request that is about to be sent.
    pub fn invoke(&mut self, now: u64, invocation: &Invocation) {
        self.progress.begun += 1;
        self.keys.insert(invocation.operation.key.clone());
        let value = argument(&invocation.operation.call);
        let event = Event { value, ..event(now, Type::Invoke, invocation) };
        self.write_event(&event);
    }

    /// Records a response, or that none will come.
    pub fn complete(&mut self, now: u64, invocation: &Invocation, ended: &OperationEnd) {
        let (kind, counter) = match ended.outcome {
            Outcome::Ok { .. } => (Type::Ok, &mut self.progress.ok),
            Outcome::Failed | Outcome::Mismatch => (Type::Fail, &mut self.progress.failed),
            Outcome::Unknown => (Type::Info, &mut self.progress.unknown),
        };
        *counter += 1;
        self.writes.record(&invocation.operation.call, &ended.outcome, ended.error.as_deref());
        let mut event = event(now, kind, invocation);
        event.error.clone_from(&ended.error);
        match &ended.outcome {
            Outcome::Ok { found, rev } => {
                event.rev = *rev;
                if let Found::Value(value) = found {
                    event.value = Some(text(value.as_ref()));
                }
            }
            Outcome::Mismatch => event.error = Some("mismatch".to_owned()),
            Outcome::Failed | Outcome::Unknown => {}
        }
        self.write_event(&event);
    }

    /// Records a line for the checker's model. These lines have the writes of all workloads.
    pub(crate) fn message(&mut self, line: &Line) {
        if line.response.as_ref().is_some_and(Response::is_change) {
            self.progress.acknowledged = Some(line.time);
            self.progress.writes += 1;
        }
        self.write_line(&line.to_text());
    }

    fn write_event(&mut self, event: &Event) {
        self.write_line(&event.to_line());
    }

    fn write_line(&mut self, line: &str) {
        self.lines += 1;
        self.hash.update(line.as_bytes());
        if let Some(out) = &mut self.out
            && let Err(error) = out.write_all(line.as_bytes())
        {
            self.error.get_or_insert(format!("the history cannot be written: {error}"));
            self.out = None;
        }
        if let Err(too_large) = self.memory.count(line.as_bytes()) {
            self.error.get_or_insert(format!("{too_large}; use a shorter run or a lower rate"));
        }
        if let Err(bad) = self.reader.line(line) {
            self.error.get_or_insert(format!("the history is invalid: {bad}"));
        }
    }

    /// Returns every key in a request so far.
    pub fn keys(&self) -> &BTreeSet<String> {
        &self.keys
    }

    pub fn progress(&self) -> TrialProgress {
        self.progress
    }

    /// Returns the reason why the history is incomplete, if it is. Its content is correct all the
    /// same, because an operation without an end counts as unknown.
    pub fn trouble(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Returns the history. The outcome of operations in progress stays unknown.
    pub fn finish(mut self) -> RecordedHistory {
        if let Some(Err(error)) = self.out.as_mut().map(|out| out.flush()) {
            self.error.get_or_insert(format!("the history cannot be written: {error}"));
        }
        let history = self.reader.finish();
        let hash = format!("{:016x}", self.hash.digest());
        RecordedHistory { history, hash, lines: self.lines, trouble: self.error }
    }
}

fn event(now: u64, kind: Type, invocation: &Invocation) -> Event {
    let Invocation { process, node, operation: planned } = invocation;
    Event {
        process: *process,
        kind,
        f: planned.call.name().to_owned(),
        key: Some(planned.key.clone()),
        value: None,
        lease: None,
        time: Some(now),
        node: Some(*node),
        rev: None,
        error: None,
    }
}

/// Returns the value of an `invoke` line.
fn argument(call: &Call) -> Option<Value> {
    match call {
        Call::Write(value) | Call::Append(value) => Some(text(Some(value))),
        Call::Cas { old, new } => Some(json!([text(old.as_ref()), text(new.as_ref())])),
        _ => None,
    }
}

/// Converts a value to JSON. All values of a trial are text. Any other value was written by no one,
/// and that remains true of its conversion.
fn text(value: Option<&Bytes>) -> Value {
    value.map_or(Value::Null, |value| String::from_utf8_lossy(value).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(process: u64, call: Call) -> Invocation {
        Invocation { process, node: 2, operation: PlannedOperation { key: "k".to_owned(), call } }
    }

    fn done(rev: u64) -> OperationEnd {
        OperationEnd { outcome: Outcome::Ok { found: Found::Nothing, rev: Some(rev) }, error: None }
    }

    fn ok(found: Option<&str>, rev: u64) -> OperationEnd {
        let found = Found::Value(found.map(|text| Bytes::from(text.to_owned())));
        OperationEnd { outcome: Outcome::Ok { found, rev: Some(rev) }, error: None }
    }

    #[test]
    fn every_call_and_every_outcome_is_read_back_as_it_was() {
        let a = Bytes::from("a");
        let b = Bytes::from("b");
        let swap = Call::Cas { old: None, new: Some(b.clone()) };
        let unknown = OperationEnd { outcome: Outcome::Unknown, error: Some("lost".into()) };
        let failed = OperationEnd { outcome: Outcome::Failed, error: Some("nobody leads".into()) };
        let mismatch = OperationEnd { outcome: Outcome::Mismatch, error: None };
        let steps = [
            (asked(1, Call::Write(a.clone())), done(2)),
            (asked(1, Call::Read), ok(Some("a"), 2)),
            (asked(1, Call::Read), ok(None, 3)),
            (asked(1, swap.clone()), mismatch),
            (asked(1, Call::Append(b)), failed),
            (asked(1, Call::Delete), unknown.clone()),
            (asked(2, swap), unknown),
        ];
        let mut writer = HistoryWriter::new(None);
        for (now, (invocation, ended)) in steps.iter().enumerate() {
            writer.invoke(2 * now as u64, invocation);
            writer.complete(2 * now as u64 + 1, invocation, ended);
        }
        let progress = writer.progress();
        assert_eq!((progress.begun, progress.ok, progress.failed, progress.unknown), (7, 3, 2, 2));
        let recording = writer.finish();
        assert_eq!((recording.lines, recording.trouble), (14, None));
        for (operation, (invocation, ended)) in recording.history.operations.iter().zip(&steps) {
            assert_eq!(
                (&operation.call, &operation.outcome),
                (&invocation.operation.call, &ended.outcome)
            );
            assert_eq!((operation.process, operation.node), (invocation.process, Some(2)));
        }
    }

    #[test]
    fn only_a_response_that_reports_a_change_is_an_acknowledged_write() {
        let mut writer = HistoryWriter::new(None);
        for (time, deleted) in [(1, 1), (2, 0)] {
            let response = Some(Response::Delete { deleted, previous: Box::default() });
            writer.message(&Line { time, response, ..Line::default() });
        }
        let TrialProgress { writes, acknowledged, .. } = writer.progress();
        assert_eq!((writes, acknowledged), (1, Some(1)));
    }

    #[test]
    fn a_write_error_marks_the_history_as_incomplete() {
        struct Full;
        impl Write for Full {
            fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
                Err(std::io::ErrorKind::StorageFull.into())
            }
            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let mut writer = HistoryWriter::new(Some(Box::new(Full)));
        writer.invoke(1, &asked(1, Call::Read));
        writer.complete(2, &asked(1, Call::Read), &ok(None, 1));
        assert!(writer.trouble().unwrap().contains("cannot be written"));
        // The history in memory is complete.
        let recording = writer.finish();
        assert_eq!((recording.history.operations.len(), recording.lines), (1, 2));
        assert!(recording.trouble.is_some());
    }
}
