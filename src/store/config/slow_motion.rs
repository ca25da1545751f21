//! Slow motion: a real cluster that runs slower by a factor, so that people can follow each step.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Factor by which election timeouts and heartbeat intervals are stretched. Above 1, each message
/// between nodes is also delayed by a fifth of the heartbeat interval. That is slow enough to
/// follow by eye, and an election timeout still spans many messages (paper §5.6: broadcast time ≪
/// election timeout).
///
/// Written as `20x` or `20` on the command line, and as a number in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SlowMotion(pub u32);

impl SlowMotion {
    /// Largest factor. An election then takes up to 15 seconds, which is still within the timeouts
    /// of commands that wait for one.
    pub const MAX: u32 = 50;

    /// Multiplies `millis` by the factor.
    pub fn stretch(self, millis: u64) -> u64 {
        millis.saturating_mul(u64::from(self.0))
    }

    /// Returns the extra delay of each message. `heartbeat_millis` is the interval after
    /// stretching.
    pub fn link_delay_millis(self, heartbeat_millis: u64) -> u64 {
        if self.is_real_time() { 0 } else { heartbeat_millis / 5 }
    }

    /// True if nothing is slowed down.
    pub fn is_real_time(self) -> bool {
        self.0 == 1
    }

    pub(super) fn validate(self) -> Result<(), String> {
        if (1..=SlowMotion::MAX).contains(&self.0) {
            return Ok(());
        }
        Err(format!("`slow` is {}: the factor must be from 1 to {}", self.0, SlowMotion::MAX))
    }
}

impl Default for SlowMotion {
    fn default() -> SlowMotion {
        SlowMotion(1)
    }
}

impl FromStr for SlowMotion {
    type Err = String;

    fn from_str(text: &str) -> Result<SlowMotion, String> {
        let number = text.strip_suffix('x').unwrap_or(text);
        let slow = SlowMotion(number.parse().map_err(|_| {
            format!("`{text}` is not a valid factor: use 1x to {}x, such as 20x", SlowMotion::MAX)
        })?);
        slow.validate().map(|()| slow)
    }
}

impl fmt::Display for SlowMotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn factors_are_parsed_with_or_without_a_suffix() {
        assert_eq!("20x".parse(), Ok(SlowMotion(20)));
        assert_eq!("1".parse(), Ok(SlowMotion(1)));
        assert_eq!(SlowMotion(20).to_string().parse(), Ok(SlowMotion(20)));
        for wrong in ["0x", "51x", "x", "-3", "1.5x", "99999999999"] {
            assert!(wrong.parse::<SlowMotion>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_link_delay_is_a_fifth_of_a_heartbeat_or_zero_in_real_time() {
        assert_eq!(SlowMotion(20).link_delay_millis(SlowMotion(20).stretch(50)), 200);
        assert_eq!(SlowMotion(1).link_delay_millis(50), 0);
    }
}
