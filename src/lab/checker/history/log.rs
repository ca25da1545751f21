//! Whole requests with their responses, and the validation of their lines.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};

use super::message::{
    Delete, Expected, Header, Id, Line, Note, Put, Range, Request, Response, Watch,
};
use super::{HistoryPosition, Key, KeyKind, MAX_OPERATIONS};
use kvraft_types::LeaseId;

/// An operation may take several requests.
const MAX_REQUESTS: usize = 2 * MAX_OPERATIONS;

/// Times of a history, in nanoseconds.
pub(crate) type Period = RangeInclusive<u64>;

/// Lines of the process `store` or `kubernetes` in a history. [`Reader`](crate::history::Reader)
/// collects them.
#[derive(Debug, Default)]
pub struct Log {
    /// `None` before the first line.
    pub(crate) prefix: Option<String>,
    /// True if the log also has the requests behind the history's operations.
    pub(crate) covers_operations: bool,
    pub(crate) members: Vec<Id>,
    wrong_clocks: Vec<Period>,
    /// End of each calm period, by its beginning.
    calm: BTreeMap<u64, u64>,
    /// In the order of their requests.
    pub(crate) exchanges: Vec<Exchange>,
    /// Index of each ID's exchange.
    indexes: BTreeMap<u64, usize>,
}

/// Request with its responses. Only a watch or an observer has more than one.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub node: Option<u64>,
    /// False if the headers have only revisions.
    pub has_headers: bool,
    pub called: HistoryPosition,
    pub request: Request,
    replies: Vec<Reply>,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub at: HistoryPosition,
    pub header: Header,
    pub response: Response,
}

/// One response with its request.
#[derive(Clone, Copy)]
pub(crate) struct Answer<'a> {
    pub to: &'a Exchange,
    pub reply: &'a Reply,
}

/// Stands for the response that a history ends before.
static NO_REPLY: Reply = Reply {
    at: HistoryPosition { line: u64::MAX, time: None },
    header: Header { rev: 0, term: 0, member: Id::NONE, cluster: Id::NONE },
    response: Response::Unknown { error: String::new() },
};

impl<'a> Answer<'a> {
    pub fn response(self) -> &'a Response {
        &self.reply.response
    }

    pub fn rev(self) -> i64 {
        self.reply.header.rev
    }

    pub fn line(self) -> u64 {
        self.reply.at.line
    }

    /// Returns the time of the request.
    pub fn began(self) -> u64 {
        self.to.called.time.unwrap_or_default()
    }

    /// Returns the time of the response.
    pub fn ended(self) -> u64 {
        self.reply.at.time.unwrap_or(u64::MAX)
    }

    pub fn is_error(self) -> bool {
        matches!(self.response(), Response::Refused { .. } | Response::Unknown { .. })
    }

    /// True if the response must show everything that was acknowledged before the request.
    pub fn is_linearizable(self) -> bool {
        use Request::*;
        match &self.to.request {
            Range(range) => !range.stale,
            Txn { success, failure, .. } => {
                let is_stale = |step: &Request| matches!(step, Range(range) if range.stale);
                let mut steps = success.iter().chain(failure).peekable();
                steps.peek().is_none() || !steps.all(is_stale)
            }
            Watch(_) | Observe { .. } | KeepAlive { .. } | TimeToLive { .. } | Leases => false,
            _ => true,
        }
    }

    /// True if the response says that the request created its revision.
    pub fn is_change(self) -> bool {
        self.response().is_change()
    }

    /// Returns the steps that have run, each with its own response.
    pub fn executed(self) -> impl Iterator<Item = (&'a Request, &'a Response)> {
        self.to.request.executed(self.response()).filter(move |_| !self.is_error())
    }
}

impl Exchange {
    pub fn answers(&self) -> impl DoubleEndedIterator<Item = Answer<'_>> {
        self.replies.iter().map(|reply| Answer { to: self, reply })
    }

    /// Returns the first response. It is unknown if the history ends before it.
    pub fn outcome(&self) -> Answer<'_> {
        Answer { to: self, reply: self.replies.first().unwrap_or(&NO_REPLY) }
    }

    fn accepts(&self, response: &Response) -> bool {
        use Request::*;
        let fits = match response {
            Response::Refused { .. } | Response::Unknown { .. } => true,
            Response::Range { .. } => matches!(self.request, Range(_)),
            Response::Put { .. } => matches!(self.request, Put(_) | Proclaim { .. }),
            Response::Delete { .. } => matches!(self.request, Delete { .. }),
            Response::Txn { .. } => matches!(self.request, Txn { .. }),
            Response::Watch(_) => matches!(self.request, Watch(_)),
            Response::Lease { .. } => matches!(self.request, Grant { .. } | KeepAlive { .. }),
            Response::TimeToLive { .. } => matches!(self.request, TimeToLive { .. }),
            Response::Leases(_) => matches!(self.request, Leases),
            Response::Lock { .. } => matches!(self.request, Lock { .. }),
            Response::Elected { .. } => matches!(self.request, Campaign { .. }),
            Response::Leader(_) => matches!(self.request, Leader { .. } | Observe { .. }),
            Response::Done => {
                matches!(
                    self.request,
                    Compact { .. } | Revoke { .. } | Unlock { .. } | Resign { .. }
                )
            }
        };
        fits && (self.replies.is_empty() || matches!(self.request, Watch(_) | Observe { .. }))
    }
}

