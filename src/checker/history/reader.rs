//! Converts lines into operations. Refuses an invalid line with its number.

use std::collections::BTreeMap;
use std::sync::Arc;

use thiserror::Error;

use super::call::{attached_lease, matches_request, parse_request, parse_response};
use super::log::Log;
use super::message::LINE_START;
use super::{
    Call, Event, FUNCTIONS, History, HistoryPosition, Key, MAX_LINE, MAX_OPERATIONS, Operation,
    Outcome, TxnAction, Type, jepsen, kubernetes_lines,
};
use kvraft_text::why_not_text;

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
    /// Parses a history in one of the [supported formats](crate::history), one event per line.
    pub fn parse(text: &str) -> Result<History, BadLine> {
        let mut reader = Reader::default();
        for line in text.trim_start_matches('\u{feff}').lines() {
            reader.line(line.as_bytes())?;
        }
        Ok(reader.finish())
    }
}

/// Reads a history line by line.
#[derive(Debug, Default)]
pub struct Reader {
    history: History,
    log: Log,
    indexes: BTreeMap<Key, usize>,
    processes: BTreeMap<u64, Process>,
    /// Line on which each lease was granted, by the lease's index among the keys.
    granted: BTreeMap<usize, u64>,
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
    /// Reads the next line, without its line feed. An empty line is ignored.
    pub fn line(&mut self, text: &[u8]) -> Result<(), BadLine> {
        self.line += 1;
        self.parse_line(text).map_err(|why| BadLine { line: self.line, why })
    }

    /// Returns the history. The outcome of operations in progress stays unknown.
    pub fn finish(mut self) -> History {
        for key in self.log.keys() {
            intern_key(key, &mut self.indexes, &mut self.history.keys);
        }
        History { messages: Arc::new(self.log), ..self.history }
    }

    fn parse_line(&mut self, text: &[u8]) -> Result<(), String> {
        if text.len() > MAX_LINE {
            return Err(format!("the line is longer than {MAX_LINE} bytes"));
        }
        if text.trim_ascii().is_empty() {
            return Ok(());
        }
        if text.starts_with(LINE_START.as_bytes())
            && let Ok(text) = str::from_utf8(text)
        {
            let line = serde_json::from_str(text).map_err(|it| describe_json_error(&it))?;
            return self.log.add(self.line, line);
        }
        let mut event: Event = match serde_json::from_slice(text) {
            Ok(event) => event,
            Err(error) => match jepsen::line(text) {
                Some(jepsen::Line::Event(event)) => event,
                Some(jepsen::Line::Kubernetes(fields)) => {
                    return kubernetes_lines::add(&mut self.log, self.line, &fields);
                }
                Some(jepsen::Line::Store(fields)) => {
                    let line = serde_json::from_value(fields).map_err(|it| it.to_string())?;
                    return self.log.add(self.line, line);
                }
                Some(jepsen::Line::Other) => return Ok(()),
                None => {
                    return Err(why_not_text(text).unwrap_or_else(|| describe_json_error(&error)));
                }
            },
        };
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

/// Describes a JSON error with its column. The parser's line number is always 1.
fn describe_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let why = text.split(" at line ").next().unwrap_or(&text);
    match error.is_data() {
        true => format!("{why} (column {})", error.column()),
        false => format!("invalid JSON: {why} (column {})", error.column()),
    }
}
