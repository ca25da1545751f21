//! The Simplex consensus algorithm, as a course in twelve chapters.
//!
//! Raft assumes that a node either follows the rules or stops. Simplex keeps a replicated log
//! correct even if fewer than a third of the nodes do anything at all: send different things to
//! different peers, forget their votes, or make things up. Such a node is called *Byzantine*; here
//! it is a *liar*. The algorithm is from "Simplex Consensus: A Simple and Fast Consensus Protocol"
//! by Chan and Pass (IACR ePrint 2023/463), cited as *the paper*.
//!
//! [`Simplex`] implements the same [`Consensus`](kvraft_core_api::Consensus) interface as Raft,
//! with a view in place of a term. Its driver has one more duty: it signs and verifies ([`keys`]).
//!
//! # One view
//!
//! ```text
//!   proposer ── Propose ──► all ── Notarize ──► all ── Finalize ──► all: the block is committed
//!                            │                   └─ a quorum opens the next view
//!                            └─ timeout ── Nullify ──► all: a quorum opens the next view
//! ```
//!
//! # Why it is safe
//! Any two quorums share an honest node. So:
//!
//! 1. At most one block of a view is notarized, because an honest node signs `Notarize` once.
//! 2. A finalized view is never nullified, because an honest node does not sign both.
//! 3. Every later block descends from a finalized block, because it can skip only nullified views.
//!
//! # Chapters
//! Read them in this order:
//!
//! 1. [`quorum`]: why a quorum is more than two thirds.
//! 2. [`vote`]: signed statements and certificates.
//! 3. [`block`]: blocks that prove their own place in the log.
//! 4. [`proposal`]: proposing a block.
//! 5. [`notarization`]: voting for it.
//! 6. [`nullification`] and [`slow_proposers`]: giving up on a view.
//! 7. [`finalization`]: committing a block.
//! 8. [`certificates`]: moving from view to view together.
//! 9. [`restart`] and [`lost_votes`]: persistent state and recovery.
//! 10. [`requests`] and [`reads`]: serving clients without a leader.
//! 11. [`catch_up`] and [`snapshot`]: learning from peers that may lie.
//! 12. [`evidence`]: proving who lied.
//!
//! [`keys`] has the signatures, [`liar`] makes a node lie on purpose, and [`safety`] checks the
//! votes of a simulated run.
//!
//! # Tests
//! The scripts in this crate's `tests/scripts` drive four nodes by hand, and show the result. A
//! script whose name begins with *museum* enables a
//! [known bug](kvraft_types::known_bugs::ByzantineBug). The same suite finds all thirteen bugs
//! in random runs with liars, and explores a small specification exhaustively.
//! `kvctl sim --consensus bft` runs the core with the real log and state machine.
//!
//! # Differences from the paper
//! - The paper's chain has a *dummy block* for each skipped view. Here a nullification in the next
//!   block's header takes its place.
//! - A proposal carries one block instead of the whole chain, and a certificate moves a node past
//!   a view even if it lacks the block. Missing blocks are fetched.
//! - The voters propose in turn, instead of being chosen by a hash.
//! - Nodes crash and restart, messages get lost, and Δ is not known. So votes are written to disk
//!   and repeated, and the timeout grows.
//! - An idle group stays in its view.

mod apply;
pub mod block;
pub mod catch_up;
pub mod certificates;
mod chain;
mod digest;
pub mod evidence;
pub mod finalization;
pub mod keys;
pub mod liar;
pub mod lost_votes;
mod message;
pub mod notarization;
pub mod nullification;
pub mod proposal;
pub mod quorum;
pub mod reads;
pub mod requests;
pub mod restart;
pub mod safety;
mod serve;
mod signer;
pub mod slow_proposers;
pub mod snapshot;
mod state;
mod tally;
mod text;
mod validation;
pub mod vote;

use kvraft_types::Term;

pub use block::Block;
pub use digest::Digest;
pub use evidence::Evidence;
pub use message::Message;
pub use quorum::Voters;
pub use restart::HardState;
pub use state::Simplex;
pub use vote::{Certificate, Kind, Signature, Statement, Vote};

/// Period with one proposer and at most one notarized block. The log stores it as the term.
pub type View = Term;

/// View of the founding entries. The first block has the next one.
pub const GENESIS: View = Term(1);
