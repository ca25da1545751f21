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
//! that of `kvctl`, and expectations in phrases. This module has no side effects: [`read`]
//! parses the file, the [`Interpreter`] determines which step is due and what it means, and
//! [`evaluate`](evaluate::evaluate) evaluates the expectations. A back end (the simulator or a live
//! cluster) reports its observations to the interpreter, and carries out its commands. The
//! interpreter records a [`Timeline`].
//!
//! ```text
//!   file ──► read ──► steps ──► Interpreter ◄── Observation ──┐
//!                       ▲          │  └───────► Command ───► back end
//!      seed, drill, search         └──► Timeline ──► evaluate ──► Finding
//! ```
//!
//! Reading order: [`model`] (data types), [`trigger`], [`action`], [`expectation`] (syntax),
//! [`lint`] (consistency checks), [`interpreter`], [`timeline`], [`evaluate`](mod@evaluate).
//!
//! # Caveats
//! A role (`leader`) is resolved when the step begins. If there is no leader then, the step waits
//! for one. A step that never began is reported as a failure.

pub mod action;
mod admin_action;
pub mod calls;
pub mod command_line;
pub mod evaluate;
pub mod expectation;
pub mod interpreter;
pub mod lint;
pub mod model;
mod parse;
pub mod program;
mod roles;
mod skip;
mod table_reader;
pub mod timeline;
pub mod trigger;
mod workload_kind;
pub mod write;

pub use admin_action::AdminAction;
pub use diagnostic::{Diagnostic, Source};
pub use evaluate::{ExpectationResult, Finding, evaluate};
pub use interpreter::{Command, Interpreter, Observation};
pub use kvraft_text::{diagnostic, spanned};
pub use model::{ExpectationScope, Scenario, Skipped, Step, Workload};
pub use parse::{MAX_DURATION, read};
pub use roles::Roles;
pub use timeline::{Answered, Timeline};
pub use workload_kind::{UnknownWorkload, WorkloadKind};
