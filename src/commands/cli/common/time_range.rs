//! The options `--since` and `--until` of events and logs.

use kvraft_text::units::{parse_positive_duration, parse_timestamp, timestamp};
use kvraft_text::unix_millis;

const DAY_MILLIS: u64 = 24 * 3_600_000;

/// Both ends are Unix times in milliseconds.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct TimeRange {
    /// Begin at this age (10m), time of day in UTC (14:05) or time (2027-01-09T14:05:00Z)
    #[arg(long, value_name = "TIME", value_parser = |text: &str| parse(text, unix_millis()))]
    pub since: Option<u64>,
    /// End at this age or time
    #[arg(long, value_name = "TIME", conflicts_with = "follow",
          value_parser = |text: &str| parse(text, unix_millis()))]
    pub until: Option<u64>,
}

impl TimeRange {
    pub fn contains(self, millis: u64) -> bool {
        (self.since.unwrap_or(0)..=self.until.unwrap_or(u64::MAX)).contains(&millis)
    }

    pub fn check(self) -> Result<(), String> {
        match (self.since, self.until) {
            (Some(since), Some(until)) if until < since => {
                Err(format!("--until {} is before --since {}", timestamp(until), timestamp(since)))
            }
            _ => Ok(()),
        }
    }
}

/// A time of day means its latest occurrence.
fn parse(text: &str, now: u64) -> Result<u64, String> {
    if !text.contains(':') {
        let age = parse_positive_duration(text)?.as_millis();
        return Ok(now.saturating_sub(age.try_into().unwrap_or(u64::MAX)));
    }
    let time_of_day = |seconds| {
        let millis =
            parse_timestamp(&format!("1970-01-01T{}{seconds}Z", text.trim_end_matches('Z')))?;
        Some(now - (now + DAY_MILLIS - millis) % DAY_MILLIS)
    };
    let parsed = parse_timestamp(text).or_else(|| time_of_day("")).or_else(|| time_of_day(":00"));
    parsed.ok_or_else(|| format!("`{text}` is no time: write 10m, 14:05 or 2027-01-09T14:05:00Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_an_age_a_time_of_day_or_a_timestamp() {
        let now = parse_timestamp("2027-01-09T12:00:00Z").unwrap();
        for (text, expected) in [
            ("90s", "2027-01-09T11:58:30Z"),
            ("11:05", "2027-01-09T11:05:00Z"),
            ("12:00:01.500Z", "2027-01-08T12:00:01.5Z"),
            ("2027-01-01T01:00:00+01:00", "2027-01-01T00:00:00Z"),
        ] {
            assert_eq!(parse(text, now).ok(), parse_timestamp(expected), "{text}");
        }
        assert!(["25:00", "5", "2027-01-01T01:00:00"].iter().all(|text| parse(text, now).is_err()));
    }
}
