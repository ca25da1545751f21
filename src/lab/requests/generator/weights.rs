//! Workloads, as the weights with which the generator draws each kind of request.
//!
//! The generator draws again if a kind is not possible yet, such as an unlock without a holder. So
//! each workload has a kind that is always possible.

use self::RequestKind::*;
use kvraft_types::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A read with any options.
    Read,
    /// A read in the order of the keys, as a stream if the store has them.
    List,
    Put,
    /// A put that the store must refuse.
    PutOnAbsentKey,
    Delete,
    /// A write on the condition that its keys are as the client has seen them last.
    GuardedWrite,
    /// A guarded put that keeps the value or the lease of its key.
    PartialPut,
    /// A transaction with any conditions and steps.
    Transaction,
    /// Any request about a lease, mostly a keep-alive.
    Lease,
    Grant,
    /// A transaction that acquires a lock with a lease, or releases it.
    Lock,
    /// A request that waits for the lock of the lock service, or unlocks it.
    LockService,
    Election,
    /// One of a series of requests with large values.
    Large,
}

pub type Weights = &'static [(RequestKind, u64)];

/// All of etcd's data API, in which Kubernetes's requests are the most frequent ones.
pub const ALL: Weights = &[
    (Read, 16),
    (List, 4),
    (Put, 13),
    (PutOnAbsentKey, 1),
    (Delete, 4),
    (GuardedWrite, 10),
    (PartialPut, 3),
    (Transaction, 17),
    (Lease, 18),
    (LockService, 2),
    (Election, 8),
    (Large, 4),
];

pub const TRANSACTIONS: Weights = &[(Transaction, 70), (GuardedWrite, 20), (List, 10)];

pub const LEASES: Weights = &[(Lease, 35), (Put, 25), (GuardedWrite, 10), (Delete, 2), (List, 28)];

/// Some leases get no keep-alives, as if their holders had crashed.
pub const LOCKS: Weights = &[(Lock, 65), (Lease, 25), (List, 10)];

/// Each waiter needs a lease of its own. The reads slow down the grants.
pub const LOCK_SERVICE: Weights = &[(LockService, 60), (Grant, 10), (Lease, 10), (List, 20)];

pub(super) fn draw(weights: Weights, random: &mut Random) -> RequestKind {
    let mut rest = random.below(weights.iter().map(|(_, weight)| weight).sum());
    for &(kind, weight) in weights {
        match rest.checked_sub(weight) {
            Some(left) => rest = left,
            None => return kind,
        }
    }
    unreachable!("the number is below the sum of the weights")
}
