//! Search for the records that repeat a key, with little memory.
//!
//! A set of all keys would grow with the input. So each record leaves a fingerprint in one of many
//! temporary files, which its key selects. Only one of these files is in memory at a time.

use std::io::{self, BufWriter, Read, Seek, Write};

use bytes::{Buf, BufMut};
use tempfile::SpooledTempFile;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use super::options::Duplicates;
use super::record::{Record, quoted};
use super::spool::{Spool, cannot_keep};
use crate::failure::Failure;

const BUCKETS: usize = 64;

/// Size up to which a bucket needs no file.
const BUCKET_MEMORY_BYTES: usize = 32 << 10;

const FINGERPRINT_BYTES: usize = 32;

pub struct Fingerprints {
    buckets: Vec<BufWriter<SpooledTempFile>>,
    /// Random, so that no input can be made to have two keys with one hash.
    seed: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Fingerprint {
    key: u128,
    /// Position in the spool.
    index: usize,
    /// Hash of the value and the lease.
    contents: u64,
}

impl Fingerprints {
    pub fn new() -> Fingerprints {
        let bucket = |_| BufWriter::new(SpooledTempFile::new(BUCKET_MEMORY_BYTES));
        Fingerprints { buckets: (0..BUCKETS).map(bucket).collect(), seed: rand::random() }
    }

    pub fn add(&mut self, index: u64, record: &Record) -> Result<(), Failure> {
        let key = xxh3_128_with_seed(&record.key, self.seed);
        let (lease, _) = record.lease.unwrap_or_default();
        let mut bytes = [0; FINGERPRINT_BYTES];
        let mut rest = &mut bytes[..];
        rest.put_u128(key);
        rest.put_u64(index);
        rest.put_u64(xxh3_64_with_seed(&record.value, self.seed ^ lease.0));
        self.buckets[key as usize % BUCKETS].write_all(&bytes).map_err(cannot_keep)
    }

    /// Returns true at the index of each record that gives way to another one with its key. Fails
    /// if their values differ, unless the user has a `choice`.
    pub fn repetitions(
        self,
        choice: Option<Duplicates>,
        spool: &mut Spool,
    ) -> Result<Vec<bool>, Failure> {
        let mut is_repeated = Vec::new();
        let mut first_conflict = None;
        for bucket in self.buckets {
            let fingerprints = read_sorted(bucket).map_err(cannot_keep)?;
            let pairs = fingerprints.array_windows().filter(|[one, other]| one.key == other.key);
            for [earlier, later] in pairs {
                let loser = if choice == Some(Duplicates::Last) { earlier } else { later };
                is_repeated.resize(is_repeated.len().max(loser.index + 1), false);
                is_repeated[loser.index] = true;
                if choice.is_none() && earlier.contents != later.contents {
                    let conflict = (later.index, earlier.index);
                    first_conflict = Some(conflict.min(first_conflict.unwrap_or(conflict)));
                }
            }
        }
        let Some((later, earlier)) = first_conflict else { return Ok(is_repeated) };
        let mut record = |index| spool.read()?.nth(index).expect("a fingerprint has a record");
        Err(conflict(&record(earlier)?, &record(later)?))
    }
}

fn read_sorted(mut bucket: BufWriter<SpooledTempFile>) -> io::Result<Vec<Fingerprint>> {
    let mut bytes = Vec::new();
    bucket.rewind()?;
    bucket.get_mut().read_to_end(&mut bytes)?;
    let mut all = Vec::from_iter(bytes.chunks(FINGERPRINT_BYTES).map(|mut bytes| Fingerprint {
        key: bytes.get_u128(),
        index: bytes.get_u64() as usize,
        contents: bytes.get_u64(),
    }));
    all.sort_unstable();
    Ok(all)
}

fn conflict(earlier: &Record, later: &Record) -> Failure {
    let describe = |record: &Record| format!("{} in {}", quoted(&record.value), record.place);
    let what = if earlier.value == later.value { "leases" } else { "values" };
    let key = quoted(&later.key);
    let both = [earlier, later].map(describe).join(", and ");
    Failure::usage(format!("the key {key} has two {what}: {both}"))
        .next("to keep one record for each key, use --duplicates first or --duplicates last")
        .next("to keep all records, choose a --key-column that is unique")
}
