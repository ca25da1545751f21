//! The state machine: turns the replicated log into the key-value store.
//!
//! Consensus gives every replica the same commands in the same order. From them, this module builds
//! the same state everywhere: etcd's ordered map of keys with a global revision, its history and
//! its leases, and a table of client sessions, which applies a retried write only once.
//!
//! ```text
//!   log entries ──► codec ──► StateMachine ──┬──► Sessions:    saved answers for retried writes
//!                                            ├──► Store:       keys, their history, leases
//!                                            ├──► AuthStore:   users, roles, tokens
//!                                            └──► ClusterInfo: alarms, member attributes
//!                                   │ hash: one sum over all, kept up to date
//!   Query ────────► codec ──► StateMachine::query ──► Answer
//! ```
//!
//! A replica uses all this through [`AppliedState`].
//!
//! # Hazards and rules
//!
//! - *Replicas diverge.* Applying an entry depends only on the state and the entry, never on a
//!   clock, random numbers, the iteration order of a hash table or this machine's memory limits.
//!   All replicas refuse a command that they cannot decode ([`OperationResult::Refused`]); none
//!   panics. [`StateMachine::state_hash`] reveals any remaining divergence ([`hash`]).
//! - *A write takes effect twice.* A client that gets no response must retry, and then the log
//!   holds its command twice. [`session`] recognises the copies.
//! - *A snapshot blocks writes.* Store and sessions are persistent maps: cloning the machine only
//!   counts a few references, and later writes copy only the path that they touch.
//! - *Programs of two versions apply one log.* A change of behaviour takes effect at an entry of
//!   the log, the same one on all replicas ([`version`]).
//! - *A snapshot is damaged, or does not hold the state that it claims.* Each part has a checksum,
//!   and the restored state must have the hash that the snapshot names ([`snapshot`]).
//! - *One request deletes millions of keys.* They disappear at once, and their bookkeeping follows
//!   in small steps ([`StateMachine::finish_deletions`]).
//! - *Memory grows.* Requests, answers, sessions and their results are bounded ([`limits`]).
//!   Compaction drops history ([`Operation::Compact`]). A client requests it, or the leader does
//!   when there is more history than it should keep
//!   (`replica::auto_compaction`). If the store still exceeds
//!   its quota, an alarm stops writes (`replica::quota`).
//! - *Clocks differ.* A lease ends by a log entry, so that no replica depends on its own clock. The
//!   leader counts the time and proposes that entry (`replica::lessor`).

mod applied;
mod apply;
pub mod auth;
pub mod cluster_info;
mod codec;
mod command;
mod duplicates;
mod encoding;
mod founding;
pub mod hash;
pub mod import;
mod key_value_ref;
pub mod limits;
mod pending_deletions;
mod prefix;
pub mod protocol;
mod query;
mod restore;
mod result_size;
pub mod revision_bump;
pub mod session;
pub mod snapshot;
mod state_machine;
pub mod store;
mod sweep_pace;
mod transaction;
mod validation;
pub mod version;

#[cfg(test)]
mod tests;

pub use applied::{AppliedState, Usage};
pub use codec::{COMMAND_VERSION, DecodeError};
pub use command::*;
pub use founding::founding_commands;
pub use limits::ValidationError;
pub use prefix::prefix_end;
pub use query::*;
pub use restore::Restore;
pub use snapshot::{MachineSnapshot, SnapshotError};
pub use state_machine::{StateMachine, StateMachineOptions, enabled_bug};
pub use transaction::*;
