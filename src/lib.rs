//! # kvraft
//!
//! A replicated key-value store on Raft. One command starts a cluster on one machine. You can then
//! inject faults, and verify that no acknowledged write was lost and no read was stale.
//!
//! # Reading order
//! An afternoon, from the outside in:
//!
//! 1. `bin/`: the three programs: `kvctl` (the command line), `kvsupd` (starts and watches the
//!    nodes of a cluster), `kvnode` (one node).
//! 2. [`node`]: the sockets, clock and disk thread around a replica. It makes no decisions.
//! 3. [`replica`]: consensus, log and state machine, combined into one deterministic value.
//! 4. [`consensus`]: the interface of a consensus algorithm: its events and effects.
//! 5. [`consensus::raft`]: Raft, as a course in ten chapters.
//! 6. [`storage`]: the log on disk, and its recovery after a crash.
//! 7. [`kv`]: the state machine, which applies a retried write only once.
//! 8. [`link`]: the faults of a network link. [`chaos`]: the faults that operators inject, and
//!    their duration.
//! 9. [`state`]: recording and replay of a node's run.
//!
//! The other modules are the tools for operators ([`supervisor`], [`control`], [`observe`],
//! [`cli`]), the protocols and their clients ([`rpc`], [`client`], [`grpc`], [`etcd_client`]), and
//! [`testing`], a real cluster for the tests of this and other projects.
//!
//! # Layers
//! A module uses only modules of lower layers. [`replica`] and all layers below it use no clock,
//! threads, sockets or global randomness, except for the real disk. A test checks both rules in the
//! source.
//!
//! ```text
//!   bin/
//!   cli
//!   testing   trial
//!   supervisor
//!   node
//!   client   etcd_client
//!   control
//!   rpc   grpc
//!   observe   connections
//!   sim
//!   replica
//!   scenario   verify   chaos
//!   record
//!   kv   storage   link
//!   codec
//!   config
//!   consensus
//!   schema   types   units   text   quota   retention   museum
//! ```
//!
//! # Glossary
//! Terms have the same meaning as in the Raft paper and in etcd.
//!
//! - **Term**: Raft's logical clock: a number with at most one leader ([`types::Term`]).
//! - **Index**: position of an entry in the log, counted from 1 ([`types::LogIndex`]).
//! - **Entry**: a command, a configuration or a *no-op*, with its term and index.
//! - **Committed**: stored on a majority of disks in such a way that every later leader has the
//!   entry. *Commit index*: the last entry known to be committed.
//! - **Applied**: executed by the state machine. Only committed entries are applied.
//! - **Hard state**: term and vote. They must be on disk before a message that depends on them is
//!   sent.
//! - **Match index, next index**: the last entry that a follower is known to have, and the next one
//!   that the leader sends to it.
//! - **Quorum**: a majority of the voters. Any two quorums share a member.
//! - **Voter**: a member that counts towards quorums. **Learner**: a member that only receives the
//!   log.
//! - **Linearizable**: as if there were only one copy. A read sees every write that was
//!   acknowledged before the read began. **Stale**: read from one replica, and possibly old.
//! - **Revision**: version of the whole key space. Each change of a key increases it by one; all
//!   changes of a transaction share one revision.
//! - **Compaction** of keys: removal of the history before a revision, which can then be neither
//!   read nor watched. Compaction of the log: removal of entries that a snapshot covers.
//! - **Lease** on keys: the keys are deleted when it ends. Lease of a leader: the time in which no
//!   other leader can be elected.
//! - **Session**: identity of a client for exactly-once writes.
//! - **Segment**: one file of the log. **Group commit**: many writes with one fdatasync.
//! - **Tear**: an incomplete write at the end of the log after a crash. It was never durable and
//!   never acknowledged. **Corruption**: damage to durable data.

#[cfg(not(doc))]
mod compat;
pub mod testing;

#[cfg(not(doc))]
pub use compat::*;
// The documentation shows these modules without their former names, and omits the others.
#[cfg(doc)]
#[doc(inline)]
pub use {
    kvraft_api::{client, etcd_client},
    kvraft_checker as verify, kvraft_consensus as consensus,
};
