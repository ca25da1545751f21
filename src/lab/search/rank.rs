//! Rank of a plan, which says how often such a fault exposes a bug.

/// Plans with a lower rank run first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    pub tier: Tier,
    /// True if the plan runs after the others of its tier, usually because it repeats one of them
    /// for other calls of the same code.
    pub is_deferred: bool,
}

/// Demand that a fault makes on a client. The tiers that expose the most bugs come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// The client's lease has ended, its watch is broken, or its write has an unknown outcome.
    ChangesBelief,
    /// The same can follow from the fault, but that depends on timing or on the client's library.
    MayChangeBelief,
    /// The client must reconnect, or wait for the store.
    NeedsRecovery,
    /// Mere retrying copes with the fault.
    NeedsRetry,
}

impl Tier {
    /// Returns the rank of the plans that run first in this tier.
    pub fn first(self) -> Rank {
        Rank { tier: self, is_deferred: false }
    }

    pub fn deferred(self) -> Rank {
        Rank { tier: self, is_deferred: true }
    }

    /// Returns the tier of a weaker form of the fault.
    pub fn weaker(self) -> Tier {
        match self {
            Tier::ChangesBelief => Tier::MayChangeBelief,
            Tier::MayChangeBelief => Tier::NeedsRecovery,
            Tier::NeedsRecovery | Tier::NeedsRetry => Tier::NeedsRetry,
        }
    }
}
