//! Health of a cluster: can a client write and read, and if not, why?
//!
//! # The problem
//! A leader with a quorum does not make a cluster usable. An alarm or a full disk makes it refuse
//! writes. Heartbeats need no disk, so a node whose disk hangs still follows its leader. They also
//! pass a congested link, although too late for any request. And members that have applied the same
//! log may hold different data.
//!
//! # The rule
//! Each member measures whether its clients can read and write, and reports a [`Failure`] in the
//! [`Condition`] beside its status. [`judge`] turns these observations into one [`HealthReport`],
//! whichever engine the members run and however they were reached. Every command, page, event and
//! metric shows that report. The report also describes each [member](kvraft_core_api::roster), so
//! that guards and clients need no opinion of their own on who counts.
//!
//! Known causes explain a failure. They also stand in for a result that does not exist, because an
//! idle cluster writes nothing. A write that has just succeeded overrules such a prediction.
//!
//! An observer on another machine may reach only some members, as through a tunnel. It reports the
//! others as down only if their peers confirm that [`Silence`], and accepts a linearizable read as
//! proof of a quorum.
//!
//! # Caveats
//! A disk that fails or hangs in an idle cluster shows with the next write, unless an injected
//! delay is the cause.
//!
//! A member's own readiness, which routes traffic to it, is not this judgement. It ignores that a
//! whole cluster is full or overloaded, because an operator must reach it for the repair.

mod absence;
mod condition;
mod judgement;
mod lag;
mod latency;
mod observation;
mod rare_paths;
mod report;
mod speed;
mod stalls;
pub mod timeouts;
mod trouble;

pub use condition::{Access, Alarm, Condition, DatabaseSize, Failure, Stall, StateSummary};
pub use judgement::judge;
pub use lag::assumed_match;
pub use observation::{ClusterObservation, MemberObservation, Outage, Silence};
pub use rare_paths::RarePaths;
pub use report::{Health, HealthReport, LongestLog, Problem, ProblemKind};
pub use speed::describe_handover;
pub use stalls::{LogProgress, PeerProgress, StallDetector};
pub use timeouts::ElectionTimeout;
pub use trouble::Trouble;

#[cfg(test)]
mod tests;
