//! Receiver of the readers' records. It applies the rules that all formats share.

use super::duplicates::Fingerprints;
use super::options::{Leased, OnError, ReadingOptions};
use super::record::{Place, Record};
use super::spool::Spool;
use crate::failure::Failure;
use crate::output;

pub struct Collector<'a> {
    pub options: &'a ReadingOptions,
    input: CheckedInput,
    fingerprints: Fingerprints,
}

/// Input that has been read to its end, and that has one value for each key.
#[derive(Default)]
pub struct CheckedInput {
    /// Encoding and format, in words.
    pub reading: String,
    spool: Spool,
    /// True at the index of each record that repeats a key.
    is_repeated: Vec<bool>,
    pub largest: Record,
    /// Position of the last record, or of the last bad line.
    pub last: Place,
    /// Number of bad lines.
    pub skipped: u64,
    /// Number of valid records that are not to be loaded.
    pub omitted: u64,
}

impl<'a> Collector<'a> {
    pub fn new(options: &'a ReadingOptions) -> Collector<'a> {
        Collector { options, input: CheckedInput::default(), fingerprints: Fingerprints::new() }
    }

    /// Returns the place after the last one, for a format that has no lines.
    pub fn next_place(&self) -> Place {
        Place::Record(self.input.last.number() + 1)
    }

    /// Takes the record at `place`, or the reason why the text there is no record.
    pub fn add(&mut self, place: Place, record: Result<Record, String>) -> Result<(), Failure> {
        let input = &mut self.input;
        input.last = place;
        let record = record.and_then(|record| match record.key.is_empty() {
            true => Err("the key is empty".to_owned()),
            false => Ok(record),
        });
        let mut record = match record {
            Ok(record) => Record { place, ..record },
            Err(why) => {
                input.skipped += 1;
                return skip_or_stop(self.options.on_error, place, &why);
            }
        };
        match self.options.leased {
            Some(Leased::Skip) if record.lease.is_some() => {
                input.omitted += 1;
                return Ok(());
            }
            Some(Leased::Permanent) => record.lease = None,
            Some(Leased::Skip) | None => {}
        }
        if !self.options.prefix.is_empty() {
            record.key = [self.options.prefix.as_bytes(), &record.key].concat().into();
        }
        self.fingerprints.add(input.spool.length(), &record)?;
        input.spool.push(&record)?;
        if record.size() > input.largest.size() {
            input.largest = record;
        }
        Ok(())
    }

    pub fn finish(self, reading: String) -> Result<CheckedInput, Failure> {
        let Collector { options, mut input, fingerprints } = self;
        if input.spool.length() == 0 && input.skipped > 0 {
            return Err(Failure::failed("it has no valid record"));
        }
        input.is_repeated = fingerprints.repetitions(options.duplicates, &mut input.spool)?;
        input.omitted += input.spool.length() - input.length();
        Ok(CheckedInput { reading, ..input })
    }
}

impl CheckedInput {
    /// Returns the number of records to load.
    pub fn length(&self) -> u64 {
        self.spool.length() - self.is_repeated.iter().filter(|is_so| **is_so).count() as u64
    }

    /// Returns the records to load, in the order of the input.
    pub fn records(&mut self) -> Result<impl Iterator<Item = Result<Record, Failure>>, Failure> {
        let all = self.spool.read()?.enumerate();
        let kept = all.filter(|(index, record)| {
            record.is_err() || self.is_repeated.get(*index) != Some(&true)
        });
        Ok(kept.map(|(_, record)| record))
    }
}

/// Reports the bad record at `place`, and fails unless the user wants to skip such records.
pub fn skip_or_stop(on_error: OnError, place: Place, why: &str) -> Result<(), Failure> {
    let unit = place.unit();
    if on_error == OnError::Stop {
        return Err(Failure::failed(format!("{place}: {why}"))
            .next(format!("fix the {unit}, or skip bad {unit}s with --on-error skip")));
    }
    output::note(format!("skipped {place}: {why}"));
    Ok(())
}
