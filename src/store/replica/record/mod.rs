//! Recording of a node's core: all its inputs, step by step, so that its run can be replayed.
//!
//! # The problem
//! After an incident, the log messages of the nodes show what each node reported, but not what its
//! core *received* and *did*. However, a core is a value ([`Consensus`]): the same state and the
//! same inputs always give the same effects. So it is enough to record its state once, and every
//! input after that. [`replay()`] does the rest, with the same code that runs in a node, in the
//! simulator and in tests.
//!
//! # What can go wrong
//! - *The core is not as deterministic as it claims*, or the recording is from another build's
//!   core. The replay would then show a run that never happened. So the recording also contains a
//!   [`digest`] of each step's effects and, from time to time, of the whole state. The replay
//!   compares all of them, and names the first step that differs. A file also names the exact
//!   source of its core, and a file of another core is refused.
//! - *A recording grows without limit.* So it is a ring of files, and the oldest ones are deleted.
//!   Each file begins with a checkpoint, which is the whole core, and can be replayed without the
//!   others.
//! - *The node is killed.* The last steps may be missing, and the last block may be incomplete. The
//!   replay reports that, and goes as far as possible.
//! - *The core itself stops the node*, because of a broken invariant: the most interesting step of
//!   all. Its input is recorded although no effects follow, and the replay stops in the same way.
//! - *Steps are lost*, because a disk is full or slow and a recording must never delay consensus.
//!   The next file begins with a checkpoint and states how many steps came before it, so it is
//!   known exactly what is missing.
//!
//! # The format
//!
//! ```text
//! <sequence, 20 digits>.rec:
//!   "kvrafrec" · format version (u32) · block: Header · block: records… · block: records… · …
//!
//! block:    length (u32) · CRC-32C of the bytes (u32) · bytes        little-endian throughout
//! records:  Checkpoint, then for each step: Step · Effects; now and then: State; at the end: End
//! ```
//!
//! [`Header`] and [`Record`] are encoded with `postcard`, whose format is specified and stable. It
//! encodes the serde data model, with numbers as varints and an enum's variants by position. A
//! change to the contents of a core's types changes the core's source, and with it its digest. Any
//! other change of the format must change [`FORMAT`].
//!
//! # The caveats
//! A recording contains client data, as the log does. Its times are those of the node's own clock.
//! They are converted to times of day with the last recorded state. So if clock errors are
//! injected, the times of day are wrong by the error since that state.
//!
//! [`Consensus`]: kvraft_core_api::Consensus

pub mod digest;
mod format;
mod reader;
mod replay;
#[cfg(test)]
mod tests;

pub use format::{FORMAT, Header, MAX_FILE, Record, State, begin_file, block, write_record};
pub use reader::{Damage, Reader, Unreadable};
pub use replay::{Divergence, Ending, Replayed, ReplayedStep, panic_message, replay};
