//! Lines of the process `store`: whole requests and responses, in the terms of etcd's API.
//!
//! Each of these objects is one line.
//! ```json
//! {"process":"store","type":"info","id":7,"time":1200,"node":2,"request":{"range":{"key":"k"}}}
//! {"process":"store","type":"info","id":7,"time":1900,"header":[17,2,"2","81"],
//!  "response":{"range":{"items":[["k","a",16,9,3,"0"]],"count":1}}}
//! ```
//! A response has the `id` of its request. Fields with their default value are omitted. A
//! [`Header`], an [`Item`] and a [`WatchEvent`] are lists of their fields, because they make up
//! most of a history.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Beginning of every line that [`Line::to_text`] writes.
pub(super) const LINE_START: &str = r#"{"process":"store","type":"info""#;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Line with a request, a response or a note.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Line {
    pub id: u64,
    pub time: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub node: Option<u64>,
    /// True for a request of another API, whose header has only a revision.
    #[serde(skip_serializing_if = "is_default")]
    pub native: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub request: Option<Request>,
    #[serde(skip_serializing_if = "is_default")]
    pub header: Header,
    #[serde(skip_serializing_if = "is_default")]
    pub response: Option<Response>,
    #[serde(skip_serializing_if = "is_default")]
    pub note: Option<Note>,
}

impl Line {
    /// Returns the line as JSON, with its line feed.
    pub fn to_text(&self) -> String {
        let object = serde_json::to_string(self).expect("JSON can represent every field");
        format!("{LINE_START},{}\n", &object[1..])
    }
}

/// Fact about the run that no response shows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Note {
    /// First line. Nobody else uses the keys and leases of the following requests. `members` is
    /// empty unless an endpoint may lead to any of them.
    Begin { prefix: String, members: Vec<Id> },
    /// True if a node's clock may be wrong from now on.
    WrongClock(bool),
    /// A node's clock may have been wrong between these times, which the run learned only later.
    ClockFault { from: u64, to: u64 },
    /// No fault was active between these times, and the leader did not change.
    Calm { from: u64, to: u64 },
}

/// ID of a lease, a member or a cluster, or 0 for none. It is a string in JSON, because many tools
/// round large numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub u64);

impl Id {
    pub const NONE: Id = Id(0);
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Id, D::Error> {
        #[derive(Deserialize)]
        struct Digits<'a>(#[serde(borrow)] Cow<'a, str>);

