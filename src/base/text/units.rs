//! Parsing and formatting of durations, sizes and percentages, for the command line and for
//! scenarios.

use std::time::Duration;

use chrono::{DateTime, NaiveDate, SecondsFormat, Utc};

/// Decimal number: its digits, of which the last `places` follow the decimal point.
#[derive(Clone, Copy)]
struct Decimal {
    digits: u128,
    places: u32,
}

impl Decimal {
    fn parse(text: &str) -> Option<Decimal> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits = [whole, fraction].concat();
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        let digits = digits.parse().ok().filter(|_| is_number)?;
        Some(Decimal { digits, places: fraction.len().try_into().ok()? })
    }

    /// Returns the product with an integer, rounded to an integer.
    fn times(self, factor: u128) -> Option<u128> {
        let scale = 10_u128.checked_pow(self.places)?;
        Some((self.digits.checked_mul(factor)?.checked_add(scale / 2)?) / scale)
    }
}

/// Splits off a number and its unit, which may be separated by a space: `1.5h`, `12.3 KiB`.
fn quantity(text: &str) -> Option<(Decimal, &str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, rest) = text.split_at(end);
    let rest = rest.trim_start();
    let end = rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len());
    let (unit, rest) = rest.split_at(end);
    Some((Decimal::parse(number)?, unit, rest.trim_start()))
}

const MICROSECOND: u128 = 1_000;
const SECOND: u128 = 1_000_000_000;

/// Returns the nanoseconds of a unit of time. Unicode has two characters for micro, and both are in
/// use.
fn nanos_of(unit: &str) -> Option<u128> {
    Some(match unit {
        "ns" => 1,
        "us" | "usec" | "usecs" | "\u{b5}s" | "\u{3bc}s" => MICROSECOND,
        "ms" | "msec" | "msecs" => 1_000 * MICROSECOND,
        "s" | "sec" | "secs" => SECOND,
        "m" | "min" => 60 * SECOND,
        "h" => 3_600 * SECOND,
        "d" => 86_400 * SECOND,
        _ => return None,
    })
}

/// Longest accepted duration.
const MAX_DURATION: Duration = Duration::from_secs(366 * 86_400);

/// Parses a duration: `500ms`, `10s`, `1.5s`, `2m`, `1h`, and all durations that kvctl prints, such
/// as `1m30s`, `4d3h` or `740µs`. If there are several parts, each unit must be smaller than the
/// previous one.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("`{text}` is not a valid duration: write `500ms`, `10s`, `1m30s`, `2h` or `1d`");
    let (mut nanos, mut last, mut rest) = (0_u128, u128::MAX, text);
    while last == u128::MAX || !rest.is_empty() {
        let (number, unit, after) = quantity(rest).ok_or_else(invalid)?;
        let unit = nanos_of(unit).filter(|unit| *unit < last).ok_or_else(invalid)?;
        nanos = number.times(unit).and_then(|part| nanos.checked_add(part)).ok_or_else(invalid)?;
        (last, rest) = (unit, after);
    }
    if nanos > MAX_DURATION.as_nanos() {
        return Err(format!("`{text}` is too long: at most 366 days"));
    }
    Ok(Duration::new((nanos / SECOND) as u64, (nanos % SECOND) as u32))
}

/// Parses a duration greater than zero.
pub fn parse_positive_duration(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    if time.is_zero() {
        return Err("must be greater than zero".to_owned());
    }
    Ok(time)
}

/// Parses a clock jump and returns it in milliseconds. Negative values are jumps back.
pub fn parse_jump(text: &str) -> Result<i64, String> {
    let (back, time) = match text.strip_prefix('-') {
        Some(time) => (true, time),
        None => (false, text),
    };
    let millis = parse_positive_duration(time)?.as_millis().max(1);
    let millis = i64::try_from(millis).unwrap_or(i64::MAX);
    Ok(if back { -millis } else { millis })
}

