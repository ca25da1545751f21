//! The settings `regions` and `round_trips`, which spread a local cluster over the world.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use arrayvec::ArrayString;
use serde::{Deserialize, Serialize};

use crate::MAX_NODES;
use kvraft_text::units::parse_duration;

const MAX_NAME_BYTES: usize = 16;

/// Words that select nodes in another way.
const RESERVED_NAMES: [&str; 6] =
    ["leader", "follower", "followers", "majority", "minority", "all"];

/// Longest round trip. With more, a client's attempt would time out in a healthy cluster.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(600);

/// Typical round trips in milliseconds, between continents in alphabetical order.
const CONTINENT_ROUND_TRIPS: [(&str, &str, u64); 3] =
    [("ap", "eu", 220), ("ap", "us", 150), ("eu", "us", 80)];
const SAME_CONTINENT_MILLIS: u64 = 20;
const UNKNOWN_DISTANCE_MILLIS: u64 = 60;

/// Name of a region. It has no `-`, which joins the ends of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Region(ArrayString<MAX_NAME_BYTES>);

impl Region {
    /// Returns the beginning of a name such as `eu`, `eu2` or `eu_west`.
    fn continent(&self) -> &str {
        self.0.split(|letter: char| !letter.is_ascii_lowercase()).next().unwrap_or_default()
    }
}

impl FromStr for Region {
    type Err = String;

    fn from_str(text: &str) -> Result<Region, String> {
        let is_valid = text.starts_with(|first: char| first.is_ascii_lowercase())
            && text.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'));
        match ArrayString::from(text) {
            _ if RESERVED_NAMES.contains(&text) => Err(format!("`{text}` is a role, not a region")),
            Ok(name) if is_valid => Ok(Region(name)),
            _ => Err(format!(
                "`{text}` is no name for a region: use up to {MAX_NAME_BYTES} small letters, \
                 digits and `_`, as in eu_west"
            )),
        }
    }
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Regions in their order, each with its number of nodes: `eu=2,us=2,ap=1`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Regions(Vec<(Region, u32)>);

impl Regions {
    pub fn sizes(&self) -> &[(Region, u32)] {
        &self.0
    }

    pub fn names(&self) -> impl Iterator<Item = Region> {
        self.0.iter().map(|(region, _)| *region)
    }

    pub fn nodes(&self) -> u32 {
        self.0.iter().map(|(_, nodes)| nodes).sum()
    }

    /// Refuses a region that `regions` lacks.
    pub fn check(regions: Option<&Regions>, region: Region) -> Result<(), String> {
        match regions {
            Some(regions) if regions.names().any(|known| known == region) => Ok(()),
            Some(regions) => {
                let names = Vec::from_iter(regions.names().map(String::from)).join(", ");
                Err(format!("there is no region `{region}`; there are {names}"))
            }
            None => Err(format!("there is no region `{region}`: the cluster has no regions")),
        }
    }
}

impl FromStr for Regions {
    type Err = String;

    fn from_str(text: &str) -> Result<Regions, String> {
        let mut regions = Regions(Vec::new());
        for (name, nodes) in assignments(text, "eu=2,us=2,ap=1")? {
            let region = name.parse()?;
            if regions.names().any(|earlier| earlier == region) {
                return Err(format!("{region} is listed twice"));
            }
            let room = MAX_NODES - regions.nodes();
            let nodes = nodes.parse().ok().filter(|nodes| *nodes <= room).ok_or_else(|| {
                format!("{name}={nodes}: give a number of nodes, and at most {MAX_NODES} in all")
            })?;
            regions.0.push((region, nodes));
        }
        if regions.nodes() == 0 || regions.0.len() > MAX_NODES as usize {
            return Err(format!("name up to {MAX_NODES} regions, of which at least one has nodes"));
        }
        Ok(regions)
    }
}

impl fmt::Display for Regions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.0.iter().map(|(region, nodes)| format!("{region}={nodes}"));
        f.write_str(&Vec::from_iter(parts).join(","))
    }
}

/// Round trips that differ from the typical ones: `eu-us=70ms,us-ap=120ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RoundTrips(BTreeMap<(Region, Region), Duration>);

