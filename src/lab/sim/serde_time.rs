//! Durations in saved runs.

/// Durations as milliseconds.
pub mod millis {
    use std::time::Duration;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    /// Longest duration in milliseconds, longer than any run. The conversion of shorter ones is
    /// exact to the nanosecond.
    const MAX_MILLIS: f64 = 1e9;

    pub fn to_number(duration: Duration) -> f64 {
        duration.as_nanos() as f64 / 1e6
    }

    pub fn from_number(millis: f64) -> Result<Duration, String> {
        match (0.0..=MAX_MILLIS).contains(&millis) {
            true => Ok(Duration::from_nanos((millis * 1e6).round() as u64)),
            false => {
                Err(format!("{millis} is not a number of milliseconds from 0 to {MAX_MILLIS}"))
            }
        }
    }

    pub fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64(to_number(*duration))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        from_number(f64::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// Ranges of durations as two numbers of milliseconds.
pub mod millis_range {
    use std::ops::Range;
    use std::time::Duration;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::millis::{from_number, to_number};

    pub fn serialize<S: Serializer>(range: &Range<Duration>, to: S) -> Result<S::Ok, S::Error> {
        [to_number(range.start), to_number(range.end)].serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Range<Duration>, D::Error> {
        let [start, end] = <[f64; 2]>::deserialize(from)?;
        let end_of = |millis| from_number(millis).map_err(D::Error::custom);
        Ok(end_of(start)?..end_of(end)?)
    }
}