/// Parses a size: `256`, `4KiB`, `1MiB`, `10kB`, and all sizes that kvctl prints, such as
/// `12.3 KiB` or `999 B`.
pub fn parse_size(text: &str) -> Result<usize, String> {
    let invalid =
        || format!("`{text}` is not a valid size: write `256`, `4KiB`, `1.5MiB` or `1GiB`");
    let (number, unit, rest) = quantity(text).ok_or_else(invalid)?;
    if unit.starts_with(char::is_uppercase) && unit.ends_with('b') {
        return Err(format!("`{text}` may mean bits or bytes: write `B` for bytes, as in `10MB`"));
    }
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" | "byte" | "bytes" => 1,
        "kb" => 1_000,
        "k" | "ki" | "kib" => 1 << 10,
        "mb" => 1_000_000,
        "m" | "mi" | "mib" => 1 << 20,
        "gb" => 1_000_000_000,
        "g" | "gi" | "gib" => 1 << 30,
        "tb" => 1_000_000_000_000,
        "t" | "ti" | "tib" => 1 << 40,
        _ => return Err(invalid()),
    };
    let is_whole = factor > 1 || number.places == 0;
    let bytes = number.times(factor).filter(|_| is_whole && rest.is_empty());
    bytes.and_then(|bytes| usize::try_from(bytes).ok()).ok_or_else(invalid)
}

/// Parses a rate in bytes per second: a size with `B` or `bit` or without a unit, optionally
/// followed by `/s`. Other units are refused, because tools disagree about them: `1mbps` counts
/// bytes in tc(8), and bits nearly everywhere else.
pub fn parse_rate(text: &str) -> Result<usize, String> {
    let amount = text.strip_suffix("/s").unwrap_or(text);
    let bytes = if let Some(bits) = amount.to_ascii_lowercase().strip_suffix("bit") {
        parse_size(&format!("{bits}B")).ok().map(|bits| bits.div_ceil(8))
    } else {
        parse_size(amount).ok().filter(|_| amount.ends_with(|c: char| c == 'B' || c.is_numeric()))
    };
    bytes.ok_or_else(|| {
        format!("`{text}` is not a valid rate: write bytes as `64KiB` or `1MB`, or bits as `1mbit`")
    })
}

/// Parses a fraction between 0 and 1: `5%` or `0.05`.
pub fn parse_fraction(text: &str) -> Result<f64, String> {
    let invalid = || format!("`{text}` is not a valid fraction: write `5%` or `0.05`, from 0 to 1");
    let share = match text.strip_suffix('%') {
        Some(percent) => percent.trim().parse::<f64>().map_err(|_| invalid())? / 100.0,
        None => text.parse().map_err(|_| invalid())?,
    };
    if (0.0..=1.0).contains(&share) { Ok(share) } else { Err(invalid()) }
}

