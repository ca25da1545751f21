//! The state machine's version: part of the state, raised by an entry of the log.
//!
//! # The problem
//!
//! Operators update a cluster one node at a time. For a while, old and new programs apply the same
//! log and must arrive at the same state. So new behaviour must not begin when a new program
//! *starts*, nor at a time of day. It must begin at the same log entry on every replica.
//!
//! # The rule
//!
//! The version is replicated state. [`Operation::RaiseVersion`](super::Operation::RaiseVersion)
//! raises it by exactly one, and all behaviour added later depends on it. Every replica refuses any
//! other raise (down, to the same version, or by more than one), so if two leaders propose the same
//! raise, it takes effect once. Nothing lowers the version.
//!
//! A leader proposes a raise only after every member has recently reported that its program
//! supports the next version. A member may still meet a raise that its program does not know, if an
//! older program replaced the newer one in the meantime. It cannot continue, because its state
//! would differ from the others'. [`StateMachine::outgrown`](super::StateMachine::outgrown) reports
//! this, and the node stops until it is started with a newer program.
//!
//! # The versions
//!
//! 1. Sessions are bounded in number and bytes; the least recently used ones go first.
//! 2. A session also expires when it was not used for
//!    [`idle_entries`](super::limits::SessionLimits::idle_entries) log entries. Otherwise the
//!    sessions of a burst of clients would stay until as many new ones came. The limit counts
//!    entries, not time, because replicas share a log but no clock.
//! 3. Keys have a history, as in etcd's data model: there are transactions, leases, reads at past
//!    revisions, a log of changes, and compaction. Below this version, replicas refuse such
//!    commands exactly as a program that does not know them would. Queries are not part of the log,
//!    so earlier versions answer them as far as possible: from current keys, with any filter, and
//!    without leases.
//! 4. There are alarms, which make all replicas refuse commands that need room. Members publish
//!    their names and client URLs ([`cluster_info`](super::cluster_info)). Compaction also drops
//!    the versions that were replaced at the compaction revision itself.
//! 5. One entry sweeps and visits only a bounded number of keys ([`limits`](super::limits)), so
//!    that none delays a replica's heartbeats. Members may have URLs that are not plain addresses.
//! 6. There are users and roles, and an entry may name its caller ([`auth`](super::auth)).
//! 7. A write sweeps only a few compacted changes for each of its puts, so that a compaction does
//!    not slow down clients. The leader proposes entries that sweep the rest.
//! 8. A command may be as large as any node's settings allow ([`limits`](super::limits)).

/// Version of a machine before the first entry of its log. A new log begins with the
/// [raises](super::founding_commands) to the newest one.
pub const FIRST_VERSION: u16 = 1;

/// Newest version that this program supports.
pub const LATEST_VERSION: u16 = 8;

/// First version in which unused sessions expire.
pub(super) const SESSION_EXPIRY_VERSION: u16 = 2;

/// First version with a history of keys, and with everything that builds on it.
pub const HISTORY_VERSION: u16 = 3;

/// First version with alarms and announcements.
pub const CLUSTER_INFO_VERSION: u16 = 4;

/// First version in which the log may hold members' URLs that are not plain addresses.
pub const MEMBER_URLS_VERSION: u16 = 5;

/// First version with users and roles.
pub const AUTH_VERSION: u16 = 6;

/// First version in which a write sweeps only in proportion to its own size.
pub const PACED_SWEEP_VERSION: u16 = 7;

/// First version in which the limits on a request are settings.
pub const LARGE_REQUESTS_VERSION: u16 = 8;
