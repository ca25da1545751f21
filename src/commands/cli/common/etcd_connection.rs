//! Options of the commands that use etcd's API.

use std::time::Duration;

use crate::common::units;

/// Options for reaching etcd's API.
#[derive(Clone, Debug, clap::Args)]
pub struct EtcdConnectOptions {
    /// Time limit for each call. A write that times out reports whether its outcome is unknown.
    #[arg(
        long,
        default_value = "5s",
        value_name = "TIME",
        value_parser = units::parse_positive_duration
    )]
    pub timeout: Duration,
}

/// Parses the duration of a lease: a time in whole seconds, or a number of seconds.
pub fn parse_ttl(text: &str) -> Result<Duration, String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return match text.parse() {
            Ok(0) => Err("must be greater than zero".to_owned()),
            Ok(seconds) => Ok(Duration::from_secs(seconds)),
            Err(error) => Err(error.to_string()),
        };
    }
    let time = units::parse_positive_duration(text)?;
    match time.subsec_nanos() {
        0 => Ok(time),
        _ => Err("a lease TTL must be in whole seconds".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_whole_seconds_with_or_without_a_unit() {
        for (text, seconds) in [("60", 60), ("60s", 60), ("2m", 120), ("9000000001", 9_000_000_001)]
        {
            assert_eq!(parse_ttl(text), Ok(Duration::from_secs(seconds)));
        }
        for wrong in ["", "0", "0s", "1500ms", "-3", "soon", "99999999999999999999"] {
            assert!(parse_ttl(wrong).is_err(), "{wrong}");
        }
    }
}
