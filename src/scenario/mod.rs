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
//! that of `kvctl`, and expectations in phrases. This module has no side effects: [`read()`] parses
//! the file, the [`Director`] determines which step is due, and [`judge`](judge::judge) evaluates
//! the expectations. The runner (the [simulator](crate::sim) or `kvctl chaos run`) reports its
//! observations to the scheduler, performs the steps, and records a [`Timeline`].
//!
//! ```text
//!   file ──► read ──► Scenario ──► scheduler ◄── observation
//!              │                      └────────► step that is due
//!          Diagnostic              Timeline ──► evaluate ──► Finding
//! ```
//!
//! Reading order: [`script`] (data types), [`moment`], [`deed`], [`expectation`] (syntax), [`lint`]
//! (consistency checks), [`director`], [`timeline`], [`judge`](mod@judge).
//!
//! # Caveats
//! A role (`leader`) is resolved when the step begins. If there is no leader then, the step waits
//! for one. A step that never began is reported as a failure.

mod ailment;
pub mod deed;
pub mod director;
pub mod expectation;
mod fields;
pub mod judge;
mod line;
pub mod lint;
pub mod mistake;
pub mod moment;
mod read;
pub mod script;
pub mod timeline;
mod words;

pub use director::{Director, Sight};
pub use judge::{Finding, Held, judge};
pub use mistake::{Mistake, Source};
pub use read::read;
pub use script::{Of, Scenario, Step, Workload};
pub use timeline::{Answered, Timeline};
