//! The Raft consensus algorithm, as a course in ten chapters.
//!
//! Raft manages a replicated log on a group of servers. The servers first elect a leader, which
//! then has complete responsibility for the log. The leader accepts log entries from clients,
//! replicates them on the other servers, and tells the servers when it is safe to apply them to
//! their state machines. The group works as long as a majority of its servers can communicate. A
//! committed entry is never lost or changed, whatever crashes, delays and restarts happen.
//!
//! The chapters follow "In Search of an Understandable Consensus Algorithm" by Ongaro and
//! Ousterhout (extended version), cited as *paper* or by section alone (§5.2), and Ongaro's thesis,
//! cited as *dissertation*.
//!
//! # Guarantees
//! Raft guarantees that each of these properties is true at all times (figure 3):
//!
//! | property | guarantee | chapter |
//! |---|---|---|
//! | Election Safety | at most one leader can be elected in a given term | [`election`] |
//! | Leader Append-Only | a leader never removes or changes entries in its log | [`replication`] |
//! | Log Matching | logs that share an entry are identical up to that entry | [`replication`] |
//! | Leader Completeness | a committed entry is in the logs of all later leaders | [`safety`] |
//! | State Machine Safety | no two servers apply different entries at one index | [`safety`] |
//!
//! # Chapters
//! Read them in this order:
//!
//! 1. [`state`]: Raft basics: server states, terms, and the state that survives a crash (§5.1).
//! 2. [`election`]: leader election (§5.2), and the restriction on candidates (§5.4.1).
//! 3. [`replication`]: log replication (§5.3).
//! 4. [`progress`]: the leader's view of each follower (`nextIndex` and `matchIndex`).
//! 5. [`safety`]: the rule for committing entries (§5.4).
//! 6. [`commit_index`]: how followers learn which entries are committed (§5.3).
//! 7. [`membership`]: cluster membership changes (§6).
//! 8. [`snapshot`]: log compaction (§7).
//! 9. [`read_index`]: linearizable reads that do not write to the log (§8).
//! 10. [`transfer`]: leadership transfer (dissertation §3.10).
//!
//! Each chapter states the problem and the rule. It then shows what can go wrong without the rule,
//! and names the scripts that demonstrate it. The code quotes each rule of figure 2 where it obeys
//! that rule, so a search for the paper's words finds it. A reader can ignore every `has_bug`: only
//! the simulator and the lessons enable a bug.
//!
//! A chapter's code begins with the paper's handlers, and the corners follow.
//!
//! The other modules support the chapters: [`message`] (the messages between servers),
//! [`validation`] (validation of incoming messages), [`log`] (the log in memory), [`durability`]
//! (pending disk writes), [`apply`] (delivery of committed entries to the state machine),
//! [`quorum`] (majorities) and [`canonical`] (state reduction for the model checker). `step.rs`
//! passes each event to its chapter, and `parts` has the types of which the state consists.
//!
//! The directory `adaptive` goes beyond the paper, and a first reading can skip it. It measures
//! the network and the disks with [pings](ping), for two further chapters: [`timeouts`] that
//! follow these measurements, and the [`handover`] from a slow leader to a faster server.
//!
//! # Scripts
//! The scripts in `tests/consensus/raft/scripts` drive a few servers by hand, one message and
//! one disk write at a time, and show the result. Begin with normal operation:
//! `a_leader_is_elected`, `a_split_vote_is_settled_by_time`,
//! `entries_are_replicated_and_committed`, `a_minority_commits_nothing`,
//! `all_restart_and_nothing_is_lost`. `kvctl learn NAME` steps through a script in the browser.
//!
//! Their output uses this notation:
//!
//! - `3/2 x=1`: the command `x=1` at index 3, with term 2.
//! - `disk [1 2 2]`: the terms of the entries in a server's log.
//! - `last 3`, `commit 2`: the indexes of the last and of the last committed entry.
//!
//! A new cluster's log has one entry, `1/1`, which lists the members. So the first elected leader
//! has term 2.
//!
//! A script whose name begins with *museum* enables a known bug (see
//! [`known_bugs`](crate::known_bugs)). It ends with `BROKEN:` and the violated property, or with a
//! group that makes no progress. The simulator finds the same bugs in whole clusters by random
//! search, and explains what happened: `kvctl sim --bug figure-8`.
//!
//! `tests/consensus/paper` tests the claims of the paper one by one, each on a single server.
//!
//! # Differences from the paper
//! - Requests and responses are separate messages, because either can be lost.
//! - Disk writes are asynchronous. A message that depends on a write waits until the write is
//!   durable; all other messages are sent immediately (dissertation §10.2.1).
//! - Three options of the dissertation are always on, because each alone has gaps that the others
//!   close: a server asks for pre-votes before it increments its term, a server that hears a leader
//!   ignores candidates, and a leader that hears no quorum steps down ([`election`]).
//! - Membership changes use joint consensus, as in the paper, and not the dissertation's changes of
//!   one server at a time. As in the dissertation, a change must wait until the leader has
//!   committed an entry of its own term ([`membership`]).
//! - Snapshots are sent in acknowledged chunks, and an interrupted transfer resumes. The
//!   configuration is part of the snapshot, and not of each message ([`snapshot`]).
//! - A node's timeouts grow while its links or disks are slow ([`timeouts`]), and a slow leader
//!   gives up its role ([`handover`]). The scripts and the lessons do neither.
//! - A server whose disk has lost the end of its log does not vote until its [`recovery`] is over.
//! - There is no periodic tick: the core reports its next deadline.

mod adaptive;
pub mod apply;
pub mod canonical;
pub mod commit_index;
pub mod durability;
pub mod election;
pub mod log;
mod loss;
mod measuring;
pub mod membership;
pub mod message;
mod parts;
pub mod ping;
pub mod progress;
pub mod quorum;
pub mod read_index;
mod receive;
pub mod recovery;
pub mod replication;
pub mod safety;
pub mod snapshot;
pub mod state;
mod status;
mod step;
mod text;
pub mod transfer;
pub mod validation;

pub use adaptive::report::{Baseline, Report};
pub use adaptive::{handover, timeouts};
pub use message::{AppendResult, Message, ReadContext, RecoveryAnswer, SnapshotResult};
pub use ping::Ping;
pub use state::{HardState, Raft};
