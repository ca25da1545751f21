//! The facts about a fault that do not depend on its arguments.

use super::FaultKind;
use super::random::RandomFault;
use super::syntax::FaultCommand;

/// Description of a fault.
pub struct FaultDescription {
    /// Name and arguments, in `kvctl chaos` and in a scenario's step.
    pub command: FaultCommand,
    pub layer: Layer,
    /// The kinds that the fault can have, each with the engines that support it.
    pub kinds: &'static [(FaultKind, Engines)],
    pub clients_may_see: Symptom,
    /// The forms in which `kvctl verify` injects it.
    pub random: &'static [RandomFault],
}

/// Part of a cluster that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    Links,
    /// The console shows `label` on the affected nodes.
    Node {
        label: &'static str,
    },
}

/// Engines that support a kind of fault.
///
/// The links of a real etcd are TCP streams, which cannot lose, repeat or reorder bytes. Of its
/// disk, only the syncs can be intercepted without root, and its clock not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engines {
    All,
    OnlyKvraft,
}

/// The worst that a fault lets clients see in a store without bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Requests are slow, fail or have an unknown outcome.
    Outage,
    /// Leases may also end before their time.
    ShortLeases,
    /// Responses may also be wrong, unless the cluster tolerates the liars.
    WrongData,
}
