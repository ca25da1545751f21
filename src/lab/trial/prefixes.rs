//! The keys and the IDs of leases that belong to one trial.

use std::ops::Range;

/// Number of lease IDs reserved for a trial.
const LEASE_IDS_PER_TRIAL: u64 = 1 << 21;

/// Prefixes of a trial's keys. None begins with another.
#[derive(Clone, Debug)]
pub struct KeyPrefixes {
    /// Keys of the [registers](crate::registers).
    pub keys: String,
    /// Keys of the probes, whose locks the lock service keeps below their names.
    pub lock_service: String,
}

impl KeyPrefixes {
    pub fn of(prefix: &str) -> KeyPrefixes {
        KeyPrefixes { keys: prefix.to_owned(), lock_service: format!("lock-service/{prefix}") }
    }

    /// Returns the prefix of the [workloads of etcd's API](crate::etcd_workloads).
    pub fn objects(&self) -> String {
        format!("{}-objects/", self.keys.trim_end_matches('/'))
    }
}

/// Returns the IDs for the leases of a trial that began at this time. No one else uses them.
pub fn lease_id_range(began_unix_millis: u64) -> Range<u64> {
    // The IDs are positive, as those that etcd chooses: milliseconds take 41 bits until the year
    // 2039.
    let first = began_unix_millis.saturating_mul(LEASE_IDS_PER_TRIAL);
    first..first.saturating_add(LEASE_IDS_PER_TRIAL)
}
