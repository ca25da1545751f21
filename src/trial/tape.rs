//! Clock and recorder of a trial, shared by all its participants.

use std::cell::RefCell;
use std::io::Write;
use std::rc::Rc;

use tokio::time::Instant;

use super::lives::{Lives, doubt};
use super::recorder::{Asked, Ended, Progress, Recorder, Recording};
use crate::control::unix_millis;
use crate::types::LeaseId;
use crate::verify::history::Event;

/// Clock and history. Clones are cheap and share both.
#[derive(Clone)]
pub struct Tape {
    inner: Rc<Inner>,
}

struct Inner {
    began: Instant,
    began_unix_millis: u64,
    lanes: u64,
    /// Next process on each lane.
    processes: RefCell<Vec<u64>>,
    recorder: RefCell<Option<Recorder>>,
    lives: RefCell<Lives>,
}

/// Marks a clock as wrong until this value is dropped.
pub struct Upset(Tape);

impl Drop for Upset {
    fn drop(&mut self) {
        self.0.inner.lives.borrow_mut().calm();
    }
}

impl Tape {
    /// Starts the clock. `lanes` is the number of participants that can work at the same time. If
    /// the outcome of an operation is unknown, another process replaces the first one on the same
    /// lane: `process % lanes`.
    pub fn start(lanes: u64, out: Option<Box<dyn Write>>) -> Tape {
        let inner = Inner {
            began: Instant::now(),
            began_unix_millis: unix_millis(),
            lanes: lanes.max(1),
            processes: RefCell::new((0..lanes.max(1)).collect()),
            recorder: RefCell::new(Some(Recorder::new(out))),
            lives: RefCell::default(),
        };
        Tape { inner: Rc::new(inner) }
    }

    /// Returns the nanoseconds since the start.
    pub fn now(&self) -> u64 {
        self.inner.began.elapsed().as_nanos() as u64
    }

    /// Returns the Unix time of the start, in milliseconds.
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
    pub fn invoke(&self, asked: &Asked) {
        if let Some(recorder) = &mut *self.inner.recorder.borrow_mut() {
            recorder.invoke(self.now(), asked);
        }
        let in_doubt = self.inner.lives.borrow_mut().invoke(self.now(), asked);
        in_doubt.into_iter().for_each(|lease| self.doubt(lease));
    }

    /// Records a response. Must be called right after the response has arrived.
    pub fn complete(&self, asked: &Asked, ended: &Ended) {
        if let Some(recorder) = &mut *self.inner.recorder.borrow_mut() {
            recorder.complete(self.now(), asked, ended);
        }
        self.inner.lives.borrow_mut().complete(self.now(), asked, ended);
    }

    /// Records a clock fault. Must be called right before the fault begins: see
    /// [`lives`](super::lives).
    pub fn upset(&self) -> Upset {
        let in_doubt = self.inner.lives.borrow_mut().upset(self.now());
        in_doubt.into_iter().for_each(|lease| self.doubt(lease));
        Upset(self.clone())
    }

    fn doubt(&self, lease: LeaseId) {
        // This process does nothing else, so its lane does not matter.
        for event in doubt(self.process(0), lease) {
            self.note(event);
        }
    }

    /// Records a line that is not an operation of a client, with the current time.
    pub fn note(&self, event: Event) {
        if let Some(recorder) = &mut *self.inner.recorder.borrow_mut() {
            recorder.note(&Event { time: Some(self.now()), ..event });
        }
    }

    /// Returns every key in a request so far.
    pub fn keys(&self) -> Vec<String> {
        let recorder = self.inner.recorder.borrow();
        recorder.iter().flat_map(|recorder| recorder.keys().iter().cloned()).collect()
    }

    pub fn progress(&self) -> Progress {
        let recorder = self.inner.recorder.borrow();
        recorder.as_ref().map(Recorder::progress).unwrap_or_default()
    }

    /// Returns the reason why the history is incomplete, if it is. There is no use in continuing
    /// then.
    pub fn trouble(&self) -> Option<String> {
        self.inner.recorder.borrow().as_ref()?.trouble().map(str::to_owned)
    }

    /// Returns the history and ends the recording. Fails if the history was already returned.
    pub fn finish(&self) -> Result<Recording, String> {
        let recorder = self.inner.recorder.borrow_mut().take();
        recorder.map(Recorder::finish).ok_or_else(|| "the recording has already ended".to_owned())
    }
}
