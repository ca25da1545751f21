//! The search for faults that break a user's own program: `kvctl chaos test`.
//!
//! A [run](run()) starts the [`Application`] under a scenario, and collects a [`RunRecord`] of its
//! calls, its output and the store's changes. The [search](search()) makes many runs:
//!
//! 1. If the tests of a suite can run alone, each is a case of its own (`case.rs`).
//! 2. The first run of a case has no faults, and shows the phases of each client (`phases.rs`).
//! 3. The catalogue has a plan for each fault that can meet a phase (`catalogue/`). Those that
//!    have found bugs make up the first round (`order.rs`).
//! 4. Three questions decide whether a failure is a bug (`questions.rs`).
//! 5. After a failure, further runs show that a fault is to blame (`search/examination.rs`).
//! 6. The reduction removes the steps that the failure does not need (`reduction.rs`).
//!
//! The program's own result is the verdict, because only the program knows what it must guarantee.
//! The [`FailureKind`], each [`Finding`] and the [`Report`] help to explain it.
//!
//! A controller of Kubernetes reaches the store through an API server, and the relay sits
//! between those two. Its plans and findings refer to resources and requests
//! (`kubernetes/`).
//!
//! The caller provides a new cluster for each run, as a [`Runner`]. It learns of the [`Progress`],
//! and words the [`Results`].

mod accepted;
mod assessment;
mod assumptions;
mod case;
mod catalogue;
mod causes;
mod client_processes;
mod complaint;
mod endpoint_variable;
mod failed_calls;
mod findings;
mod giving_up;
mod hold;
mod kubernetes;
mod operator;
mod options;
mod order;
mod phases;
mod plan;
mod planner;
mod preparation;
mod program;
mod questions;
mod record;
mod recovery;
mod reduction;
mod report;
mod results;
mod rounds;
mod run;
mod runner;
mod scenarios;
mod services;
mod shown_run;
mod store_changes;
mod timeline;

pub use accepted::{AcceptedError, AcceptedFailures};
pub use assessment::{Assessment, Skip};
pub use case::Given;
pub use causes::{Cause, Group, Groups};
pub use endpoint_variable::EndpointVariable;
pub use findings::{Finding, FindingKind};
pub use operator::add as add_operator;
pub use options::SearchOptions;
pub use plan::PlannedKind;
pub use planner::Coverage;
pub use preparation::{TestProgram, Variables};
pub use questions::{Advice, FailureKind};
pub use record::{Ending, Outcome, RunRecord};
pub use report::Report;
pub use results::{CaseResult, Conclusion, Counts, Results, UnfinishedRound, Verdict};
pub use rounds::search;
pub use run::{Application, run};
pub use runner::{MAX_WAITING, Progress, RunName, RunRequest, Runner};
pub use scenarios::{InvalidScenario, check_services, describe, empty_scenario, fault_kinds};
pub use shown_run::{Reproduced, SHOWN_LINES, ShownRun};
