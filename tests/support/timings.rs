//! Timings with which a leader stays the leader on a busy machine.
//!
//! With the product's defaults, a delay of 150 ms causes an election. Only tests of elections and
//! of the defaults themselves use those.

pub const ELECTION_TIMEOUT_MIN_MILLIS: u64 = 1000;
pub const ELECTION_TIMEOUT_MAX_MILLIS: u64 = 1500;
pub const HEARTBEAT_MILLIS: u64 = 100;

/// Returns the timings as lines of a TOML file.
pub fn as_toml() -> String {
    format!(
        "election_timeout_min_millis={ELECTION_TIMEOUT_MIN_MILLIS}\n\
         election_timeout_max_millis={ELECTION_TIMEOUT_MAX_MILLIS}\n\
         heartbeat_millis={HEARTBEAT_MILLIS}\n"
    )
}

/// Returns the timings as a value of `KVRAFT_DEFAULTS`.
pub fn as_defaults() -> String {
    as_toml().lines().map(|line| format!("timings.{line} ")).collect()
}
