//! Converts events into operations. Refuses an invalid event with the number of its line.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use thiserror::Error;

use super::call::{attached_lease, matches_request, parse_request, parse_response};
use super::log::Log;
use super::message::LINE_START;
use super::{
    Call, Event, FUNCTIONS, History, HistoryPosition, Key, MAX_LINE, MAX_OPERATIONS, Operation,
    Outcome, TxnAction, Type, edn, jepsen, kubernetes_lines,
};

/// Invalid line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {why}")]
#[non_exhaustive]
pub struct BadLine {
    /// Number of the line, from 1.
    pub line: u64,
    /// Description of the mistake.
    pub why: String,
}

impl History {
    /// Parses a history in one of the [supported formats](crate::history).
    pub fn parse(text: &str) -> Result<History, BadLine> {
        let mut reader = Reader::default();
        reader.read(text.trim_start_matches('\u{feff}'), true)?;
        Ok(reader.finish())
    }
}

/// Reads a history piece by piece.
#[derive(Debug, Default)]
pub struct Reader {
    history: History,
    log: Log,
    indexes: BTreeMap<Key, usize>,
    processes: BTreeMap<u64, Process>,
    /// Line on which each lease was granted, by the lease's index among the keys.
    granted: BTreeMap<usize, u64>,
    /// Line feeds so far.
    line_feeds: u64,
    /// Line of the latest event. These numbers order the events, so an event that shares its line
    /// with the previous one gets the next number.
    line: u64,
    time: Option<u64>,
}

/// State of a process.
#[derive(Debug)]
enum Process {
    /// Ready to begin an operation.
    Idle,
    /// Performing the operation with this index.
    Busy(usize),
    /// Finished for good, because an operation ended in `info` on this line.
    Gone(u64),
}

impl Reader {
    /// Reads the events of a whole line.
    pub fn line(&mut self, text: &str) -> Result<(), BadLine> {
        self.read(text, true)?;
        self.line_feeds += u64::from(!text.ends_with('\n'));
        Ok(())
    }

    /// Reads events from the start of `text`, and returns their length. Unless the text `is_last`,
    /// up to [`MAX_LINE`] bytes are left for the next call, because they may be part of an event.
    pub fn read(&mut self, text: &str, is_last: bool) -> Result<usize, BadLine> {
        let mut rest = text;
        while rest.len() > if is_last { 0 } else { MAX_LINE } {
            let window = &rest[..rest.floor_char_boundary(MAX_LINE)];
            let length = match window.as_bytes()[0] {
                // A history may be a list of any length, so its events are parsed one by one.
                b' ' | b'\t' | b'\r' | b'\n' | b',' | b'[' | b']' | b'(' | b')' => Ok(1),
                b';' => Ok(window.find('\n').unwrap_or(window.len())),
                _ => self.read_event(window, window.len() < rest.len()),
            };
            let length = length.map_err(|why| BadLine { line: self.line_feeds + 1, why })?;
            self.line_feeds += window[..length].matches('\n').count() as u64;
            rest = &rest[length..];
        }
        Ok(text.len() - rest.len())
    }

    /// Returns the history. The outcome of operations in progress stays unknown.
    pub fn finish(mut self) -> History {
        for key in self.log.keys() {
            intern_key(key, &mut self.indexes, &mut self.history.keys);
        }
        History { messages: Arc::new(self.log), ..self.history }
    }

    /// Reads the event at the start of `text`, and returns its length. `is_cut` says that the limit
    /// has ended the text.
    fn read_event(&mut self, text: &str, is_cut: bool) -> Result<usize, String> {
        self.line = self.line.max(self.line_feeds) + 1;
        let describe = |error: serde_json::Error| match error.is_eof() && is_cut {
            true => format!("the event is longer than {MAX_LINE} bytes"),
            false => describe_json_error(&error),
        };
        if text.starts_with(LINE_START) {
            let (line, length) = first_json(text).map_err(describe)?;
            return self.log.add(self.line, line).map(|()| length);
        }
        let error = match first_json(text) {
            Ok((event, length)) => return self.add_operation(event).map(|()| length),
            Err(error) => error,
        };
        let parsed = first_json(text).ok().or_else(|| edn::parse_first(text));
        let line = parsed.and_then(|(value, length)| Some((jepsen::line(value)?, length)));
        let Some((line, length)) = line else {
            let is_edn = text.trim_start_matches(['{', ' ']).starts_with([':', '#']);
            let bad_edn = "invalid EDN, or an event without :process, :type and :f".to_owned();
            return Err(if is_edn { bad_edn } else { describe(error) });
        };
        match line {
            jepsen::Line::Event(event) => self.add_operation(event)?,
            jepsen::Line::Kubernetes(fields) => {
                kubernetes_lines::add(&mut self.log, self.line, &fields)?;
            }
            jepsen::Line::Store(fields) => {
                let line = serde_json::from_value(fields).map_err(|error| error.to_string())?;
                self.log.add(self.line, line)?;
            }
            jepsen::Line::Other => {}
        }
        Ok(length)
    }

    fn add_operation(&mut self, mut event: Event) -> Result<(), String> {
        jepsen::split_key(&mut event);
        let model = jepsen::unsupported_model(&event);
        self.add_event(event).map_err(|why| match model {
            Some(model) => format!(
                "this is a history of Jepsen's {model} model, which is not supported; only \
                 registers, alone or in transactions, can be checked"
            ),
            None => why,
        })
    }

