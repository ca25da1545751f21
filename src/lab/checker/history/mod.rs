//! Format of a history: the requests and responses of a store's clients, as JSON Lines.
//!
//! # The format
//! ```json
//! {"process":3,"type":"invoke","f":"write","key":"k","value":"a","time":1200,"node":2}
//! {"process":3,"type":"ok","f":"write","key":"k","time":1900,"rev":17}
//! ```
//! A *process* performs one operation at a time. Each operation has an `invoke` line, followed by
//! an `ok` (it succeeded), a `fail` (it certainly had no effect) or an `info` (its outcome is
//! unknown, and it may still take effect). After an `info`, the process must not be used again: its
//! client continues as a new process. Operations in progress at the end of the file count as
//! `info`, too.
//!
//! | `f` | `value` |
//! |---|---|
//! | `read` | in the `ok`: the string that was read, `null` for an absent key |
//! | `write` | in the `invoke`: a string |
//! | `cas` | in the `invoke`: `[old, new]`, each a string, or `null` for absent |
//! | `append` | in the `invoke`: the string to append; an absent value counts as empty |
//! | `delete` | none |
//! | `txn` | a list of steps that take effect together: see below |
//! | `lease` | `["grant", milliseconds]`, `["keep-alive"]` or `["revoke"]`; the key is its name |
//! | `lock` | `["acquire", holder]` or `["release", holder]`; the key is the lock's name |
//! | `watch` | the requested range, and in the `ok` the received changes: see below |
//!
//! A `cas` that found another value is a `fail` with `"error":"mismatch"`. This response is
//! informative: at some moment between call and response, the value was *not* `old`.
//!
//! `time` (nanoseconds), `node` and `rev` (in an `ok`: the store's revision) are optional, and
//! unknown fields are ignored. The order of the *lines* is the order of the events. Times must not
//! decrease. They are for readers, except that the lifetime of leases is checked by `time`. Keys
//! and values are UTF-8.
//!
//! ## Transactions
//! Each of these objects is one line of the file:
//! ```json
//! {"process":1,"type":"invoke","f":"txn",
//!  "value":[["check","a","1"],["read","b"],["write","a","2"]]}
//! {"process":1,"type":"ok","f":"txn",
//!  "value":[["check","a","1"],["read","b",null],["write","a","2"]]}
//! ```
//! Steps are `["check",key,value]` (`null`: absent), `["read",key]` (in the `ok` with the value
//! that was read), `["write",key,string]`, `["append",key,string]` and `["delete",key]`. Checks
//! come first and see the state before the transaction. Each other step sees the effects of those
//! before it. If a check fails, the whole transaction is a `fail` with `"error":"mismatch"`. A
//! `txn` has no `key`.
//!
//! ## Leases
//! `"lease":NAME` in a `write`, a `cas`, an `append` or a `lock` attaches the key to a lease: the
//! key is deleted when the lease ends. Any other write of the key detaches it. A lease is granted
//! once, and another lease needs another name. Keeping alive or revoking a lease that has ended is
//! a `fail` with `"error":"mismatch"`. Attaching a key to such a lease is a plain `fail`. The `ok`
//! of a grant may contain another lifetime than the requested one.
//!
//! ## Locks
//! A lock is a key whose value is the holder's name. To acquire the lock is to write the name if
//! the key is absent. To release it is to delete the key if it holds the client's own name
//! (otherwise `mismatch`). Holders' names are unique. The `rev` of an acquired lock is its fencing
//! token.
//!
//! The lock of a service (etcd's `v3lockpb.Lock`) is recorded in the same way, under a name that no
//! `watch` covers, because the keys that the service creates for it are unknown. Acquiring it may
//! take as long as other clients hold it. A release is an `info` if its response does not show
//! whether the client held the lock until then.
//!
//! ## Watches
//! ```json
//! {"process":9,"type":"invoke","f":"watch","key":"a/","value":{"from":7,"prefix":true}}
//! {"process":9,"type":"ok","f":"watch","key":"a/",
//!  "value":{"events":[[8,"a/x","1"],[9,"a/x",null]],"upto":9}}
//! ```
//! The client requested the changes from the revision `from` on, of one key or of all keys with
//! this prefix. The `events` are *all* changes that it received from there up to the revision
//! `upto`, each with its revision, key and value (`null` if the key was deleted). A client that
//! watches for a long time records a `watch` now and then, and continues with another one from
//! `upto` + 1.
//!
//! ## Whole messages
//! `kvctl verify` also records whole requests and responses, in the terms of etcd's API, as lines
//! of the process `store`. Lines of the process `kubernetes` are read as such messages, too.
//!
//! ## Histories of other tools
//! Jepsen's histories can be read too, in EDN or JSON. Numbers are read as strings, operations
//! without a key concern a single register, `[key, value]` in place of a value names the key, and
//! lines whose process is not a number (`nemesis`) are skipped. Events may be in a list, span lines
//! or share one. An event that shares its line is reported with the next free line number.
//!
//! # Limits
//! An event has at most [`MAX_LINE`] bytes and a history at most [`MAX_OPERATIONS`] operations.

mod call;
#[doc(hidden)]
mod count;
mod edn;
#[doc(hidden)]
mod event;
mod jepsen;
mod kubernetes_lines;
pub(crate) mod log;
#[doc(hidden)]
pub mod message;
mod reader;
#[doc(hidden)]
mod steps;
#[doc(hidden)]
mod types;

pub use reader::BadLine;
#[doc(hidden)]
pub use {
    count::{CallSummary, Count, Ending},
    event::{Event, Type},
    reader::Reader,
    types::*,
};

/// Maximum length of an event in bytes.
pub const MAX_LINE: usize = 1 << 20;
/// Maximum number of operations in a history.
pub const MAX_OPERATIONS: usize = 10_000_000;
/// Names of all functions.
#[doc(hidden)]
pub const FUNCTIONS: [&str; 9] =
    ["read", "write", "cas", "append", "delete", "txn", "lease", "lock", "watch"];
