//! Translates the lines of the process `kubernetes` into messages: guarded writes, lists and raw
//! watch streams.
//!
//! `kvctl verify` records whole messages instead, as the process `store`. One model checks both: it
//! replays the writes in the order of their revisions, and compares every response and event.
//!
//! # The format
//! The lines stand among those of a [history](crate::history). Each has `"process":"kubernetes"`,
//! `"type":"info"`, an `id`, and optionally `node` and `time`. A response has the `id` of its
//! request.
//!
//! | `f` | fields | meaning |
//! |---|---|---|
//! | `begin` | `prefix` | first line: no key has this prefix yet, and later lines omit it |
//! | `txn` | `writes`, optionally `flaw` | see below |
//! | `range` | `from`, `to`, `at`, `limit` | linearizable read; 0 means now, or no limit |
//! | `watch` | `from`, `to`, `start` | one stream, with previous values and without fragments |
//! | `compact` | `at` | compaction; others may compact without a line |
//! | `done` | `rev` | response to a `txn` or `compact` |
//! | `mismatch` | `rev`, `items` | a compare was false; `items` are the transaction's keys |
//! | `listed` | `rev`, `items`, `count`, `more` | response to a `range` |
//! | `events` | `events`: pairs of an item and the previous one | one message of a watch |
//! | `progress` | `rev` | progress notification |
//! | `failed`, `unknown` | `error` | the request had no effect, or may have one |
//!
//! A write is `{"key":KEY,"expect":MOD_REVISION,"delete":BOOL}`, where 0 expects an absent key. The
//! value of a put is the transaction's `id`. `flaw` describes a further step that should make the
//! transaction fail. An item is `[key, value, mod_revision, create_revision, version]`, and the
//! value of a deletion is `null`. A range excludes `to`.

use serde::Deserialize;
use serde_json::Value;

use super::HistoryPosition;
use super::log::{Log, Reply};
use super::message::{
    EventKind, Expected, Header, Id, Item, Range, Refusal, Request, Response, Watch, WatchEvent,
    WatchMessage,
};

#[derive(Deserialize)]
#[serde(tag = "f", rename_all = "lowercase")]
enum RequestLine {
    Txn { writes: Vec<Write> },
    Range { from: String, to: String, at: i64, limit: usize },
    Watch { from: String, to: String, start: i64 },
    Compact { at: i64 },
}

#[derive(Deserialize)]
struct Write {
    key: String,
    expect: i64,
    delete: bool,
}

#[derive(Deserialize)]
#[serde(tag = "f", rename_all = "lowercase")]
enum ResponseLine {
    Done { rev: i64 },
    Mismatch { rev: i64, items: Vec<ShortItem> },
    Listed { rev: i64, items: Vec<ShortItem>, count: i64, more: bool },
    Events { events: Vec<(ShortItem, Option<ShortItem>)> },
    Progress { rev: i64 },
    Failed { error: String },
    Unknown,
}

/// Item whose key lacks the prefix.
#[derive(Deserialize)]
struct ShortItem {
    key: String,
    value: Option<String>,
    modified: i64,
    created: i64,
    version: i64,
}

impl ShortItem {
    fn below(&self, prefix: &str) -> Item {
        Item {
            key: format!("{prefix}{}", self.key),
            value: self.value.clone().unwrap_or_default(),
            modified: self.modified,
            created: self.created,
            version: self.version,
            lease: Id::NONE,
        }
    }
}

pub fn add(log: &mut Log, line: u64, fields: &Value) -> Result<(), String> {
    let Some(prefix) = log.prefix.clone() else {
        let prefix = fields["prefix"].as_str().filter(|_| fields["f"] == "begin");
        let prefix = prefix.ok_or("the process kubernetes needs a `begin` with a \"prefix\"")?;
        log.prefix = Some(prefix.to_owned());
        return Ok(());
    };
    let id = fields["id"].as_u64().ok_or("the line needs an \"id\": a number")?;
    let at = HistoryPosition { line, time: fields["time"].as_u64() };
    if let Some(exchange) = log.exchange(id) {
        let bad = |why| format!("not a response to line {}: {why}", exchange.called.line);
        let parsed = ResponseLine::deserialize(fields).map_err(bad)?;
        let (rev, response) = response(parsed, &mut exchange.request, &prefix);
        return log.add_reply(id, Reply { at, header: Header::at(rev), response });
    }
    let parsed = RequestLine::deserialize(fields).map_err(|why| format!("not a request: {why}"))?;
    if let RequestLine::Range { from, to, .. } | RequestLine::Watch { from, to, .. } = &parsed
        && from > to
    {
        return Err("\"from\" must not come after \"to\"".to_owned());
    }
    log.add_request(id, at, fields["node"].as_u64(), false, request(parsed, id, &prefix))
}

