//! Requests and responses of the workload `kubernetes`, and the validation of their lines.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::{HistoryPosition, Key, KeyKind, MAX_OPERATIONS};

const MAX_LINES: usize = 2 * MAX_OPERATIONS;

/// Lines of the process `kubernetes` in a history. [`Reader`](crate::history::Reader) collects
/// them.
#[derive(Debug, Default)]
pub struct Log {
    /// Indexes of the prefix among the history's keys: as data, and as a watched range.
    pub(crate) subject_keys: Option<[usize; 2]>,
    pub(crate) exchanges: BTreeMap<u64, Exchange>,
    lines: usize,
}

/// Request with its responses. Only a watch has more than one.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub id: u64,
    pub node: Option<u64>,
    pub called: HistoryPosition,
    pub request: Request,
    responses: Vec<(HistoryPosition, Response)>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "f", rename_all = "lowercase")]
pub(crate) enum Request {
    Txn { writes: Vec<Write>, flaw: Option<String> },
    Range { from: String, to: String, at: u64, limit: usize },
    Watch { from: String, to: String, start: u64 },
    Compact { at: u64 },
}

#[derive(Debug, Deserialize)]
pub(crate) struct Write {
    pub key: String,
    pub expect: u64,
    pub delete: bool,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "f", rename_all = "lowercase")]
pub(crate) enum Response {
    Done { rev: u64 },
    Mismatch { rev: u64, items: Vec<Item> },
    Listed { rev: u64, items: Vec<Item>, count: usize, more: bool },
    Events { events: Vec<(Item, Option<Item>)> },
    Progress { rev: u64 },
    Failed { error: String },
    Unknown,
}

/// Version of a key, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Item {
    pub key: String,
    pub value: Option<String>,
    pub modified: u64,
    pub created: u64,
    pub version: u64,
}

/// One response with its request.
#[derive(Clone, Copy)]
pub(crate) struct Answer<'a> {
    pub to: &'a Exchange,
    pub at: HistoryPosition,
    pub response: &'a Response,
}

impl Exchange {
    pub fn answers(&self) -> impl Iterator<Item = Answer<'_>> {
        self.responses.iter().map(|(at, response)| Answer { to: self, at: *at, response })
    }

    /// Returns the first response. It is unknown if the history ends before it.
    pub fn outcome(&self) -> Answer<'_> {
        let unknown = Answer { to: self, at: self.called, response: &Response::Unknown };
        self.answers().next().unwrap_or(unknown)
    }

    pub fn writes(&self) -> &[Write] {
        match &self.request {
            Request::Txn { writes, .. } => writes,
            _ => &[],
        }
    }

    fn accepts(&self, response: &Response) -> bool {
        use {Request::*, Response::*};
        match (&self.request, response) {
            (Watch { .. }, Events { .. } | Progress { .. } | Failed { .. }) => true,
            (Txn { .. }, Done { .. } | Mismatch { .. })
            | (Range { .. }, Listed { .. })
            | (Compact { .. }, Done { .. })
            | (_, Failed { .. } | Unknown) => self.responses.is_empty(),
            _ => false,
        }
    }
}

impl Response {
    /// Returns all versions and deletions that the response shows.
    pub fn items(&self) -> Vec<&Item> {
        match self {
            Response::Mismatch { items, .. } | Response::Listed { items, .. } => {
                items.iter().collect()
            }
            Response::Events { events } => {
                events.iter().flat_map(|(item, previous)| previous.iter().chain([item])).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Log {
    /// Adds the line with this number. `intern` returns the index of a key in the history.
    pub(crate) fn add(
        &mut self,
        line: u64,
        fields: &Value,
        intern: impl FnMut(Key) -> usize,
    ) -> Result<(), String> {
        self.lines += 1;
        if self.lines > MAX_LINES {
            return Err(format!("the process kubernetes has more than {MAX_LINES} lines"));
        }
        if self.subject_keys.is_none() {
            let prefix = fields["prefix"].as_str().filter(|_| fields["f"] == "begin");
            let prefix =
                prefix.ok_or("the process kubernetes needs a `begin` with a \"prefix\"")?;
            let data = Key { kind: KeyKind::Data, name: format!("{prefix}*") };
            let watched = Key { kind: KeyKind::Watched { prefix: true }, name: prefix.to_owned() };
            self.subject_keys = Some([data, watched].map(intern));
            return Ok(());
        }
        let id = fields["id"].as_u64().ok_or("the line needs an \"id\": a number")?;
        let at = HistoryPosition { line, time: fields["time"].as_u64() };
        if let Some(exchange) = self.exchanges.get_mut(&id) {
            let bad = format!("not a response to line {}", exchange.called.line);
            let response = Response::deserialize(fields).map_err(|why| format!("{bad}: {why}"))?;
            if !exchange.accepts(&response) {
                return Err(bad);
            }
            exchange.responses.push((at, response));
            return Ok(());
        }
        let request =
            Request::deserialize(fields).map_err(|why| format!("not a request: {why}"))?;
        if let Request::Range { from, to, .. } | Request::Watch { from, to, .. } = &request
            && from > to
        {
            return Err("\"from\" must not come after \"to\"".to_owned());
        }
        let (node, responses) = (fields["node"].as_u64(), Vec::with_capacity(1));
        self.exchanges.insert(id, Exchange { id, node, called: at, request, responses });
        Ok(())
    }
}
