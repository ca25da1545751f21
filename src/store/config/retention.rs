//! Retention of old revisions.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use kvraft_text::units::parse_positive_duration;
use kvraft_types::limits::Limits;

/// Old revisions that a cluster keeps when it compacts automatically, as etcd does. Written as
/// `all`, as a number of revisions, as a time, or as both: `10000+5m`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// All revisions. Clients compact them explicitly.
    All,
    /// At least this many of the latest revisions, unless they are too large: see
    /// [`max_history_bytes`].
    Revisions(u64),
    /// At least all revisions within this time.
    Time(Duration),
    /// At least this many of the latest revisions, and all revisions within this time, unless they
    /// are too large: see [`max_history_bytes`].
    RevisionsAndTime(u64, Duration),
}

/// Default number of revisions. Enough for a client that was disconnected for a moment; with small
/// values, a few megabytes.
pub const DEFAULT_REVISIONS: u64 = 10_000;

/// Default time. Kubernetes compacts revisions that are older than five minutes, and relies on all
/// newer ones.
pub const DEFAULT_TIME: Duration = Duration::from_secs(300);

/// Maximum bytes of old keys and values if a number of revisions is kept. Beyond it, half of the
/// old revisions are removed, then half of the rest, until the remaining ones fit. Ten thousand
/// values of one megabyte would exceed the memory of most machines. With
/// [`Retention::RevisionsAndTime`] the overhead of each version counts as well, because a busy
/// cluster creates millions of small ones in five minutes.
pub const MAX_HISTORY_BYTES: u64 = Limits::DEFAULT.history_bytes as u64;

/// Largest share of the quota for old revisions, as a divisor: 256 MiB of the default of 2 GiB.
const QUOTA_DIVISOR: u64 = 8;

/// Returns the maximum bytes of old revisions for a given quota, if a number of revisions is kept.
pub fn max_history_bytes(quota: Option<u64>) -> u64 {
    quota.map_or(MAX_HISTORY_BYTES, |quota| MAX_HISTORY_BYTES.min(quota / QUOTA_DIVISOR))
}

/// Shortest time of retention. Removing revisions every few milliseconds would cost more than it
/// frees.
const MIN_TIME: Duration = Duration::from_secs(1);

impl Default for Retention {
    fn default() -> Retention {
        Retention::RevisionsAndTime(DEFAULT_REVISIONS, DEFAULT_TIME)
    }
}

impl Retention {
    /// Returns true for the default retention.
    pub fn is_default(&self) -> bool {
        *self == Retention::default()
    }

    /// Returns the time of retention, if there is one.
    pub fn time(self) -> Option<Duration> {
        match self {
            Retention::All | Retention::Revisions(_) => None,
            Retention::Time(time) | Retention::RevisionsAndTime(_, time) => Some(time),
        }
    }
}

impl FromStr for Retention {
    type Err = String;

    fn from_str(text: &str) -> Result<Retention, String> {
        if let Some((revisions, time)) = text.split_once('+') {
            return match (Retention::parse_one(revisions)?, Retention::parse_one(time)?) {
                (Retention::Revisions(revisions), Retention::Time(time)) => {
                    Ok(Retention::RevisionsAndTime(revisions, time))
                }
                _ => Err(format!(
                    "`{text}` is not a revision count plus a duration: write `10000+5m`"
                )),
            };
        }
        Retention::parse_one(text)
    }
}

impl Retention {
    /// Parses a single limit.
    fn parse_one(text: &str) -> Result<Retention, String> {
        match text.parse() {
            _ if text == "all" => Ok(Retention::All),
            Ok(0) => Err("a retention of 0 revisions is too small: keep at least 1".to_owned()),
            Ok(revisions) => Ok(Retention::Revisions(revisions)),
            Err(_) => match parse_positive_duration(text) {
                Ok(time) if time < MIN_TIME => {
                    Err(format!("`{text}` is too short a retention: keep at least 1s"))
                }
                Ok(time) => Ok(Retention::Time(time)),
                Err(_) => Err(format!(
                    "`{text}` is not a valid retention: write `all`, `10000`, `5m` or `10000+5m`"
                )),
            },
        }
    }
}

/// Writes a time in its largest whole unit.
fn write_time(f: &mut fmt::Formatter<'_>, time: Duration) -> fmt::Result {
    let millis = time.as_millis().max(1);
    let units = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let (unit, name) =
        units.into_iter().find(|(unit, _)| millis.is_multiple_of(*unit)).unwrap_or((1, "ms"));
    write!(f, "{}{name}", millis / unit)
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Retention::All => write!(f, "all"),
            Retention::Revisions(revisions) => write!(f, "{revisions}"),
            Retention::Time(time) => write_time(f, *time),
            Retention::RevisionsAndTime(revisions, time) => {
                write!(f, "{revisions}+")?;
                write_time(f, *time)
            }
        }
    }
}

impl Serialize for Retention {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Retention {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Retention, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_does_not_use_up_a_small_quota() {
        assert_eq!(max_history_bytes(Some(16 << 20)), 2 << 20);
        assert_eq!(max_history_bytes(Some(2 << 30)), 256 << 20);
        assert_eq!(max_history_bytes(Some(8 << 30)), 256 << 20);
        assert_eq!(max_history_bytes(None), 256 << 20);
    }

    #[test]
    fn parsing_and_display_round_trip() {
        for (text, retention) in [
            ("all", Retention::All),
            ("10000", Retention::Revisions(10_000)),
            ("1s", Retention::Time(Duration::from_secs(1))),
            ("5m", Retention::Time(Duration::from_secs(300))),
            ("10000+5m", Retention::default()),
            ("7+1500ms", Retention::RevisionsAndTime(7, Duration::from_millis(1500))),
        ] {
            assert_eq!(text.parse(), Ok(retention));
            assert_eq!(retention.to_string(), text);
        }
        for wrong in
            ["0", "none", "-3", "0s", "999ms", "1ms", "", "+", "5m+5", "0+5m", "5+1ms", "1+1m+1m"]
        {
            assert!(wrong.parse::<Retention>().is_err(), "{wrong}");
        }
    }
}
