//! History lines that record what a watch client received.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::history_handle::HistoryHandle;
use crate::history_writer::text;
use kvraft_checker::history::{Event, Type};
use kvraft_etcd_client::{self as etcd_client, event_revision, is_delete};
use kvraft_types::{NodeId, Revision};

/// Maximum age of a line. A line ends earlier if it gets long.
const MAX_AGE: Duration = Duration::from_secs(1);
/// Maximum size of the keys and values in a line, in bytes. The limit for a whole line is 16 times
/// as high.
const MAX_BYTES: usize = 64 << 10;

/// Range to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchTarget {
    pub name: String,
    pub is_prefix: bool,
    /// First revision. `None` for the changes from now on.
    pub start: Option<Revision>,
}

/// Writer of the lines for one watch.
pub struct WatchLineWriter {
    history_handle: HistoryHandle,
    process: u64,
    target: WatchTarget,
    node: Option<u64>,
    line: Option<OpenLine>,
}

/// Events received since the last line.
struct OpenLine {
    /// First revision that the line covers.
    from: Revision,
    /// Newest revision in the line.
    last: Revision,
    events: Vec<Value>,
    bytes: usize,
    began: Instant,
}

impl WatchLineWriter {
    pub fn new(
        history_handle: &HistoryHandle,
        process: u64,
        target: &WatchTarget,
    ) -> WatchLineWriter {
        WatchLineWriter {
            history_handle: history_handle.clone(),
            process,
            target: target.clone(),
            node: None,
            line: None,
        }
    }

    /// Records that the watch is established on this node and will receive everything from a
    /// revision on. A line that was begun before continues.
    pub fn on_established(&mut self, from: Revision, node: Option<NodeId>) {
        self.node = node.map(|node| node.0);
        if self.line.is_none() {
            self.open(from);
        }
    }

    /// Records events. A line must be complete, so it ends only between two revisions.
    pub fn on_events(&mut self, events: &[etcd_client::Event]) {
        for event in events {
            let at = event_revision(event);
            if let Some(line) = &self.line
                && line.bytes >= MAX_BYTES
                && line.last < at
            {
                let next = Revision(line.last.0 + 1);
                self.close(next);
                self.open(next);
            }
            let (Some(line), Some(kv)) = (&mut self.line, &event.kv) else { continue };
            let value = if is_delete(event) { Value::Null } else { text(Some(&kv.value)) };
            line.events.push(json!([at.0, String::from_utf8_lossy(&kv.key), value]));
            line.bytes += kv.key.len() + kv.value.len();
            line.last = at;
        }
    }

    /// Records that everything before `next` has been received. Starts a new line if the current
    /// one is old.
    pub fn on_progress(&mut self, next: Revision) {
        if self
            .line
            .as_ref()
            .is_some_and(|line| line.began.elapsed() >= MAX_AGE && line.from < next)
        {
            self.close(next);
            self.open(next);
        }
    }

    /// Ends the last line, with everything before `next` received. `None` means that the watch was
    /// never established.
    pub fn close(&mut self, next: impl Into<Option<Revision>>) {
        let (Some(line), Some(next)) = (self.line.take(), next.into()) else { return };
        let value = json!({ "events": line.events, "upto": next.0.saturating_sub(1) });
        self.history_handle.note(self.event(Type::Ok, value));
    }

    fn open(&mut self, from: Revision) {
        let value = match self.target.is_prefix {
            true => json!({ "from": from.0, "prefix": true }),
            false => json!({ "from": from.0 }),
        };
        self.history_handle.note(self.event(Type::Invoke, value));
        let events = Vec::new();
        let began = Instant::now();
        self.line = Some(OpenLine { from, last: Revision(0), events, bytes: 0, began });
    }

