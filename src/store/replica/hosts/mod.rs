//! Decisions of a host without a supervisor, shared by standalone nodes and the simulator.
//!
//! # The problem
//!
//! Every host gets the same command, for ever, and systemd or Kubernetes restarts it. The node must
//! find out by itself whether to found a cluster, to join one, to resume or to stop. Three mistakes
//! would lose acknowledged writes:
//!
//! - A node loses data, starts again under its old id, and votes a second time in one term.
//! - Hosts that cannot see the existing cluster found a second one.
//! - Hosts that a recovery or a restore has replaced return, and continue the old history.
//!
//! # The rule
//!
//! - **An id belongs to a disk.** A node with a log resumes. A node without one never uses an
//!   earlier id: the leader replaces the member at its address by a new learner ([`admission`]).
//! - **Founding needs everyone.** Each empty disk draws a random number. The first host founds a
//!   cluster only if all hosts answer that they are empty, list the same hosts, and remember no
//!   cluster. It records their numbers, and a host becomes a founding member only if it finds its
//!   number in that record ([`enrolment`]). A disk that was emptied since has another number.
//! - **A host remembers its cluster outside the data volume.** If no volume is mounted after an
//!   outage, all hosts are empty, but none founds.
//! - **A recovery or a restore starts a new [`generation`]**, with a new cluster id. Nodes refuse
//!   messages with another id, so no generation can depose or overwrite another.
//! - **A new generation asks before it starts** ([`replacement`]), so that a mistaken command does
//!   not replace a cluster that serves.
//! - **Members keep asking the listed hosts** ([`review`]). A member gives up its log if it finds a
//!   later generation, or a leader to which it has acknowledged more than it has.
//!
//! # Caveats
//!
//! Generations that cannot reach each other both serve. An old copy of a disk goes unnoticed if the
//! leader has changed since the node last ran.

pub mod admission;
pub mod description;
pub mod enrolment;
pub mod generation;
mod node_state;
pub mod offline;
pub mod replacement;
pub mod review;
pub mod revision_jump;

pub use description::{Answer, Description, Founder, HostState, MemberState, join, silent};
pub use node_state::NodeState;
