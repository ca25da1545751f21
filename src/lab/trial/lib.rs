//! Trials: clients work on a real cluster while random faults occur, and record what they observe.
//!
//! # The problem
//!
//! The guarantees of a store can only be tested while something breaks, and only by its clients:
//! what counts is the responses that they receive. Many clients therefore work at once. Each
//! records its request *before* sending it, and the response *after* receiving it. A *nemesis*
//! (Jepsen's term) injects one fault after another. At the end, a [checker](kvraft_checker) that
//! knows nothing of the trial looks for a contradiction.
//!
//! # What can go wrong
//!
//! A trial that relies on guesses proves nothing, in either direction:
//!
//! - *A failed write may have happened.* The client assigns one of three outcomes to every
//!   operation: successful, certainly without effect, or unknown ([`client`], [`etcd`]).
//! - *Nothing may be recorded late.* If a request is recorded after it was sent, or a response
//!   before it arrived, the operation seems shorter than it was, which creates false
//!   contradictions. A single recorder stamps and writes all lines in one thread
//!   ([`history_writer`]).
//! - *An unknown write remains possible forever*, and each one doubles the number of cases for the
//!   checker. Keys are therefore used for a few hundred operations and then left alone
//!   ([`registers`]).
//! - *A clock that runs fast ends leases too early*, and no store can detect that. A lease that is
//!   alive during a clock fault therefore has no guaranteed lifetime ([`history_handle`]).
//! - *A watch that receives nothing is never wrong.* In the end, the watches on every node must
//!   therefore reach the last write ([`etcd_workloads`]).
//! - *Faults outlive the process that injected them*, if that process is killed. Each fault
//!   therefore carries its own end ([`step_runner`]).
//! - *A cluster that answers no request is never wrong.* After the last fault, it must therefore be
//!   ready in time, every key must be readable through every node, and the replicas must be equal
//!   ([`final_checks`]). It must serve every kind of request again ([`recorder`]). And each
//!   property counts its [`evidence`].
//! - *A fault that no request meets shows nothing.* Each node therefore keeps a reader, faults are
//!   aimed at the moments that matter, and the verdict counts what met them ([`exposure`]).
//! - *Users inject faults too.* A node that they silence is not broken ([`obstacles`]).
//!
//! # Structure
//!
//! Start with [`experiment`], the pipeline that every command uses. A [`HistoryHandle`] is the
//! clock and the recorder of a trial. A [`LoadGenerator`] runs a [`Workload`] and records it there,
//! and a [`LeaderMonitor`] records the leaders and the disruptions of the nodes. A [`Trial`]
//! combines these three. A [`StepRunner`] runs the steps of a scenario, a [`nemesis`] or a
//! [`drill`]. The result is a [`TrialRecording`], judged in a [`TrialResult`]. Clients with
//! changing rights can run beside a trial ([`users`]). An etcd that somebody else runs needs
//! special care ([`foreign_etcd`]), and any etcd has [`known_bugs`].
//!
//! Operations and faults are drawn from a seed, and the same seed gives the same ones. Their
//! effects depend on the cluster and differ from run to run.

mod calm_periods;
pub mod check;
pub mod client;
pub mod connector;
pub mod convictions;
pub mod credentials;
pub mod disruptions;
mod disturbances;
pub mod drill;
pub mod engine_fit;
pub mod etcd;
pub mod etcd_workloads;
pub mod evidence;
pub mod experiment;
pub mod exposure;
pub mod final_checks;
pub mod foreign_etcd;
mod healing;
pub mod history_handle;
pub mod history_writer;
mod injected_fault;
pub mod known_bugs;
pub mod leader_monitor;
pub mod load_generator;
pub mod maintenance;
pub mod memory_limit;
pub mod nemesis;
mod node_counters;
pub mod node_endpoints;
mod node_exits;
pub mod obstacles;
pub mod prefixes;
mod probes;
pub mod program_link;
pub mod properties;
pub mod quota;
pub mod rare_states;
mod reader;
pub mod recorder;
mod recovery;
pub mod registers;
pub mod replay_steps;
mod replicas;
pub mod report;
pub mod run;
pub mod scenario_faults;
mod scenario_observation;
mod scenario_summary;
pub mod search;
pub mod statistics;
pub mod step_runner;
pub mod suite;
pub mod summary;
pub mod users;
pub mod verdict;
pub mod watch_observations;
pub mod wording;
pub mod workload;

#[cfg(test)]
mod tests;

pub use check::TrialCheck;
pub use history_handle::HistoryHandle;
pub use injected_fault::InjectedFault;
pub use leader_monitor::{LeaderMonitor, Leadership};
pub use load_generator::LoadGenerator;
pub use node_endpoints::NodeEndpoints;
pub use node_exits::NO_CRASH;
pub use run::{Trial, TrialOptions};
pub use statistics::Statistics;
pub use step_runner::StepRunner;
pub use verdict::{TrialRecording, TrialResult, TrialVerdict};
pub use workload::{Workload, WorkloadKind, WorkloadReads};
