//! Times given by the user.

use std::time::Duration;

use crate::recording::RecordingTime;
use kvraft_cli::common::units::{parse_date, parse_duration};

const DAY: u64 = 86_400_000_000_000;

pub fn parse_time(text: &str) -> Result<RecordingTime, String> {
    let wrong = || {
        format!(
            "`{text}` is not a valid time: write `17:03:12.5`, `2026-11-23T23:31:08.123Z` \
             (UTC) or `-10s`"
        )
    };
    if let Some(time) = text.strip_prefix('-') {
        return Ok(RecordingTime::BeforeEnd(parse_duration(time)?));
    }
    let utc = text.strip_suffix('Z').unwrap_or(text);
    match utc.split_once('T') {
        None => time_of_day(utc).map(RecordingTime::TimeOfDay).ok_or_else(wrong),
        Some((date, time)) => {
            let days = parse_date(date).ok_or_else(wrong)?;
            let time = time_of_day(time).ok_or_else(wrong)?;
            let midnight = days.checked_mul(DAY).ok_or_else(wrong)?;
            midnight.checked_add(time).map(RecordingTime::At).ok_or_else(wrong)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_time_formats_are_parsed() {
        // 2026-11-23T23:31:08.123Z
        let end = 1_795_476_668_123_000_000;
        let millis = |text: &str| parse_time(text).unwrap().resolve(end) / 1_000_000;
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
            assert!(parse_time(text).is_err(), "{text}");
        }
        assert!(parse_time("9999999-01-01T00:00Z").is_err());
    }
}
