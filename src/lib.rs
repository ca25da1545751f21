//! # kvraft
//!
//! A replicated key-value store on Raft. One command starts a cluster on one machine. You can then
//! inject faults, and verify that no acknowledged write was lost and no read was stale.
//!
//! | module | purpose | needs a tokio `LocalSet` |
//! |---|---|---|
//! | [`testing`] | a real cluster for your tests | no |
//! | [`client`] | the native API, with exactly-once writes | yes |
//! | [`etcd_client`] | etcd's API: watches, leases, locks and elections | yes |
//! | [`consensus`] | the Raft core (crate `kvraft-consensus`), written as a course | no |
//! | [`verify`] | the history checker (crate `kvraft-checker`) | no |
//!
//! The default features add `kvctl`, `kvnode` and `kvsupd`. The modules above do not need them:
//! with `default-features = false`, no terminal crates and no allocator are compiled.
//!
//! # Example
//! Both clients against a temporary cluster (`cargo build && cargo run --example clients`):
//!
//! ```no_run
#![doc = include_str!("testing/examples/clients.rs")]
//! ```
//!
//! # Glossary
//! `docs/glossary.md`, which `kvctl help docs glossary` prints, explains the words of Raft and of
//! kvraft. The code also uses these:
//!
//! - **Commit index**: the last entry known to be committed. Indexes count from 1.
//! - **Hard state**: term and vote. They must be on disk before a message that depends on them is
//!   sent.
//! - **Match index, next index**: the last entry that a follower is known to have, and the next one
//!   that the leader sends to it.
//! - **Compaction of the log**: removal of the entries that a snapshot covers.
//! - **Lease of a leader**: the time in which no other leader can be elected.
//! - **Session**: identity of a client for exactly-once writes.
//! - **Segment**: one file of the log. **Group commit**: many writes with one fdatasync.
//! - **Torn tail**: an incomplete write at the end of the log after a crash. It was never durable
//!   and never acknowledged. **Corruption**: damage to durable data.

pub mod testing;

#[doc(inline)]
pub use {
    kvraft_checker as verify, kvraft_client as client, kvraft_consensus as consensus,
    kvraft_etcd_client as etcd_client, kvraft_kv::protocol::KeyValueClient,
    kvraft_net::login::Login, kvraft_net::tls,
};
