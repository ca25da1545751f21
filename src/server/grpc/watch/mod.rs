//! `etcdserverpb.Watch`: sends changes to clients as they happen.
//!
//! # The problem
//!
//! Ten thousand clients may watch, some a single key and others all keys. Each must receive every
//! change that it asked for, once and in order, whether it reads at once, an hour late or never. A
//! write must not wait for any client, and the memory that a client takes on the node must be
//! bounded.
//!
//! # The rule
//!
//! Events come from the history of the state machine
//! ([`StateMachine::changes`](kvraft_kv::StateMachine::changes)). Every node has this
//! history, so it serves watches from its own state machine, a follower a moment later than the
//! leader. One [`Hub`] per thread examines each change once, finds the watches that it concerns
//! (`index.rs`), and puts a handle to the change into the queues of their streams. It works in
//! small steps between the turns of the event loop.
//!
//! ```text
//!   event loop ──wake──► hub ──index──► queue of each feed ──► its stream ──► the client
//!                         │                    ▲ full: the watch falls behind
//!                      machine ──── history, in pieces, when the client has room
//! ```
//!
//! Every watch stores the position of its first unsent change. A *synced* watch gets new changes
//! from the hub. A watch that is *behind* reads the history: its stream does so when the client has
//! room, until the watch has caught up. This applies equally to a watch that begins in the past, a
//! client that did not read for an hour, and a hub that was too slow (`feed.rs`). Reading the
//! history is [paced](kvraft_net::pacer). If ten thousand watches catch up together, they take
//! longer, but do not block the node.
//!
//! If compaction overtakes a watch that is behind, the watch is canceled and its client informed. A
//! synced watch that is late by only a few thousand entries continues: compacted changes are
//! deleted gradually, and the hub delivers them as long as its next change exists.
//!
//! A stream checks its watches whenever users or roles have changed, before it creates its next
//! message. It cancels those whose keys its caller may no longer read.
//!
//! # Memory limits
//!
//! Watches and their events (`event.rs`) count against the node's
//! [budget](kvraft_net::memory_budget). If it has no room for a revision, the watches that it
//! concerns fall behind, and wait for room one by one.
//!
//! - The node's [limits](kvraft_types::limits::Limits) bound its watches, and the queue of each
//!   stream. A batch in that queue is a handle of some tens of bytes, for one watch and one
//!   revision.
//! - A watch beyond the limits ends its stream with UNAVAILABLE. It is refused for good only if
//!   that stream alone has all watches that the node allows.
//! - In addition, a stream holds three messages, 160 KiB of smaller ones, and the answers to 16
//!   requests. A message has half a mebibyte of keys and values, plus one revision, plus the
//!   replaced values if the client wants them.
//!
//! # Caveats
//!
//! If one of the client's watches begins at a future revision, a progress request gets no answer
//! before that revision. Later releases of etcd 3.5 do not answer at all.

mod event;
mod feed;
mod gathering;
pub(crate) mod hub;
mod index;
mod interval_tree;
mod message;
mod range;
mod service;
pub(crate) mod stream;
mod subscription;
#[cfg(test)]
mod tests;
mod totals;
mod watcher;

pub(crate) use event::EventList;
pub use hub::{Hub, HubOptions, Source, WatchRefusal, with_budget};
pub use range::KeyRange;
pub(crate) use service::WatchService;
pub use subscription::{Compacted, Subscription};
pub use totals::HubStats;