impl RoundTrips {
    pub fn between(&self, one: Region, other: Region) -> Duration {
        let first = one.min(other);
        let second = one.max(other);
        let continents = (first.continent(), second.continent());
        let known = CONTINENT_ROUND_TRIPS.iter().find(|(from, to, _)| (*from, *to) == continents);
        let typical = match known {
            _ if one == other => 0,
            _ if continents.0 == continents.1 => SAME_CONTINENT_MILLIS,
            Some((.., millis)) => *millis,
            None => UNKNOWN_DISTANCE_MILLIS,
        };
        self.0.get(&(first, second)).copied().unwrap_or(Duration::from_millis(typical))
    }

    /// Returns the longest round trip between two of the regions.
    pub fn longest(&self, regions: &Regions) -> Duration {
        let from = |one| regions.names().map(move |other| self.between(one, other));
        regions.names().flat_map(from).max().unwrap_or_default()
    }

    /// Refuses a round trip to a region that `regions` lacks.
    pub fn check(&self, regions: Option<&Regions>) -> Result<(), String> {
        let mut named = self.0.keys().flat_map(|(one, other)| [*one, *other]);
        named.try_for_each(|region| Regions::check(regions, region))
    }
}

impl FromStr for RoundTrips {
    type Err = String;

    fn from_str(text: &str) -> Result<RoundTrips, String> {
        const EXAMPLE: &str = "eu-us=70ms,us-ap=120ms";
        let mut round_trips = RoundTrips::default();
        for (link, time) in assignments(text, EXAMPLE)? {
            let (one, other) = link.split_once('-').ok_or(format!("write it as {EXAMPLE}"))?;
            let (one, other): (Region, Region) = (one.trim().parse()?, other.trim().parse()?);
            let time = parse_duration(time)?;
            if time > MAX_ROUND_TRIP {
                return Err(format!("{link}: a round trip takes {MAX_ROUND_TRIP:?} at most"));
            }
            if round_trips.0.insert((one.min(other), one.max(other)), time).is_some() {
                return Err(format!("{link} is listed twice"));
            }
        }
        Ok(round_trips)
    }
}

impl fmt::Display for RoundTrips {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.0.iter().map(|((one, other), time)| format!("{one}-{other}={time:?}"));
        f.write_str(&Vec::from_iter(parts).join(","))
    }
}

fn assignments<'t>(text: &'t str, example: &str) -> Result<Vec<(&'t str, &'t str)>, String> {
    let split = |part: &'t str| match part.split_once('=') {
        Some((name, value)) => Ok((name.trim(), value.trim())),
        None => Err(format!("write it as {example}")),
    };
    text.split_terminator(',').map(split).collect()
}

macro_rules! stored_as_text {
    ($($type:ident),*) => {$(
        impl TryFrom<String> for $type {
            type Error = String;

            fn try_from(text: String) -> Result<$type, String> {
                text.parse()
            }
        }

        impl From<$type> for String {
            fn from(value: $type) -> String {
                value.to_string()
            }
        }
    )*};
}

stored_as_text!(Region, Regions, RoundTrips);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_follow_the_continents_unless_they_are_given() {
        let given: RoundTrips = "us-ap = 0.5ms, eu-eu=2ms".parse().unwrap();
        assert_eq!(given.to_string().parse(), Ok(given.clone()));
        for (one, other, micros) in [
            ("us", "eu", 80_000),
            ("eu_west", "ap2", 220_000),
            ("eu1", "eu2", 20_000),
            ("europe", "us", 60_000),
            ("us", "us", 0),
            ("eu", "eu", 2_000),
            ("ap", "us", 500),
        ] {
            let time = given.between(one.parse().unwrap(), other.parse().unwrap());
            assert_eq!(time, Duration::from_micros(micros), "{one}-{other}");
        }
    }

    #[test]
    fn invalid_values_are_refused_with_the_reason() {
        for (text, why) in [
            ("eu", "write it as eu=2"),
            ("eu-west=2", "as in eu_west"),
            ("a_name_that_is_too_long=1", "up to 16"),
            ("leader=1", "is a role"),
            ("eu=1,eu=2", "listed twice"),
            ("eu=30,us=2", "at most 31 in all"),
            ("eu=-1", "give a number"),
            ("eu=0", "at least one has nodes"),
        ] {
            assert!(text.parse::<Regions>().unwrap_err().contains(why), "{text}");
        }
        for (text, why) in
            [("eu=1ms", "write it as"), ("eu-us=1s", "at most"), ("a-b=1ms,b-a=2ms", "twice")]
        {
            assert!(text.parse::<RoundTrips>().unwrap_err().contains(why), "{text}");
        }
    }
}
