//! The input of an import, and the thread that reads it.
//!
//! The reader runs on a thread, because serde's streaming parser cannot be suspended. It is only a
//! few records ahead of the cluster, so a stream of any size takes little memory.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};
use std::thread::JoinHandle;

use tokio::sync::mpsc;

use super::detection::{Reader, Sample};
use super::options::ReadingOptions;
use super::record::{Item, MAX_RECORD_BYTES, Sink};
use super::{document, exports, lines, table};
use kvraft_backup_file::BytesRead;
use kvraft_text::TextReader;

/// Maximum number of items that wait for the import.
const READ_AHEAD: usize = 32;

const BUFFER_BYTES: usize = 64 << 10;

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
    pub fn start(file: impl Read + Send + 'static, options: ReadingOptions) -> io::Result<Input> {
        let (sender, receiver) = mpsc::channel(READ_AHEAD);
        let position = BytesRead::default();
        let file = position.count(file);
        let thread = std::thread::Builder::new().name("import".to_owned()).spawn(move || {
            let mut send = |item| sender.blocking_send(Ok(item)).map_err(io::Error::other);
            if let Err(error) = read(file, &options, &mut send) {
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
pub fn read(file: impl Read, options: &ReadingOptions, sink: Sink<'_>) -> io::Result<()> {
    let mut rest = BufReader::with_capacity(BUFFER_BYTES, TextReader::new(file));
    let sample = Sample::read(&mut rest, options)?;
    let encoding = rest.get_ref().encoding();
    if !sample.is_windows_1252(options)? || encoding != "UTF-8" {
        return read_text(&sample, rest, encoding, options, sink);
    }
    let text = TextReader::windows_1252(sample.text.chain(rest));
    let mut rest = BufReader::with_capacity(BUFFER_BYTES, text);
    let sample = Sample::read(&mut rest, options)?;
    let encoding = rest.get_ref().encoding();
    read_text(&sample, rest, encoding, options, sink)
}

fn read_text(
    sample: &Sample,
    rest: impl BufRead,
    encoding: &str,
    options: &ReadingOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let text = sample.text.chain(rest);
    let mut announce = |format: &str| sink(Item::Reading(format!("{encoding}, {format}")));
    match sample.reader(options) {
        Some(Reader::Lines) => announce("JSON Lines").and_then(|()| lines::read(text, sink)),
        Some(Reader::Exports) => {
            announce("an etcdctl or Consul export").and_then(|()| read_exports(text, sink))
        }
        Some(Reader::Document) => {
            announce("JSON").and_then(|()| document::read(text, options, sink))
        }
        Some(Reader::Table) => table::read(&sample.text, text, encoding, options, sink),
        // Records may follow the damaged lines that fill the sample.
        None => lines::read(text, sink),
    }
}

fn read_exports(text: impl Read, sink: Sink<'_>) -> io::Result<()> {
    let since_record = Cell::new(0);
    let text = LimitedReader { text, since_record: &since_record };
    exports::read(BufReader::with_capacity(BUFFER_BYTES, text), &|| since_record.set(0), sink)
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