/// One key, or all keys from `key` to before `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Keys<'a> {
    pub key: &'a str,
    pub end: &'a str,
}

impl<'a> Keys<'a> {
    /// Returns the keys that a condition of a transaction concerns.
    pub fn compared(key: &'a str, expected: &'a Expected) -> Keys<'a> {
        match expected {
            Expected::Compared { end, .. } => Keys { key, end },
            _ => Keys { key, end: "" },
        }
    }

    pub fn bounds(self) -> (Bound<&'a str>, Bound<&'a str>) {
        match self.end {
            "" => (Bound::Included(self.key), Bound::Included(self.key)),
            end => (Bound::Included(self.key), Bound::Excluded(end.max(self.key))),
        }
    }

    pub fn contains(self, key: &str) -> bool {
        if self.end.is_empty() { key == self.key } else { self.key <= key && key < self.end }
    }

    /// Returns `a/*` for a prefix, and `a/[b, f)` for any other range.
    pub fn name(self) -> String {
        let Keys { key, end } = self;
        let common = key.chars().zip(end.chars()).take_while(|(one, other)| one == other);
        let common: usize = common.map(|(it, _)| it.len_utf8()).sum();
        match (&key.as_bytes()[common..], &end.as_bytes()[common..]) {
            _ if end.is_empty() => key.to_owned(),
            ([last], [next]) if last + 1 == *next => format!("{key}*"),
            _ => format!("{}[{}, {})", &key[..common], &key[common..], &end[common..]),
        }
    }
}

impl Range {
    pub(crate) fn keys(&self) -> Keys<'_> {
        Keys { key: &self.key, end: &self.end }
    }
}

impl Delete {
    pub(crate) fn keys(&self) -> Keys<'_> {
        Keys { key: &self.key, end: &self.end }
    }
}

impl Watch {
    pub(crate) fn keys(&self) -> Keys<'_> {
        Keys { key: &self.key, end: &self.end }
    }
}

