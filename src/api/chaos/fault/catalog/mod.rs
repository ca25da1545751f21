//! The catalog of faults.
//!
//! # The problem
//!
//! Commands, scenarios, `verify`, metrics, the console, the supervisor and the simulator must all
//! know every fault. With a list in each of them, a new fault would be missing from some.
//!
//! # The rule
//!
//! Each fault has one [`FaultDescription`], and all of them read it. A fault of a node also
//! translates its arguments into [`Effects`]. The supervisor and the simulator carry out effects,
//! and never ask which fault they belong to. So such a fault consists of one file, and of its
//! entries in this one. CONTRIBUTING.md lists the steps.

mod clients;
mod clock;
mod corrupt;
mod crash_loop;
mod description;
mod disk;
mod kill;
mod lasting;
mod liar;
mod links;
mod memory;
mod pause;
mod random;
mod slow_cpu;
mod syntax;
mod terminate;

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::{ClockFault, FaultSpec, InvalidFault};
use kvraft_config::DiskFaultPolicy;
use kvraft_core_api::Lie;

pub use corrupt::{Corruption, Damage, LogFile};
pub use crash_loop::CrashLoop;
pub use description::{Engines, FaultDescription, Layer, Symptom};
pub use lasting::LastingChange;
pub use liar::{Liar, random_liar};
pub use memory::Memory;
pub use random::RandomFault;
pub use slow_cpu::SlowCpu;
pub use syntax::{Argument, Body, Build, FaultCommand, ParsedFault, Values};

/// All faults of links and nodes. A change of their order changes the faults of `verify`'s seeds.
pub static FAULTS: &[&FaultDescription] = &[
    &links::PARTITION,
    &links::ISOLATE,
    &links::ONE_WAY,
    &links::RINGS,
    &links::BRIDGE,
    &links::CUT,
    &links::STALL,
    &links::DELAY,
    &links::LOSS,
    &links::DUP,
    &links::REORDER,
    &links::RATE,
    &pause::DESCRIPTION,
    &kill::DESCRIPTION,
    &terminate::DESCRIPTION,
    &crash_loop::DESCRIPTION,
    &slow_cpu::DESCRIPTION,
    &memory::DESCRIPTION,
    &clock::DESCRIPTION,
    &disk::DESCRIPTION,
    &corrupt::DESCRIPTION,
    &liar::DESCRIPTION,
];

/// Kind of fault. Its name consists of the words of its command: `disk full` is `disk-full`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum FaultKind {
    Partition,
    Isolate,
    OneWay,
    Rings,
    Bridge,
    Cut,
    Stall,
    Loss,
    Dup,
    Rate,
    Delay,
    Reorder,
    Pause,
    Kill,
    Terminate,
    CrashLoop,
    SlowCpu,
    Memory,
    Clock,
    DiskSlow,
    DiskFull,
    DiskReadErrors,
    DiskWriteErrors,
    DiskSyncError,
    DiskForget,
    DiskTear,
    Corrupt,
    Liar,
    /// Hidden fault of a drill. It has no description, because it cannot be requested.
    Hidden,
}

/// Fault of a node itself, not of its links.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum NodeFault {
    /// Suspends the process (SIGSTOP). Its sockets stay open.
    Pause,
    /// Kills the process (SIGKILL), which stays down.
    Kill,
    /// Terminates the process (SIGTERM), which stays down.
    Terminate,
    CrashLoop(CrashLoop),
    SlowCpu(SlowCpu),
    Memory(Memory),
    Clock(ClockFault),
    Disk(DiskFaultPolicy),
    Corrupt(Corruption),
    Liar(Liar),
}

impl NodeFault {
    fn behaviour(&self) -> &dyn NodeBehaviour {
        match self {
            NodeFault::Pause => &pause::Pause,
            NodeFault::Kill => &kill::Kill,
            NodeFault::Terminate => &terminate::Terminate,
            NodeFault::CrashLoop(fault) => fault,
            NodeFault::SlowCpu(fault) => fault,
            NodeFault::Memory(fault) => fault,
            NodeFault::Clock(fault) => fault,
            NodeFault::Disk(fault) => fault,
            NodeFault::Corrupt(fault) => fault,
            NodeFault::Liar(fault) => fault,
        }
    }

    pub fn description(&self) -> &'static FaultDescription {
        self.behaviour().description()
    }

    pub fn effects(&self) -> Effects {
        self.behaviour().effects()
    }

    /// Describes the arguments.
    pub fn details(&self) -> String {
        self.behaviour().details()
    }

    /// Returns the commands that inject it together into a list of `nodes`.
    pub fn commands(&self, nodes: &str) -> Vec<String> {
        self.behaviour().commands(nodes)
    }

    /// Checks the arguments.
    pub fn validate(&self) -> Result<(), InvalidFault> {
        self.behaviour().validate()
    }
}

