//! The properties that the checker judges.

/// Property that a store guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Property {
    /// Some order of the operations explains all responses.
    Linearizability,
    /// No acknowledged write is lost.
    Durability,
    /// Revisions agree with real time, and no two changes have the same.
    Revisions,
    /// The steps of a transaction take effect together.
    Transactions,
    /// A lease lives as long as it is kept alive, and no key outlives its lease.
    Leases,
    /// A lock has one holder at a time, and its tokens increase.
    Locks,
    /// A watch receives every change, once and in order.
    Watches,
}

impl Property {
    /// All properties, in the order of reports.
    pub const ALL: [Property; 7] = [
        Property::Linearizability,
        Property::Durability,
        Property::Revisions,
        Property::Transactions,
        Property::Leases,
        Property::Locks,
        Property::Watches,
    ];

    /// Returns the name in reports, such as `linearizability`.
    pub fn name(self) -> &'static str {
        match self {
            Property::Linearizability => "linearizability",
            Property::Durability => "durability",
            Property::Revisions => "revisions",
            Property::Transactions => "transactions",
            Property::Leases => "leases",
            Property::Locks => "locks",
            Property::Watches => "watches",
        }
    }

    /// Returns the function that a history must contain to test this property, or `None` if any
    /// history tests it.
    #[doc(hidden)]
    pub fn needs(self) -> Option<&'static str> {
        match self {
            Property::Linearizability | Property::Durability | Property::Revisions => None,
            Property::Transactions => Some("txn"),
            Property::Leases => Some("lease"),
            Property::Locks => Some("lock"),
            Property::Watches => Some("watch"),
        }
    }
}