        Digits::deserialize(from)?.0.parse().map(Id).map_err(serde::de::Error::custom)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    Range(Range),
    Put(Put),
    Delete(Delete),
    Txn {
        compare: Vec<(String, Expected)>,
        success: Vec<Request>,
        failure: Vec<Request>,
    },
    Compact {
        at: i64,
    },
    Watch(Watch),
    Grant {
        lease: Id,
        ttl: i64,
    },
    KeepAlive {
        lease: Id,
    },
    Revoke {
        lease: Id,
    },
    TimeToLive {
        lease: Id,
        keys: bool,
    },
    Leases,
    /// `key` is the lock's name, a slash, and the lease in hexadecimal.
    Lock {
        key: String,
        lease: Id,
    },
    Unlock {
        key: String,
    },
    /// `key` is built like that of a lock. No two campaigns have the same one.
    Campaign {
        key: String,
        value: String,
        lease: Id,
    },
    Proclaim {
        key: String,
        value: String,
        lease: Id,
    },
    Resign {
        key: String,
    },
    Leader {
        name: String,
    },
    Observe {
        name: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Put {
    pub key: String,
    pub value: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: Id,
    #[serde(default, skip_serializing_if = "is_default")]
    pub previous: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_value: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps_lease: bool,
}

/// Deletion of `key`, or of all keys from there to before `end`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Delete {
    pub key: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub end: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub previous: bool,
}

/// Condition of a transaction on a key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Expected {
    Absent,
    Value(String),
    Modified(i64),
    /// Any other condition. With an `end`, all keys from there to before it must meet it.
    Compared {
        end: String,
        relation: Relation,
        operand: Operand,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Relation {
    Equal,
    NotEqual,
    Less,
    Greater,
}

/// Field of a key, with the value to which it is compared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operand {
    Version(i64),
    Created(i64),
    Modified(i64),
    Value(String),
    Lease(Id),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SortField {
    #[default]
    Key,
    Version,
    Created,
    Modified,
    Value,
}

/// Lowest and highest revision, each 0 for no limit.
pub type Bounds = [i64; 2];

/// Read of `key`, or of all keys from there to before `end`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Range {
    pub key: String,
    #[serde(skip_serializing_if = "is_default")]
    pub end: String,
    /// Past revision, or 0 for the current one.
    #[serde(skip_serializing_if = "is_default")]
    pub at: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub limit: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub stale: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub descending: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub keys_only: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub count_only: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub sort_by: SortField,
    #[serde(skip_serializing_if = "is_default")]
    pub modified: Bounds,
    #[serde(skip_serializing_if = "is_default")]
    pub created: Bounds,
    /// True for RangeStream, whose messages are joined into one response.
    #[serde(skip_serializing_if = "is_default")]
    pub streamed: bool,
}

/// One watch. Its responses include the notifications for its whole stream.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Watch {
    pub key: String,
    pub end: String,
    /// First revision, or 0 for the next one.
    pub start: i64,
    pub previous: bool,
    pub fragments: bool,
    /// True if the client stops reading for seconds.
    pub slow: bool,
    /// ID that the client has chosen, or 0.
    #[serde(skip_serializing_if = "is_default")]
    pub id: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub omits_puts: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub omits_deletes: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    Range {
        items: Box<[Item]>,
        count: i64,
        #[serde(default, skip_serializing_if = "is_default")]
        more: bool,
    },
    Put {
        #[serde(default, skip_serializing_if = "is_default")]
        previous: Option<Box<Item>>,
        /// Only the native API tells this.
        #[serde(default, skip_serializing_if = "is_default")]
        existed: Option<bool>,
    },
    Delete {
        deleted: i64,
        #[serde(default, skip_serializing_if = "is_default")]
        previous: Box<[Item]>,
    },
    Txn {
        succeeded: bool,
        responses: Box<[(Header, Response)]>,
    },
    Watch(WatchMessage),
    /// Response to a grant or a keep-alive.
    Lease {
        lease: Id,
        ttl: i64,
        #[serde(default, skip_serializing_if = "is_default")]
        error: String,
    },
    TimeToLive {
        lease: Id,
        ttl: i64,
        granted: i64,
        keys: Vec<String>,
    },
    /// Omits the leases of other clients.
    Leases(Vec<Id>),
    Lock {
        key: String,
    },
    /// Response to a campaign.
    Elected {
        name: String,
        key: String,
        created: i64,
        lease: Id,
    },
    /// Key of an election's leader.
    Leader(Box<Item>),
    /// Response that has only a header.
    Done,
    /// The request certainly had no effect.
    Refused {
        reason: Option<Refusal>,
        error: String,
    },
    /// The request may take effect at any time, or never.
    Unknown {
        error: String,
    },
}

/// Reason of a refusal that says something about the state of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Refusal {
    Compacted,
    FutureRevision,
    LeaseNotFound,
    LeaseExists,
    KeyNotFound,
    /// The key of a client that waited for a lock is gone.
    SessionExpired,
    /// The key of a candidate is gone.
    NotLeader,
    /// An election has no candidate.
    NoLeader,
    /// The server is older than the method.
    UnknownMethod,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchMessage {
    #[serde(skip_serializing_if = "is_default")]
    pub events: Box<[WatchEvent]>,
    #[serde(skip_serializing_if = "is_default")]
    pub watch_id: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub created: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub canceled: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub fragment: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub compacted: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    /// True if the client had asked to cancel the watch.
    #[serde(skip_serializing_if = "is_default")]
    pub requested: bool,
}

impl WatchMessage {
    pub fn is_progress(&self) -> bool {
        self.events.is_empty() && !self.created && !self.canceled
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Header {
    pub rev: i64,
    pub term: u64,
    pub member: Id,
    pub cluster: Id,
}

impl Header {
    /// Returns a header that has only a revision.
    pub fn at(rev: i64) -> Header {
        Header { rev, ..Header::default() }
    }
}

impl Serialize for Header {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match *self == Header::at(self.rev) {
            true => [self.rev].serialize(to),
            false => (self.rev, self.term, self.member, self.cluster).serialize(to),
        }
    }
}

/// Version of a key. That of a deletion has only `key` and `modified`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Item {
    pub key: String,
    pub value: String,
    pub modified: i64,
    pub created: i64,
    pub version: i64,
    pub lease: Id,
}

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Item { key, value, modified, created, version, lease } = self;
        (key, value, modified, created, version, lease).serialize(to)
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct WatchEvent {
    pub kind: EventKind,
    pub item: Item,
    pub previous: Option<Box<Item>>,
}

impl Serialize for WatchEvent {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (self.kind, &self.item, &self.previous).serialize(to)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    Put,
    Delete,
    /// The store sent a number that the API does not define.
    Invalid,
}