    fn add_event(&mut self, event: Event) -> Result<(), String> {
        if !FUNCTIONS.contains(&event.f.as_str()) {
            let known = FUNCTIONS.join(", ");
            return Err(format!("`{}` is not a known function; expected one of {known}", event.f));
        }
        if let (Some(before), Some(now)) = (self.time, event.time)
            && now < before
        {
            return Err(format!("time goes backwards, from {before} to {now}"));
        }
        self.time = event.time.or(self.time);
        match event.kind {
            Type::Invoke => self.invoke(event),
            _ => self.complete(event),
        }
    }

    fn invoke(&mut self, event: Event) -> Result<(), String> {
        let number = event.process;
        let process = self.processes.entry(number).or_insert(Process::Idle);
        match process {
            Process::Idle => {}
            Process::Busy(index) => {
                let operation = &self.history.operations[*index];
                return Err(format!(
                    "process {number} begins a {}, but its {} on line {} has not ended",
                    event.f,
                    operation.call.name(),
                    operation.called.line,
                ));
            }
            Process::Gone(line) => {
                return Err(format!(
                    "process {number} continues, but its operation ended in `info` on line {line}: \
                     use a new process number after an `info`"
                ));
            }
        }
        let index = self.history.operations.len();
        if index == MAX_OPERATIONS {
            return Err(format!("the history has more than {MAX_OPERATIONS} operations"));
        }
        let indexes = &mut |key| intern_key(key, &mut self.indexes, &mut self.history.keys);
        let (key, call) = parse_request(&event, indexes)?;
        let lease = attached_lease(&event, &call, indexes)?;
        if let Call::Grant(_) = call
            && let Some(line) = self.granted.insert(key, self.line)
        {
            return Err(format!(
                "this lease was granted on line {line} already: each lease needs its own name"
            ));
        }
        *process = Process::Busy(index);
        self.history.operations.push(Operation {
            process: number,
            node: event.node,
            key,
            lease,
            call,
            called: HistoryPosition { line: self.line, time: event.time },
            outcome: Outcome::Unknown,
            ended: None,
        });
        Ok(())
    }

    fn complete(&mut self, event: Event) -> Result<(), String> {
        let number = event.process;
        let Some(process @ &mut Process::Busy(index)) = self.processes.get_mut(&number) else {
            return Err(format!("process {number} ends a {} that it never began", event.f));
        };
        let History { keys, operations, .. } = &mut self.history;
        let operation = &mut operations[index];
        let began = operation.call.name();
        // Only the names are compared, because the function determines the kind of key.
        let same_key = event.key.is_none() || event.key.as_ref() == Some(&keys[operation.key].name);
        if began != event.f || !(same_key || began == "txn") {
            return Err(format!(
                "process {number} ends a {}, but its invocation on line {} is a {}",
                describe_call(&event.f, event.key.as_deref()),
                operation.called.line,
                describe_call(began, Some(&keys[operation.key].name)),
            ));
        }
        let indexes = &mut |key| intern_key(key, &mut self.indexes, keys);
        if !matches_request(&event, &operation.call, indexes)? {
            let line = operation.called.line;
            return Err(format!("the value does not match the invocation on line {line}"));
        }
        operation.outcome = match event.kind {
            Type::Ok => Outcome::Ok {
                found: parse_response(&event, &operation.call, indexes)?,
                rev: event.rev,
            },
            Type::Fail if event.error.as_deref() == Some("mismatch") => match operation.call {
                Call::Txn(ref steps) if !matches!(steps[0].deed, TxnAction::Check(_)) => {
                    return Err("a txn without a check cannot be a mismatch".to_owned());
                }
                Call::Cas { .. }
                | Call::Txn(_)
                | Call::KeepAlive
                | Call::Revoke
                | Call::Release(_) => Outcome::Mismatch,
                _ => Outcome::Failed,
            },
            Type::Fail => Outcome::Failed,
            Type::Info | Type::Invoke => Outcome::Unknown,
        };
        if let (Call::Grant(_), Outcome::Failed) = (&operation.call, &operation.outcome) {
            self.granted.remove(&operation.key);
        }
        operation.ended = Some(HistoryPosition { line: self.line, time: event.time });
        operation.node = operation.node.or(event.node);
        *process = match event.kind {
            Type::Info => Process::Gone(self.line),
            _ => Process::Idle,
        };
        Ok(())
    }
}

/// Returns the index of a key, and adds the key if it is new.
fn intern_key(key: Key, indexes: &mut BTreeMap<Key, usize>, keys: &mut Vec<Key>) -> usize {
    if let Some(index) = indexes.get(&key) {
        return *index;
    }
    keys.push(key.clone());
    indexes.insert(key, keys.len() - 1);
    keys.len() - 1
}

/// Describes a function and its key.
fn describe_call(f: &str, key: Option<&str>) -> String {
    match key {
        Some(key) if f != "txn" => format!("{f} of `{key}`"),
        _ => f.to_owned(),
    }
}

/// Parses the JSON value at the start of `text`, and returns it with its length.
fn first_json<T: DeserializeOwned>(text: &str) -> serde_json::Result<(T, usize)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter();
    let value = values.next().unwrap_or_else(|| serde_json::from_str(text))?;
    Ok((value, values.byte_offset()))
}

/// Describes a JSON error. The parser counts its position from the start of the event.
fn describe_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let why = text.split(" at line ").next().unwrap_or(&text);
    let kind = if error.is_data() { "" } else { "invalid JSON: " };
    match error.line() {
        1 => format!("{kind}{why} (column {})", error.column()),
        _ => format!("{kind}{why}"),
    }
}
