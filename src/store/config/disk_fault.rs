//! Description of the faults of a disk, for fault injection.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Maximum delay and maximum jitter of an operation.
pub const MAX_DELAY: Duration = Duration::from_secs(60);

/// Faults of a disk. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DiskFaultPolicy {
    /// Additional duration of each operation, in milliseconds.
    pub delay_millis: u64,
    /// Maximum random deviation from that duration in both directions, in milliseconds.
    pub jitter_millis: u64,
    /// True if there is no space: nothing can be created, extended or written. (On copy-on-write
    /// file systems, reserved space does not help.)
    pub full: bool,
    /// Probability that a read fails.
    pub read_errors: f64,
    /// Probability that a write fails.
    pub write_errors: f64,
    /// True if the next sync fails and the writes before it are lost. The sync after it "succeeds"
    /// ("fsyncgate", 2018). Happens only once.
    pub sync_error: bool,
    /// True if unsynced writes are lost when the process exits, as in a power cut.
    pub lose_unsynced: bool,
    /// True if the first half of each unsynced write survives the end of the process, and only the
    /// rest is lost.
    pub torn: bool,
}

/// Error in the description of a disk's faults.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum InvalidDiskFault {
    #[error("{field} is a probability, from 0 (never) to 1 (always), and cannot be {value}")]
    Probability { field: &'static str, value: f64 },
    #[error("{field} of {value:?} is too long: at most {MAX_DELAY:?}")]
    TooLong { field: &'static str, value: Duration },
    #[error("no disk fault is specified")]
    Nothing,
}

impl DiskFaultPolicy {
    /// Returns true if there are no faults.
    pub fn is_empty(&self) -> bool {
        *self == DiskFaultPolicy::default()
    }

    /// Checks that the values are valid and that there is at least one fault.
    pub fn validate(&self) -> Result<(), InvalidDiskFault> {
        let probabilities =
            [("read_errors", self.read_errors), ("write_errors", self.write_errors)];
        for (field, value) in probabilities {
            if !(0.0..=1.0).contains(&value) {
                return Err(InvalidDiskFault::Probability { field, value });
            }
        }
        for (field, millis) in [("delay", self.delay_millis), ("jitter", self.jitter_millis)] {
            let value = Duration::from_millis(millis);
            if value > MAX_DELAY {
                return Err(InvalidDiskFault::TooLong { field, value });
            }
        }
        if self.is_empty() { Err(InvalidDiskFault::Nothing) } else { Ok(()) }
    }

    /// Combines two sets of faults: delays add up, and an operation fails if either set makes it
    /// fail.
    pub fn and(self, other: &DiskFaultPolicy) -> DiskFaultPolicy {
        let either = |a: f64, b: f64| 1.0 - (1.0 - a) * (1.0 - b);
        let longest = MAX_DELAY.as_millis() as u64;
        DiskFaultPolicy {
            delay_millis: (self.delay_millis + other.delay_millis).min(longest),
            jitter_millis: (self.jitter_millis + other.jitter_millis).min(longest),
            full: self.full || other.full,
            read_errors: either(self.read_errors, other.read_errors),
            write_errors: either(self.write_errors, other.write_errors),
            sync_error: self.sync_error || other.sync_error,
            lose_unsynced: self.lose_unsynced || other.lose_unsynced,
            torn: self.torn || other.torn,
        }
    }
}

impl fmt::Display for DiskFaultPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let share = |share: f64| format!("{} %", (share * 1e8).round() / 1e6);
        let mut parts = Vec::new();
        if (self.delay_millis, self.jitter_millis) != (0, 0) {
            parts.push(format!("slow by {} ms", self.delay_millis));
        }
        if self.jitter_millis > 0 {
            parts.push(format!("± {} ms", self.jitter_millis));
        }
        parts.extend(self.full.then(|| "full".to_owned()));
        if self.read_errors > 0.0 {
            parts.push(format!("{} of reads fail", share(self.read_errors)));
        }
        if self.write_errors > 0.0 {
            parts.push(format!("{} of writes fail", share(self.write_errors)));
        }
        parts.extend(self.sync_error.then(|| "the next sync fails".to_owned()));
        parts.extend(self.lose_unsynced.then(|| "loses unsynced writes".to_owned()));
        parts.extend(self.torn.then(|| "tears unsynced writes".to_owned()));
        f.write_str(&parts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_faults_are_refused() {
        let nothing = DiskFaultPolicy::default();
        assert_eq!(nothing.validate(), Err(InvalidDiskFault::Nothing));
        let often = DiskFaultPolicy { read_errors: 1.5, ..nothing.clone() };
        assert!(often.validate().unwrap_err().to_string().contains("probability"));
        let late = DiskFaultPolicy { jitter_millis: 60_001, ..nothing.clone() };
        assert!(late.validate().unwrap_err().to_string().contains("too long"));
        assert!(DiskFaultPolicy { write_errors: f64::NAN, ..nothing }.validate().is_err());
    }

    #[test]
    fn faults_combine() {
        let a = DiskFaultPolicy {
            delay_millis: 5,
            write_errors: 0.5,
            full: true,
            ..DiskFaultPolicy::default()
        };
        let b = DiskFaultPolicy {
            delay_millis: 7,
            write_errors: 0.5,
            torn: true,
            ..DiskFaultPolicy::default()
        };
        let both = a.and(&b);
        assert_eq!((both.delay_millis, both.write_errors), (12, 0.75));
        assert_eq!(
            both.to_string(),
            "slow by 12 ms, full, 75 % of writes fail, tears unsynced writes"
        );
    }
}
