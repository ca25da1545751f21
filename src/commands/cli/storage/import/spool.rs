//! The records of an input, between its check and their writes.
//!
//! They stay in memory while they are few. The file that takes the rest has no name, so it vanishes
//! with the process, and only its owner can read it.

use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::{env, iter};

use bytes::{Buf, Bytes};
use tempfile::SpooledTempFile;

use super::record::{Place, Record};
use crate::failure::Failure;
use kvraft_text::units::short_size;
use kvraft_types::LeaseId;

const MEMORY_BYTES: usize = 4 << 20;

/// Length of the six numbers in front of a key and its value.
const HEADER_BYTES: usize = 48;

pub struct Spool {
    file: BufWriter<SpooledTempFile>,
    length: u64,
    bytes: u64,
    max_bytes: u64,
}

impl Default for Spool {
    /// An endless input must not fill the disk, which a cluster may be using too.
    fn default() -> Spool {
        let free = fs2::available_space(env::temp_dir()).unwrap_or_default();
        Spool::with_limit((free / 2).max(MEMORY_BYTES as u64))
    }
}

impl Spool {
    pub fn with_limit(max_bytes: u64) -> Spool {
        let file = BufWriter::new(SpooledTempFile::new(MEMORY_BYTES));
        Spool { file, length: 0, bytes: 0, max_bytes }
    }

    /// Returns the number of records.
    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn push(&mut self, record: &Record) -> Result<(), Failure> {
        self.length += 1;
        self.bytes += (HEADER_BYTES + record.size()) as u64;
        if self.bytes > self.max_bytes {
            let why = format!("they need over {}, half of its space", short_size(self.max_bytes));
            return Err(cannot_keep(io::Error::other(why)));
        }
        let Record { place, key, value, lease } = record;
        let (lease, seconds) = lease.unwrap_or_default();
        let is_line = matches!(place, Place::Line(_));
        let header = [
            is_line.into(),
            place.number(),
            lease.0,
            seconds,
            key.len() as u64,
            value.len() as u64,
        ];
        let header = header.map(u64::to_be_bytes);
        let parts = [header.as_flattened(), key, value];
        parts.iter().try_for_each(|part| self.file.write_all(part)).map_err(cannot_keep)
    }

    /// Returns all records. None may be added after this call.
    pub fn read(&mut self) -> Result<impl Iterator<Item = Result<Record, Failure>>, Failure> {
        self.file.rewind().map_err(cannot_keep)?;
        let mut file = BufReader::new(self.file.get_mut());
        let records = iter::repeat_with(move || read_record(&mut file).map_err(cannot_keep));
        Ok(records.take(self.length as usize))
    }
}

fn read_record(file: &mut impl Read) -> io::Result<Record> {
    let mut take = |length: u64| {
        let mut bytes = vec![0; length as usize];
        file.read_exact(&mut bytes).map(|()| Bytes::from(bytes))
    };
    let mut header = take(HEADER_BYTES as u64)?;
    let [is_line, number, lease, seconds, key, value] = [(); 6].map(|()| header.get_u64());
    Ok(Record {
        place: if is_line == 1 { Place::Line(number) } else { Place::Record(number) },
        lease: (lease != 0).then_some((LeaseId(lease), seconds)),
        key: take(key)?,
        value: take(value)?,
    })
}

pub fn cannot_keep(error: io::Error) -> Failure {
    Failure::failed(format!("cannot keep the records in {}: {error}", env::temp_dir().display()))
        .next("set TMPDIR to a directory with more room")
}