fn request(line: RequestLine, id: u64, prefix: &str) -> Request {
    let key = |name: &str| format!("{prefix}{name}");
    let compare = |write: &Write| match write.expect {
        0 => (key(&write.key), Expected::Absent),
        rev => (key(&write.key), Expected::Modified(rev)),
    };
    let change = |write: &Write| {
        let key = key(&write.key);
        match write.delete {
            true => Request::delete(key),
            false => Request::put(key, id.to_string()),
        }
    };
    let read = |write: &Write| Request::get(key(&write.key));
    match line {
        RequestLine::Txn { writes } => Request::Txn {
            compare: writes.iter().map(compare).collect(),
            success: writes.iter().map(change).collect(),
            failure: writes.iter().map(read).collect(),
        },
        RequestLine::Range { from, to, at, limit } => {
            Request::Range(Range { key: key(&from), end: key(&to), at, limit, ..Range::default() })
        }
        RequestLine::Watch { from, to, start } => {
            let [key, end] = [key(&from), key(&to)];
            Request::Watch(Watch { key, end, start, previous: true, ..Watch::default() })
        }
        RequestLine::Compact { at } => Request::Compact { at },
    }
}

/// Returns the revision and the response, in which the fields that the line lacks are correct.
fn response(line: ResponseLine, request: &mut Request, prefix: &str) -> (i64, Response) {
    let whole = |item: &ShortItem| item.below(prefix);
    match (line, request) {
        (ResponseLine::Done { rev }, Request::Txn { success, .. }) => {
            let steps = success.iter().map(|step| match step {
                Request::Put { .. } => Response::Put { previous: None, existed: None },
                _ => Response::Delete { deleted: 1, previous: Box::default() },
            });
            (rev, transaction(true, steps))
        }
        (ResponseLine::Mismatch { rev, items }, Request::Txn { compare, .. }) => {
            let reads = compare.iter().map(|(key, _)| {
                let items: Box<_> = items.iter().map(whole).filter(|it| it.key == *key).collect();
                Response::Range { count: items.len() as i64, items, more: false }
            });
            (rev, transaction(false, reads))
        }
        (ResponseLine::Done { rev } | ResponseLine::Mismatch { rev, .. }, _) => {
            (rev, Response::Done)
        }
        (ResponseLine::Listed { rev, items, count, more }, _) => {
            (rev, Response::Range { items: items.iter().map(whole).collect(), count, more })
        }
        (ResponseLine::Events { events }, _) => {
            let rev = events.iter().map(|(item, _)| item.modified).max().unwrap_or_default();
            let events = events.iter().map(|(item, previous)| WatchEvent {
                kind: if item.value.is_some() { EventKind::Put } else { EventKind::Delete },
                item: whole(item),
                previous: previous.as_ref().map(|it| Box::new(whole(it))),
            });
            (rev, Response::Watch(WatchMessage { events: events.collect(), ..Default::default() }))
        }
        (ResponseLine::Progress { rev }, _) => (rev, Response::Watch(WatchMessage::default())),
        (ResponseLine::Failed { error }, Request::Txn { success, .. })
            if error.ends_with("has been compacted") =>
        {
            // The request's line describes this step only in words, as its `flaw`.
            let key = prefix.to_owned();
            success.push(Request::Range(Range { key, at: 1, ..Range::default() }));
            (0, Response::Refused { reason: Some(Refusal::Compacted), error })
        }
        (ResponseLine::Failed { error }, _) => (0, Response::Refused { reason: None, error }),
        (ResponseLine::Unknown, _) => (0, Response::Unknown { error: String::new() }),
    }
}

fn transaction(succeeded: bool, steps: impl Iterator<Item = Response>) -> Response {
    Response::Txn { succeeded, responses: steps.map(|it| (Header::default(), it)).collect() }
}
