//! The properties that the checker judges.

/// Property that a store guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    Linearizability,
    Durability,
    Revisions,
    Transactions,
    Leases,
    Locks,
    Watches,
}

impl Property {
    pub const ALL: [Property; 7] = [
        Property::Linearizability,
        Property::Durability,
        Property::Revisions,
        Property::Transactions,
        Property::Leases,
        Property::Locks,
        Property::Watches,
    ];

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