/// Formats the name of the fault. The nodes and [`NodeFault::details`] follow it.
impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.description().command.name)
    }
}

/// The part of a node's fault that depends on its arguments.
trait NodeBehaviour {
    fn description(&self) -> &'static FaultDescription;

    fn effects(&self) -> Effects;

    /// Returns those kinds of the description that the arguments select.
    fn kinds(&self) -> Vec<FaultKind> {
        self.description().kinds.iter().map(|(kind, _)| *kind).collect()
    }

    fn commands(&self, nodes: &str) -> Vec<String> {
        vec![format!("{} {nodes}", self.description().command.name)]
    }

    fn details(&self) -> String {
        String::new()
    }

    fn validate(&self) -> Result<(), InvalidFault> {
        Ok(())
    }
}

/// Effects of a fault on a node, for as long as it is active. The default has none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    // The supervisor applies these to the process.
    /// The way in which the process ends. It stays down.
    pub stop: Option<Stop>,
    /// Damage to the log of the stopped node.
    pub corruption: Option<Corruption>,
    /// True if the process is suspended.
    pub pauses: bool,
    /// Interval at which the process is killed. It starts again each time.
    pub kill_interval_millis: Option<u64>,
    /// Share of a CPU's time in which the process runs.
    pub cpu_share: Option<f64>,
    /// Limit of the memory for its data.
    pub memory_bytes: Option<u64>,

    // The node gets these in its `FaultTable`, and enforces them itself.
    pub clock: Option<ClockFault>,
    pub disk: Option<DiskFaultPolicy>,
    pub lies: BTreeSet<Lie>,
}

/// Signal that ends a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Kill,
    Terminate,
}

impl Effects {
    /// True if the node has no process.
    pub fn keeps_down(&self) -> bool {
        self.stop.is_some()
    }

    /// True if the node cannot take part in the cluster.
    pub fn takes_away(&self) -> bool {
        self.pauses || self.keeps_down()
    }

    /// True if the node enforces all effects itself, and ends them when their time is over.
    pub fn is_enforced_by_node(&self) -> bool {
        let of_process = Effects { clock: None, disk: None, lies: BTreeSet::new(), ..self.clone() };
        of_process == Effects::default()
    }
}

impl FaultKind {
    pub const ALL: &[FaultKind] = FaultKind::VARIANTS;

    /// Returns the label in metrics and messages.
    pub fn name(self) -> &'static str {
        self.into()
    }

    pub fn description(self) -> Option<&'static FaultDescription> {
        FAULTS.iter().copied().find(|fault| fault.kinds.iter().any(|(kind, _)| *kind == self))
    }

    /// Returns the engines that support it.
    pub fn engines(self) -> Option<Engines> {
        let mut kinds = FAULTS.iter().flat_map(|fault| fault.kinds);
        kinds.find(|(kind, _)| *kind == self).map(|(_, engines)| *engines)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FaultSpec {
    /// Returns the kinds of the fault. A policy of a link or a disk may have several.
    pub fn kinds(&self) -> Vec<FaultKind> {
        match self {
            FaultSpec::Partition { .. } => vec![FaultKind::Partition],
            FaultSpec::Isolate { .. } => vec![FaultKind::Isolate],
            FaultSpec::OneWay { .. } => vec![FaultKind::OneWay],
            FaultSpec::Rings => vec![FaultKind::Rings],
            FaultSpec::Bridge { .. } => vec![FaultKind::Bridge],
            FaultSpec::Link { policy, .. } => links::kinds(policy),
            FaultSpec::Node { fault, .. } => fault.behaviour().kinds(),
            FaultSpec::Hidden => vec![FaultKind::Hidden],
        }
    }

    pub fn lets_clients_see(&self, symptom: Symptom) -> bool {
        let mut descriptions = self.kinds().into_iter().filter_map(FaultKind::description);
        descriptions.any(|fault| fault.clients_may_see == symptom)
    }
}

/// Returns the commands that inject faults, for both `kvctl chaos` and the steps of scenarios.
pub fn commands() -> impl Iterator<Item = &'static FaultCommand> + Clone {
    FAULTS.iter().map(|fault| &fault.command).chain([&*clients::COMMAND])
}

/// Returns the faults that `kvctl verify` injects by default.
pub fn random_faults() -> impl Iterator<Item = &'static RandomFault> {
    FAULTS.iter().flat_map(|fault| fault.random)
}

fn enabled(kinds: &[(FaultKind, bool)]) -> Vec<FaultKind> {
    kinds.iter().filter(|(_, is_enabled)| *is_enabled).map(|(kind, _)| *kind).collect()
}

#[cfg(test)]
mod tests;
