//! Clock and recorder of a trial, shared by all its participants.

use std::cell::{Cell, RefCell};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::check::TrialCheck;
use super::history_writer::{
    HistoryWriter, Invocation, OperationEnd, RecordedHistory, TrialProgress,
};
use kvraft_checker::history::message::{Line, Note};
use kvraft_config::steady_clock::{steady_millis, to_calendar};

/// Clock and history. Clones are cheap and share both.
#[derive(Clone)]
pub struct HistoryHandle {
    inner: Rc<SharedHistory>,
}

struct SharedHistory {
    began: Instant,
    began_unix_millis: u64,
    lanes: u64,
    /// Next process on each lane.
    processes: RefCell<Vec<u64>>,
    writer: RefCell<Option<HistoryWriter>>,
    /// Number of active clock faults.
    clock_faults: Cell<u32>,
    has_messages: Cell<bool>,
}

/// Marks a clock as wrong until this value is dropped.
pub struct ClockFaultGuard(HistoryHandle);

impl Drop for ClockFaultGuard {
    fn drop(&mut self) {
        let faults = &self.0.inner.clock_faults;
        faults.update(|count| count - 1);
        self.0.tell_model(Note::WrongClock(faults.get() > 0));
    }
}

impl HistoryHandle {
    /// Starts the clock. `lanes` is the number of participants that can work at the same time. If
    /// the outcome of an operation is unknown, another process replaces the first one on the same
    /// lane: `process % lanes`.
    pub fn start(lanes: u64, out: Option<Box<dyn Write>>) -> HistoryHandle {
        let inner = SharedHistory {
            began: Instant::now(),
            began_unix_millis: steady_millis(),
            lanes: lanes.max(1),
            processes: RefCell::new((0..lanes.max(1)).collect()),
            writer: RefCell::new(Some(HistoryWriter::new(out))),
            clock_faults: Cell::default(),
            has_messages: Cell::new(false),
        };
        HistoryHandle { inner: Rc::new(inner) }
    }

    /// Returns the nanoseconds since the start.
    pub fn now(&self) -> u64 {
        self.inner.began.elapsed().as_nanos() as u64
    }

    pub fn elapsed(&self) -> Duration {
        self.inner.began.elapsed()
    }

    /// Returns the Unix time of the start in milliseconds, by the calendar clock as it is set now.
    pub fn began_on_calendar(&self) -> u64 {
        to_calendar(self.began_unix_millis())
    }

    /// Same as [`Self::began_on_calendar`], but does not change if the calendar clock is set.
    pub fn began_unix_millis(&self) -> u64 {
        self.inner.began_unix_millis
    }

    pub fn lanes(&self) -> u64 {
        self.inner.lanes
    }

    /// Returns a new process for a lane.
    pub fn process(&self, lane: u64) -> u64 {
        let mut processes = self.inner.processes.borrow_mut();
        let next = &mut processes[(lane % self.inner.lanes) as usize];
        let process = *next;
        *next += self.inner.lanes;
        process
    }

    /// Records a request. Must be called right before the request is sent.
    pub fn invoke(&self, invocation: &Invocation) {
        if let Some(writer) = &mut *self.inner.writer.borrow_mut() {
            writer.invoke(self.now(), invocation);
        }
    }

    /// Records a response. Must be called right after the response has arrived.
    pub fn complete(&self, invocation: &Invocation, ended: &OperationEnd) {
        if let Some(writer) = &mut *self.inner.writer.borrow_mut() {
            writer.complete(self.now(), invocation, ended);
        }
    }

    /// Records a clock fault. Must be called right before the fault begins.
    ///
    /// The leader's clock measures the lifetime of a lease. If that clock runs fast or jumps ahead,
    /// leases end too early for their holders, and no store can detect that. So the model promises
    /// no lifetime to a lease that is alive meanwhile.
    pub fn begin_clock_fault(&self) -> ClockFaultGuard {
        self.inner.clock_faults.update(|count| count + 1);
        self.tell_model(Note::WrongClock(true));
        ClockFaultGuard(self.clone())
    }

    /// Records the first line for the checker's model.
    pub(crate) fn begin_messages(&self, first: Note) {
        self.inner.has_messages.set(true);
        self.tell_model(first);
    }

    pub(crate) fn tell_model(&self, note: Note) {
        if self.inner.has_messages.get() {
            self.message(Line { note: Some(note), ..Line::default() });
        }
    }

    /// Records a line for the checker's model, with the current time.
    pub(crate) fn message(&self, line: Line) {
        if let Some(writer) = &mut *self.inner.writer.borrow_mut() {
            writer.message(&Line { time: self.now(), ..line });
        }
    }

    /// Checks that at least one write was acknowledged so far.
    pub(crate) fn check_writes(&self) -> TrialCheck {
        let writer = self.inner.writer.borrow();
        writer.as_ref().map(|writer| writer.writes.clone()).unwrap_or_default().check()
    }

    /// Returns every key in a request so far.
    pub fn keys(&self) -> Vec<String> {
        let writer = self.inner.writer.borrow();
        writer.iter().flat_map(|writer| writer.keys().iter().cloned()).collect()
    }

    pub fn progress(&self) -> TrialProgress {
        let writer = self.inner.writer.borrow();
        writer.as_ref().map(HistoryWriter::progress).unwrap_or_default()
    }

    /// Returns the reason why the history is incomplete, if it is. There is no use in continuing
    /// then.
    pub fn trouble(&self) -> Option<String> {
        self.inner.writer.borrow().as_ref()?.trouble().map(str::to_owned)
    }

    /// Returns the history and ends the recording. Returns `None` if it has already ended.
    pub fn finish(&self) -> Option<RecordedHistory> {
        self.inner.writer.take().map(HistoryWriter::finish)
    }
}
