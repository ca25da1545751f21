//! Commands for keys, leases, locks and elections.

pub mod cas;
pub mod del;
pub mod elect;
pub mod get;
pub mod held_lease;
pub mod key_encoding;
pub mod key_range;
pub mod lease;
pub mod lock;
pub mod put;
pub mod scan;
pub mod txn;
pub mod watch;
