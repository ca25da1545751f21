//! The input of an import: its format, and the thread that reads it.
//!
//! The first member of the first JSON value tells the format. The reader runs on a thread, because
//! serde's streaming parser cannot be suspended. It is only a few records ahead of the cluster, so
//! an input of any size takes little memory.

use std::cell::Cell;
use std::io::{self, BufReader, Cursor, Read};
use std::thread::JoinHandle;

use tokio::sync::mpsc;

use super::record::{Item, MAX_RECORD_BYTES, Sink};
use super::{exports, lines};
use kvraft_backup_file::BytesRead;
use kvraft_text::TextReader;

/// Maximum number of items that wait for the import.
const READ_AHEAD: usize = 32;

const BUFFER_BYTES: usize = 64 << 10;

/// Beginnings of other tools' exports, without white space. jq may have sorted etcdctl's fields.
const EXPORT_SIGNATURES: [&[u8]; 5] = [b"[{", b"[]", br#"{"header""#, br#"{"kvs""#, br#"{"count""#];

pub struct Input {
    receiver: mpsc::Receiver<io::Result<Item>>,
    /// Items that were received together, the next one last.
    received: Vec<io::Result<Item>>,
    position: BytesRead,
    /// `None` after the end of the input.
    thread: Option<JoinHandle<()>>,
}

impl Input {
    /// Starts to read `file`. The thread ends at its next item after the result is dropped.
    pub fn start(file: impl Read + Send + 'static) -> io::Result<Input> {
        let (sender, receiver) = mpsc::channel(READ_AHEAD);
        let position = BytesRead::default();
        let file = position.count(file);
        let thread = std::thread::Builder::new().name("import".to_owned()).spawn(move || {
            let mut send = |item| sender.blocking_send(Ok(item)).map_err(io::Error::other);
            if let Err(error) = read(file, &mut send) {
                let _ = sender.blocking_send(Err(error));
            }
        })?;
        Ok(Input { receiver, received: Vec::new(), position, thread: Some(thread) })
    }

    /// Returns the next item, or `None` at the end. Nothing follows an error.
    pub async fn next(&mut self) -> io::Result<Option<Item>> {
        if self.received.is_empty() {
            // Taking one item at a time would wake the thread for each.
            self.receiver.recv_many(&mut self.received, READ_AHEAD).await;
            self.received.reverse();
        }
        // A reader that has panicked must not look like the end of the input.
        if self.received.is_empty() && self.thread.take().is_some_and(|it| it.join().is_err()) {
            return Err(io::Error::other("the reader itself failed"));
        }
        self.received.pop().transpose()
    }

    /// Returns the number of bytes read.
    pub fn position(&self) -> u64 {
        self.position.get()
    }
}

/// Passes the items of `file` to `sink`, whatever its format.
pub fn read(file: impl Read, sink: Sink<'_>) -> io::Result<()> {
    let mut text = TextReader::new(file);
    let mut head = Vec::new();
    let is_export = is_export(&mut text, &mut head)?;
    let text = Cursor::new(head).chain(text);
    if !is_export {
        return lines::read(BufReader::with_capacity(BUFFER_BYTES, text), sink);
    }
    let since_record = Cell::new(0);
    let text = LimitedReader { text, since_record: &since_record };
    exports::read(BufReader::with_capacity(BUFFER_BYTES, text), &|| since_record.set(0), sink)
}

/// Reads into `head` until the format is clear. It waits for no further byte, because a program
/// that writes JSON Lines may pause after each line.
fn is_export(text: &mut impl Read, head: &mut Vec<u8>) -> io::Result<bool> {
    let mut significant = Vec::new();
    let mut byte = [0];
    while head.len() < BUFFER_BYTES && text.read(&mut byte)? > 0 {
        head.extend(byte);
        significant.extend(byte.trim_ascii());
        if EXPORT_SIGNATURES.contains(&&significant[..]) {
            return Ok(true);
        }
        if !EXPORT_SIGNATURES.iter().any(|signature| signature.starts_with(&significant)) {
            break;
        }
    }
    Ok(false)
}

/// Reader that fails if a record does not end. The parser would keep all of a string in memory.
struct LimitedReader<'a, R> {
    text: R,
    /// Bytes that were read since the end of the last record.
    since_record: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.since_record.get() > MAX_RECORD_BYTES {
            return Err(io::Error::other(format!("it is longer than {MAX_RECORD_BYTES} bytes")));
        }
        let length = self.text.read(buffer)?;
        self.since_record.update(|bytes| bytes + length as u64);
        Ok(length)
    }
}
