//! Times given by the user.

use std::str::FromStr;
use std::time::Duration;

use crate::units::{parse_date, parse_duration};

const DAY: u64 = 86_400_000_000_000;

/// Point in time, which may be relative to the end of the recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeArgument {
    /// Nanoseconds of Unix time.
    At(u64),
    /// Nanoseconds since midnight, on the last day on which this time is not after the end.
    TimeOfDay(u64),
    /// Time before the end.
    BeforeEnd(Duration),
}

impl TimeArgument {
    /// Returns the time in nanoseconds of Unix time. `end` is the end of the recording.
    pub fn resolve(self, end: u64) -> u64 {
        match self {
            TimeArgument::At(unix) => unix,
            TimeArgument::BeforeEnd(time) => end.saturating_sub(time.as_nanos() as u64),
            TimeArgument::TimeOfDay(time) => {
                let today = (end - end % DAY).saturating_add(time);
                if today <= end { today } else { today.saturating_sub(DAY) }
            }
        }
    }
}

impl FromStr for TimeArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<TimeArgument, String> {
        let wrong = || {
            format!(
                "`{text}` is not a valid time: write `17:03:12.5`, `2026-11-23T23:31:08.123Z` \
                 (UTC) or `-10s`"
            )
        };
        if let Some(time) = text.strip_prefix('-') {
            return Ok(TimeArgument::BeforeEnd(parse_duration(time)?));
        }
        let utc = text.strip_suffix('Z').unwrap_or(text);
        match utc.split_once('T') {
            None => time_of_day(utc).map(TimeArgument::TimeOfDay).ok_or_else(wrong),
            Some((date, time)) => {
                let days = parse_date(date).ok_or_else(wrong)?;
                let time = time_of_day(time).ok_or_else(wrong)?;
                let midnight = days.checked_mul(DAY).ok_or_else(wrong)?;
                midnight.checked_add(time).map(TimeArgument::At).ok_or_else(wrong)
            }
        }
    }
}

/// Parses `17:03`, `17:03:12` or `17:03:12.5` into nanoseconds.
fn time_of_day(text: &str) -> Option<u64> {
    let mut parts = text.splitn(3, ':');
    let (hour, minute): (u64, u64) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let seconds = match parts.next() {
        Some(text) if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => {
            parse_duration(&format!("{text}s")).ok()?
        }
        Some(_) => return None,
        None => Duration::ZERO,
    };
    let is_time = hour < 24 && minute < 60 && seconds < Duration::from_secs(61);
    is_time.then(|| (hour * 3_600 + minute * 60) * 1_000_000_000 + seconds.as_nanos() as u64)
}

/// Time window to show, in nanoseconds of Unix time. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeWindow {
    pub from: u64,
    pub to: u64,
}

impl TimeWindow {
    /// Window without limits.
    pub const ALL: TimeWindow = TimeWindow { from: 0, to: u64::MAX };

    /// Returns the window that extends by `width` to both sides of `at`.
    pub fn around(at: u64, width: Duration) -> TimeWindow {
        let width = width.as_nanos() as u64;
        TimeWindow { from: at.saturating_sub(width), to: at.saturating_add(width) }
    }

    pub fn contains(&self, unix: u64) -> bool {
        (self.from..=self.to).contains(&unix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_time_formats_are_parsed() {
        // 2026-11-23T23:31:08.123Z
        let end = 1_795_476_668_123_000_000;
        let millis = |text: &str| text.parse::<TimeArgument>().unwrap().resolve(end) / 1_000_000;
        assert_eq!(millis("2026-11-23T23:31:08.123Z"), 1_795_476_668_123);
        assert_eq!(millis("23:31:08.123"), 1_795_476_668_123);
        assert_eq!(millis("23:31"), 1_795_476_660_000);
        // This time is after the end, so it belongs to the previous day.
        assert_eq!(millis("23:31:09"), 1_795_476_669_000 - 86_400_000);
        assert_eq!(millis("-8.123s"), 1_795_476_660_000);
    }

    #[test]
    fn invalid_times_are_refused() {
        for text in ["", "now", "25:00", "12:60", "12", "12:00:61.5", "2026-13-01T00:00", "-", "-x"]
        {
            assert!(text.parse::<TimeArgument>().is_err(), "{text}");
        }
        assert!("9999999-01-01T00:00Z".parse::<TimeArgument>().is_err());
    }
}
