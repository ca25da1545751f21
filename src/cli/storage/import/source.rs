//! One pass over the input: its records, and the words for what is wrong with it.

use std::fs::File;
use std::io;

use super::ambiguity::Ambiguity;
use super::columns::quoted;
use super::input::Input;
use super::record::{ImportRecord, Item, Place};
use super::{Import, OnError};
use crate::failure::Failure;
use crate::output;
use kvraft_text::NotText;

/// Next step for an input in which nothing is a record.
const FORMATS: &str = "import reads CSV, TSV, JSON, JSON Lines, and the output of `etcdctl get -w \
                       json` and `consul kv export`; name another separator with --delimiter, as \
                       in --delimiter =";

pub struct Source<'a> {
    command: &'a Import,
    pub input: Input,
    /// Position of the latest item.
    pub last: Place,
    pub skipped: u64,
    records: u64,
    /// `None` if the format is not recognised.
    reading: Option<String>,
    /// True for a pass that another one follows.
    pub is_silent: bool,
}

impl<'a> Source<'a> {
    pub fn start(command: &'a Import, file: &File) -> Result<Source<'a>, Failure> {
        let input = file.try_clone().and_then(|file| Input::start(file, command.reading.clone()));
        Ok(Source {
            command,
            input: input.map_err(|error| command.cannot_read(&error))?,
            last: Place::Line(0),
            skipped: 0,
            records: 0,
            reading: None,
            is_silent: false,
        })
    }

    /// Returns the next record, with the prefix in its key.
    pub async fn next(&mut self) -> Result<Option<ImportRecord>, Failure> {
        while let Some(item) = self.input.next().await.map_err(|error| self.unreadable(&error))? {
            match item {
                Item::Reading(reading) => self.reading = Some(reading),
                Item::Record(place, record) => return Ok(Some(self.accept(place, record))),
                Item::Blank(place) => self.last = place,
                Item::Bad(place, why) => {
                    self.last = place;
                    self.skip_or_stop(place, &why)?;
                }
                Item::NotText(place, why) => {
                    self.last = place;
                    let remedy = "if the whole input is Windows-1252, add --encoding windows-1252";
                    self.skip(place, &why).map_err(|failure| failure.next(remedy))?;
                }
                Item::Warning(text) => self.warn(text),
            }
        }
        if self.records == 0 && self.skipped > 0 && !self.is_silent {
            let text = format!("{} has no valid record", self.command.source());
            return Err(Failure::failed(text).next(FORMATS));
        }
        Ok(None)
    }

    fn accept(&mut self, place: Place, record: ImportRecord) -> ImportRecord {
        let key = [self.command.prefix.as_bytes(), &record.key].concat();
        if self.records == 0 && !self.is_silent {
            let reading = self.reading.as_deref().unwrap_or("JSON Lines");
            let first = quoted(&String::from_utf8_lossy(&key));
            output::note(format!("read as {reading}; the first key is {first}"));
        }
        self.last = place;
        self.records += 1;
        ImportRecord { key: key.into(), ..record }
    }

    pub fn skip_or_stop(&mut self, place: Place, why: &str) -> Result<(), Failure> {
        let unit = place.unit();
        self.skip(place, why).map_err(|failure| match (&self.reading, self.records) {
            (None, 0) => {
                let text = format!("the format of {} is not recognised", self.command.source());
                Failure::failed(text).next(FORMATS)
            }
            _ => failure.next(format!("fix the {unit}, or skip bad {unit}s with --on-error skip")),
        })
    }

    fn skip(&mut self, place: Place, why: &str) -> Result<(), Failure> {
        let text = format!("{place} of {}: {why}", self.command.source());
        if self.command.on_error == OnError::Stop {
            return Err(Failure::failed(text));
        }
        self.skipped += 1;
        self.warn(format!("{text}; skipped"));
        Ok(())
    }

    fn warn(&self, text: String) {
        if !self.is_silent {
            output::warn(text);
        }
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        let cause = error.get_ref();
        if let Some(Ambiguity { problem, remedy }) = cause.and_then(|cause| cause.downcast_ref()) {
            return Failure::usage(format!("{}: {problem}", self.command.source())).next(*remedy);
        }
        let failure = Failure::failed(format!("cannot read {}: {error}", self.command.source()));
        match cause.and_then(|cause| cause.downcast_ref()) {
            // The user may have passed a workbook.
            Some(NotText::Other(_)) => failure.next(FORMATS),
            _ => failure,
        }
    }
}
