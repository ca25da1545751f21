//! Recording of the clients' calls in a file of limited size.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::hash::{BuildHasher, Hash, RandomState};
use std::io::{self, Write};
use std::path::PathBuf;

use crate::relay::call_summary::{Call, Route};
use kvraft_control::call_record::{CallRecord, MAX_RECORDING_BYTES, recorded_text, unix_micros};
use kvraft_control::relay::Recording;

/// Maximum number of keys and of values in a record.
const MAX_KEYS: usize = 8;

/// Number of letters that go into the shape of a write.
const SHAPE_BYTES: usize = 1024;

const BUFFER_BYTES: usize = 64 << 10;

pub struct Recorder {
    path: PathBuf,
    mode: Cell<Recording>,
    is_full: Cell<bool>,
    buffer: RefCell<Vec<u8>>,
    hasher: RandomState,
}

impl Recorder {
    pub fn new(path: PathBuf) -> Recorder {
        let (mode, is_full, buffer, hasher) = Default::default();
        Recorder { path, mode, is_full, buffer, hasher }
    }

    pub fn configure(&self, mode: Recording) {
        self.mode.set(mode);
    }

    pub fn is_on(&self) -> bool {
        self.mode.get() != Recording::Off && !self.is_full.get()
    }

    /// Copies the request into `record`.
    pub fn describe(&self, record: &mut CallRecord, call: &Call, request: &[u8]) {
        let ranges = if call.writes.is_empty() { &call.reads } else { &call.writes };
        record.keys = ranges.iter().take(MAX_KEYS).map(|it| recorded_text(&it.0)).collect();
        record.keys.dedup();
        record.range_end = ranges.first().map_or(String::new(), |it| recorded_text(&it.1));
        if self.mode.get() == Recording::KeysAndValues {
            record.values = call.values.iter().take(MAX_KEYS).map(|it| recorded_text(it)).collect();
        }
        (record.lease, record.revision) = (call.lease, call.revision);
        record.is_write = !call.writes.is_empty();
        record.is_deletion = call.is_deletion();
        record.is_local = call.route == Route::Local;
        record.fingerprint = self.fingerprint(request);
        let texts = call.writes.iter().map(|(key, _)| key).chain(&call.values);
        // Numbers and random ids differ from write to write.
        let is_stable = |byte: &&u8| byte.is_ascii_alphabetic() && !byte.is_ascii_hexdigit();
        let letters = Vec::from_iter(texts.flatten().filter(is_stable).take(SHAPE_BYTES));
        record.shape = self.fingerprint((letters, call.lease == 0, call.has_comparisons));
    }

    pub fn fingerprint(&self, request: impl Hash) -> u64 {
        self.hasher.hash_one(request)
    }

    pub fn write(&self, mut record: CallRecord) {
        record.ended_micros = unix_micros();
        let line = serde_json::to_string(&record).unwrap_or_default() + "\n";
        self.buffer.borrow_mut().extend(line.bytes());
        if self.buffer.borrow().len() >= BUFFER_BYTES {
            self.flush();
        }
    }

    pub fn flush(&self) {
        let lines = self.buffer.take();
        if lines.is_empty() || self.is_full.get() {
            return;
        }
        let append = || -> io::Result<bool> {
            let mut file = File::options().append(true).create(true).open(&self.path)?;
            file.write_all(&lines)?;
            Ok(file.metadata()?.len() >= MAX_RECORDING_BYTES)
        };
        self.is_full.set(append().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot write {}", self.path.display());
            true
        }));
    }
}
