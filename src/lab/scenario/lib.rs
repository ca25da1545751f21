//! Scenarios: actions on a cluster, step by step, with expectations about their effects.
//!
//! # The problem
//! A single fault teaches little, and faults that a person types are never the same twice. It is
//! the whole experiment that is worth keeping: the clients, a fault at a certain moment, and the
//! properties that must hold meanwhile. Once written down, it should run where that is cheap (in
//! the simulator, with a thousand seeds) and where it is real (with processes, sockets and disks).
//!
//! # The rule
//! A scenario is a file. It contains faults in the syntax of `kvctl chaos`, operators' requests in
//! that of `kvctl`, and expectations in phrases. This crate has no side effects: [`read`]
//! parses the file, the [`StepScheduler`] determines which step is due, and
//! [`evaluate`](evaluate::evaluate) evaluates the expectations. The runner (the simulator or `kvctl
//! chaos run`) reports its observations to the scheduler, performs the steps, and records a
//! [`Timeline`].
//!
//! ```text
//!   file ──► read ──► Scenario ──► scheduler ◄── observation
//!              │                      └────────► step that is due
//!          Diagnostic              Timeline ──► evaluate ──► Finding
//! ```
//!
//! Reading order: [`model`] (data types), [`trigger`], [`action`], [`expectation`] (syntax),
//! [`lint`] (consistency checks), [`scheduler`], [`timeline`], [`evaluate`](mod@evaluate).
//!
//! # Caveats
//! A role (`leader`) is resolved when the step begins. If there is no leader then, the step waits
//! for one. A step that never began is reported as a failure.

pub mod action;
pub mod command_line;
pub mod evaluate;
pub mod expectation;
mod follower;
pub mod lint;
pub mod model;
mod parse;
pub mod program;
pub mod scheduler;
mod table_reader;
pub mod timeline;
pub mod trigger;
mod workload_kind;
pub mod write;

pub use diagnostic::{Diagnostic, Source};
pub use evaluate::{ExpectationResult, Finding, evaluate};
pub use kvraft_text::{diagnostic, spanned};
pub use model::{ExpectationScope, Scenario, Step, Workload};
pub use parse::{MAX_DURATION, read};
pub use scheduler::{ClusterObservation, StepScheduler};
pub use timeline::{Answered, Timeline};
pub use workload_kind::{UnknownWorkload, WorkloadKind};