/// Formats a duration with two or three digits: `740µs`, `2.13ms`, `1.5s`, `3m20s`, `2h5m`, `4d3h`.
pub fn short_duration(time: Duration) -> String {
    let seconds = time.as_secs();
    match time.as_micros() {
        0 => "0s".to_owned(),
        micros @ 1..1_000 => format!("{micros}µs"),
        micros @ 1_000..1_000_000 => {
            let millis = micros as f64 / 1_000.0;
            if millis < 10.0 { format!("{millis:.2}ms") } else { format!("{millis:.1}ms") }
        }
        _ if seconds < 10 => format!("{:.1}s", time.as_secs_f64()),
        _ if seconds < 60 => format!("{seconds}s"),
        _ if seconds < 3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        _ if seconds < 86_400 => format!("{}h{}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d{}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// Formats a size: `999 B`, `12.3 KiB`, `64.0 MiB`.
pub fn short_size(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if bytes < 1_024 {
        return format!("{bytes} B");
    }
    let mut size = bytes as f64 / 1_024.0;
    let mut unit = 0;
    while size >= 1_024.0 && unit + 1 < UNITS.len() {
        size /= 1_024.0;
        unit += 1;
    }
    format!("{size:.1} {}", UNITS[unit])
}

/// Formats a Unix time in milliseconds: `2026-11-23T23:31:08.123Z`.
pub fn timestamp(unix: u64) -> String {
    let time = i64::try_from(unix).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Parses an RFC 3339 time, such as `2026-11-23T23:31:08.123+01:00`, to Unix time in milliseconds.
pub fn parse_timestamp(text: &str) -> Option<u64> {
    DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis().try_into().ok()
}

/// Parses a date, such as `2026-11-23`, to the number of days since 1970-01-01.
pub fn parse_date(text: &str) -> Option<u64> {
    text.parse::<NaiveDate>().ok()?.to_epoch_days().try_into().ok()
}

/// Parses a whole number above zero. Commas may separate the thousands.
pub fn parse_count(text: &str) -> Result<u64, String> {
    let number = text.replace(',', "").parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| format!("`{text}` is not a valid count: write a number above zero"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_need_a_valid_unit() {
        for (text, millis) in [("500ms", 500), ("10s", 10_000), ("1.5s", 1_500), ("2m", 120_000)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!(parse_duration("0s"), Ok(Duration::ZERO));
        for (text, millis) in [("1m30s", 90_000), ("4d3h", 356_400_000), ("1 h 5 min", 3_900_000)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["740us", "740µs", "740μs", "0.74ms", "740000ns"] {
            assert_eq!(parse_duration(text), Ok(Duration::from_micros(740)), "{text}");
        }
        for text in [
            "",
            "10",
            "s",
            "-1s",
            "1 day",
            "1e99s",
            "infs",
            "NaNs",
            "10ss",
            "9999999h",
            "1m30",
            "30s1m",
            "1m1m",
            "1..5s",
            ".s",
            "1m, 30s",
            "99999999999999999999999999999999999999999s",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert!(parse_positive_duration("0ms").is_err());
    }

    #[test]
    fn sizes_accept_binary_and_decimal_units() {
        for (text, bytes) in [("256", 256), ("4KiB", 4_096), ("4k", 4_096), ("10kB", 10_000)] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for (text, bytes) in [("12.3 KiB", 12_595), ("999 B", 999), ("1.5k", 1_536)] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "-1", "1.5", "1.5 B", "k", "12 parsecs", "99999999999999999999M", "1M 2k"]
        {
            assert!(parse_size(text).is_err(), "{text}");
        }
        assert_eq!(parse_rate("65536 B/s"), parse_rate("64KiB"));
        let of_tc = ["1mbit", "1Mbit/s", "1kibit", "800bit", "1bit"].map(parse_rate);
        assert_eq!(of_tc, [125_000, 125_000, 128, 100, 1].map(Ok));
    }

    #[test]
    fn a_unit_that_may_mean_bits_or_bytes_is_refused() {
        for text in ["10Mb/s", "10mb/s", "10Mb", "10Mbps", "10mbps", "10Mib/s", "10M"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
        assert!(parse_size("10Mb").is_err() && parse_size("1Gib").is_err());
        assert_eq!(parse_size("10mb"), parse_rate("10MB/s"));
    }

    proptest! {
        #[test]
        fn durations_round_trip(nanos in 0..MAX_DURATION.as_nanos() as u64, shift in 0..54) {
            let time = Duration::from_nanos(nanos >> shift);
            prop_assert_eq!(parse_duration(&format!("{time:?}")), Ok(time));
            let read = parse_duration(&short_duration(time)).unwrap();
            // The output has two or three digits, and is truncated, not rounded.
            let lost = read.abs_diff(time);
            prop_assert!(lost <= (time / 10).max(Duration::from_micros(1)), "{:?}", read);
            prop_assert_eq!(parse_duration(&short_duration(read)), Ok(read));
        }

        #[test]
        fn sizes_round_trip(bytes in 0_u64..1 << 50, shift in 0..50) {
            let bytes = bytes >> shift;
            let read = parse_size(&short_size(bytes)).unwrap() as u64;
            prop_assert!(read.abs_diff(bytes) <= bytes / 10, "{}", read);
            prop_assert_eq!(parse_size(&short_size(read)), Ok(read as usize));
        }
    }

    #[test]
    fn durations_and_sizes_are_formatted_compactly() {
        let short = |micros| short_duration(Duration::from_micros(micros));
        assert_eq!(short(740), "740µs");
        assert_eq!(short(2_130), "2.13ms");
        assert_eq!(short(1_500_000), "1.5s");
        assert_eq!(short(200_000_000), "3m20s");
        assert_eq!(short(7_500_000_000), "2h5m");
        assert_eq!(short(356_400_000_000), "4d3h");
        assert_eq!(short_size(999), "999 B");
        assert_eq!(short_size(12_595), "12.3 KiB");
        assert_eq!(short_size(64 << 20), "64.0 MiB");
    }

    #[test]
    fn unix_times_convert_to_calendar_dates() {
        assert_eq!(parse_date("2000-02-29"), Some(11_016));
        assert_eq!((parse_date("2026-02-31"), parse_date("1969-12-31")), (None, None));
        assert_eq!(timestamp(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(timestamp(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(timestamp(1_795_476_668_123), "2026-11-23T23:31:08.123Z");
    }
}
