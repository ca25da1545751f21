//! Tiers of the faults that last for some time, by the phase in which they meet a client.

use crate::phases::Phase::{self, Holding, Watching, Writing};
use crate::plan::{Fault, StoreFault};
use crate::rank::Tier;
use kvraft_chaos::NodeSelector::{Leader, Majority};
use kvraft_chaos::client::{ClientFaultKind as Kind, ClientFaultSpec, Direction};

#[derive(Clone, Copy)]
pub enum Length {
    /// The fault ends before usual timeouts do.
    Brief,
    /// It outlasts them, and the client's leases.
    Long,
}

pub fn tier(phase: Phase, fault: &Fault, length: Length) -> Tier {
    use Fault::{Client, Service, Store};
    use Length::{Brief, Long};
    match (phase, fault, length) {
        (Holding, Client(spec), Long) if is_full_cut(spec) => Tier::ChangesBelief,
        (Watching, Client(spec), Brief) if spec.kind == Kind::Reset => Tier::ChangesBelief,

        (Holding | Watching, Client(spec), Long) if spec.kind == Kind::Refuse => {
            Tier::MayChangeBelief
        }
        (Holding | Watching, Store(StoreFault::Kill, Majority), Long) => Tier::MayChangeBelief,
        (Holding, Service(_), _) => Tier::MayChangeBelief,

        (Holding | Watching, Store(..), _) => Tier::NeedsRecovery,
        (Holding | Watching, _, Long) => Tier::NeedsRecovery,
        (Writing, Service(_), _) => Tier::NeedsRecovery,
        (_, Store(StoreFault::Kill, Leader), Brief) => Tier::NeedsRecovery,

        _ => Tier::NeedsRetry,
    }
}

fn is_full_cut(spec: &ClientFaultSpec) -> bool {
    spec.kind == Kind::Cut && spec.direction == Direction::Both
}