/// Object of a request, by which a violation is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic<'a> {
    Data(Keys<'a>),
    Watched(Keys<'a>),
    Lease(Id),
}

impl<'a> Topic<'a> {
    pub fn key(key: &'a str) -> Topic<'a> {
        Topic::Data(Keys { key, end: "" })
    }

    /// Returns the objects of the request's steps.
    pub fn all_of(request: &'a Request) -> impl Iterator<Item = Topic<'a>> {
        request.steps().filter_map(|step| match step {
            Request::Range(range) => Some(Topic::Data(range.keys())),
            Request::Watch(watch) => Some(Topic::Watched(watch.keys())),
            Request::Put(Put { key, .. }) => Some(Topic::key(key)),
            Request::Delete(delete) => Some(Topic::Data(delete.keys())),
            Request::Lock { key, .. }
            | Request::Unlock { key }
            | Request::Campaign { key, .. }
            | Request::Proclaim { key, .. }
            | Request::Resign { key } => Some(Topic::key(lock_name(key))),
            Request::Leader { name } | Request::Observe { name } => Some(Topic::key(name)),
            other => other.lease().map(Topic::Lease),
        })
    }

    pub fn to_key(self) -> Key {
        match self {
            Topic::Data(keys) => Key { kind: KeyKind::Data, name: keys.name() },
            Topic::Lease(id) => Key { kind: KeyKind::Lease, name: LeaseId(id.0).to_string() },
            Topic::Watched(keys) => {
                let name = keys.name();
                let prefix = name.strip_prefix(keys.key) == Some("*");
                let name = if prefix { keys.key.to_owned() } else { name };
                Key { kind: KeyKind::Watched { prefix }, name }
            }
        }
    }
}

/// Returns the name of the lock or election for which `key` waits.
pub(crate) fn lock_name(key: &str) -> &str {
    key.rsplit_once('/').map_or(key, |(name, _)| name)
}

impl Log {
    pub(crate) fn add(&mut self, number: u64, line: Line) -> Result<(), String> {
        let Line { id, time, node, native, request, header, response, note } = line;
        let at = HistoryPosition { line: number, time: Some(time) };
        if self.prefix.is_none() != matches!(note, Some(Note::Begin { .. })) {
            return Err("only the first line of the process store is the note `begin`".to_owned());
        }
        match (request, response, note) {
            (Some(request), None, None) => self.add_request(id, at, node, !native, request),
            (None, Some(response), None) => self.add_reply(id, Reply { at, header, response }),
            (None, None, Some(note)) => {
                self.add_note(time, note);
                Ok(())
            }
            _ => Err("the line needs one of \"request\", \"response\" and \"note\"".to_owned()),
        }
    }

    fn add_note(&mut self, time: u64, note: Note) {
        match note {
            Note::Begin { prefix, members } => {
                self.prefix = Some(prefix);
                self.members = members;
                self.covers_operations = true;
            }
            Note::WrongClock(is_wrong) => {
                let open = self.wrong_clocks.pop_if(|period| *period.end() == u64::MAX);
                let from = open.map_or(time, |period| *period.start());
                self.wrong_clocks.push(from..=if is_wrong { u64::MAX } else { time });
            }
            Note::ClockFault { from, to } => self.add_wrong_clock(from, to.max(from)),
            Note::Calm { from, to } => {
                self.calm.insert(from, to);
            }
        }
    }

    /// Joins the period with those that it overlaps, so that all stay in order.
    fn add_wrong_clock(&mut self, mut from: u64, mut to: u64) {
        let first = self.wrong_clocks.partition_point(|it| *it.end() < from);
        let count = self.wrong_clocks[first..].partition_point(|it| *it.start() <= to);
        for overlapped in self.wrong_clocks.drain(first..first + count) {
            from = from.min(*overlapped.start());
            to = to.max(*overlapped.end());
        }
        self.wrong_clocks.insert(first, from..=to);
    }

    /// Returns the first time from `time` on at which a clock may have been wrong.
    pub(crate) fn next_wrong_clock(&self, time: u64) -> Option<u64> {
        let next = self.wrong_clocks.partition_point(|it| *it.end() < time);
        self.wrong_clocks.get(next).map(|period| time.max(*period.start()))
    }

    pub(super) fn add_request(
        &mut self,
        id: u64,
        called: HistoryPosition,
        node: Option<u64>,
        has_headers: bool,
        request: Request,
    ) -> Result<(), String> {
        if self.exchanges.len() == MAX_REQUESTS {
            return Err(format!("the history has more than {MAX_REQUESTS} requests"));
        }
        if let Some(earlier) = self.exchange(id) {
            return Err(format!("line {} has a request with the same id", earlier.called.line));
        }
        self.indexes.insert(id, self.exchanges.len());
        let replies = Vec::with_capacity(1);
        self.exchanges.push(Exchange { node, has_headers, called, request, replies });
        Ok(())
    }

    pub(super) fn add_reply(&mut self, id: u64, reply: Reply) -> Result<(), String> {
        let exchange = self.exchange(id).ok_or_else(|| format!("no request has the id {id}"))?;
        if !exchange.accepts(&reply.response) {
            return Err(format!("not a response to line {}", exchange.called.line));
        }
        exchange.replies.push(reply);
        Ok(())
    }

    pub(super) fn exchange(&mut self, id: u64) -> Option<&mut Exchange> {
        self.indexes.get(&id).map(|index| &mut self.exchanges[*index])
    }

    /// True if one calm period contains both times.
    pub(crate) fn is_calm(&self, from: u64, to: u64) -> bool {
        self.calm.range(..=from).next_back().is_some_and(|(_, end)| to <= *end)
    }

    /// Returns the names of the whole log: as data, and as a watched range.
    pub(crate) fn own_keys(&self) -> Option<[Key; 2]> {
        let prefix = self.prefix.as_ref()?;
        let data = Key { kind: KeyKind::Data, name: format!("{prefix}*") };
        Some([data, Key { kind: KeyKind::Watched { prefix: true }, name: prefix.clone() }])
    }

    /// Returns every name that a violation can have.
    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        let mut topics = BTreeSet::new();
        topics.extend(self.exchanges.iter().flat_map(|it| Topic::all_of(&it.request)));
        self.own_keys().into_iter().flatten().chain(topics.into_iter().map(Topic::to_key))
    }
}