    fn event(&self, kind: Type, value: Value) -> Event {
        Event {
            process: self.process,
            kind,
            f: "watch".to_owned(),
            key: Some(self.target.name.clone()),
            value: Some(value),
            lease: None,
            time: None,
            node: self.node,
            rev: None,
            error: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::history_writer::{Invocation, OperationEnd};
    use crate::planned_operation::PlannedOperation;
    use crate::workload::WorkloadKind;
    use kvraft_checker::check_history;
    use kvraft_checker::history::{Call, Found, Outcome};
    use kvraft_checker::judge::Property;
    use kvraft_checker::judge::{Limits, SubjectVerdict};
    use kvraft_etcd_client::KeyValue;

    /// Records ten writes and a watch that received all but one of them. Returns the checker's
    /// verdicts.
    fn judged(left_out: Option<u64>) -> Vec<SubjectVerdict> {
        let history_handle = HistoryHandle::start(2, None);
        let target = WatchTarget { name: "t/".to_owned(), is_prefix: true, start: None };
        let mut lines = WatchLineWriter::new(&history_handle, history_handle.process(1), &target);
        lines.on_established(Revision(2), Some(NodeId(1)));
        for revision in 2..12u64 {
            let value = Bytes::from(format!("v{revision}"));
            let planned =
                PlannedOperation::of(WorkloadKind::Register, "t/a", Call::Write(value.clone()));
            let invocation = Invocation { process: 0, node: 1, operation: planned };
            history_handle.invoke(&invocation);
            let outcome = Outcome::Ok { found: Found::Nothing, rev: Some(revision) };
            history_handle.complete(&invocation, &OperationEnd { outcome, error: None });
            let kv = KeyValue {
                key: "t/a".into(),
                value,
                mod_revision: revision as i64,
                ..Default::default()
            };
            let event = etcd_client::Event { kv: Some(kv), ..Default::default() };
            if left_out != Some(revision) {
                lines.on_events(&[event]);
            }
        }
        lines.close(Revision(12));
        let recording = history_handle.finish().unwrap();
        assert_eq!(recording.trouble, None);
        let limits = Limits { steps: 100_000, go_on: &mut |_| true };
        check_history(&recording.history, limits)
            .subjects
            .into_iter()
            .map(|it| it.verdict)
            .collect()
    }

    #[test]
    fn received_events_are_recorded_and_a_missing_one_is_detected() {
        assert!(judged(None).iter().all(|it| *it == SubjectVerdict::Valid));
        let is_watches = |it: &SubjectVerdict| match it {
            SubjectVerdict::Violated(violation) => violation.property == Property::Watches,
            _ => false,
        };
        for revision in [2, 7, 11] {
            assert_eq!(judged(Some(revision)).iter().filter(|it| is_watches(it)).count(), 1);
        }
    }

    #[test]
    fn a_long_line_ends_between_two_revisions_and_nothing_is_lost() {
        let history_handle = HistoryHandle::start(1, None);
        let target = WatchTarget { name: "t/".to_owned(), is_prefix: true, start: None };
        let mut lines = WatchLineWriter::new(&history_handle, 0, &target);
        lines.on_established(Revision(2), None);
        let event = |key: &str, revision| {
            let kv = KeyValue {
                key: Bytes::from(key.to_owned()),
                value: vec![b'x'; MAX_BYTES / 2].into(),
                mod_revision: revision,
                ..Default::default()
            };
            etcd_client::Event { kv: Some(kv), ..Default::default() }
        };
        let all: Vec<_> =
            (2..8).flat_map(|revision| [event("t/a", revision), event("t/b", revision)]).collect();
        lines.on_events(&all);
        lines.close(Revision(10));
        let history = history_handle.finish().unwrap().history;
        let mut next = 2;
        let mut count = 0;
        for operation in &history.operations {
            let Outcome::Ok { found: Found::Changes { changes, upto }, .. } = &operation.outcome
            else {
                panic!("{operation:?}")
            };
            assert_eq!(operation.call, Call::Watch { from: next });
            count += changes.len();
            next = upto + 1;
        }
        assert_eq!((history.operations.len(), count, next), (6, 12, 10));
    }
}
