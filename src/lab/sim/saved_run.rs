//! Saved runs, which keep a failure reproducible when the generator changes.
//!
//! # The problem
//! A seed identifies a run only as long as the [generator](super::swarm) draws the same schedule
//! from it. After one more kind of fault is added, the seed of an earlier failure gives another
//! run, which does not fail.
//!
//! # The rule
//! A file holds the [`Schedule`] itself, as JSON: every fault, every client and all settings.
//! `kvctl sim --seed N --shrink --save FILE` writes a file, `kvctl sim --life FILE` runs it again,
//! and `tests/deterministic/sim.rs` runs all files in `tests/lives`.
//!
//! Older files must give the same run. A new field of a schedule gets a default
//! (`#[serde(default)]`) or a conversion in `old_format`, and names are never reused. Times are in
//! milliseconds, exact to the nanosecond.
//!
//! # Caveats
//! Timeouts and latencies that the *nodes* draw depend on the schedule's seed and on what the nodes
//! do. A change in the nodes may therefore lead a run past the failure that it was saved for. A
//! test of the component that failed remains the better protection.

mod old_format;

use serde::{Deserialize, Serialize};

use super::{Algorithm, Schedule};

/// Schedule with the reason for keeping it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedRun {
    /// Description of the failure, for readers.
    pub about: String,
    #[serde(default)]
    pub consensus: Algorithm,
    pub schedule: Schedule,
}

impl SavedRun {
    /// Parses the text of a file. The error says where the text is wrong.
    pub fn from_json(text: &str) -> Result<SavedRun, String> {
        // Only an error in the text itself can name its line.
        let parsed = match old_format::convert(text)? {
            Some(converted) => serde_json::from_value(converted),
            None => serde_json::from_str(text),
        };
        let saved: SavedRun = parsed.map_err(|error| error.to_string())?;
        saved.schedule.validate()?;
        Ok(saved)
    }

    /// Returns the text of a file. The error explains why the run cannot be saved.
    pub fn to_json(&self) -> Result<String, String> {
        if self.schedule.scenario.is_some() {
            return Err("a scenario's run cannot be saved: keep its file and seed".to_owned());
        }
        let text = serde_json::to_string_pretty(self).map_err(|error| error.to_string())?;
        Ok(text + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SimulationOptions, draw};

    #[test]
    fn every_schedule_round_trips_through_json() {
        for seed in 0..300 {
            let schedule = draw(seed, &SimulationOptions::default());
            let saved =
                SavedRun { about: format!("seed {seed}"), consensus: Algorithm::Bft, schedule };
            let text = saved.to_json().unwrap();
            assert_eq!(SavedRun::from_json(&text).unwrap(), saved, "{text}");
        }
    }

    #[test]
    fn an_invalid_file_is_refused_with_the_reason() {
        let schedule = draw(1, &SimulationOptions::default());
        let consensus = Algorithm::default();
        let text = SavedRun { about: String::new(), consensus, schedule }.to_json().unwrap();
        let refused = |from: &str, to: &str| {
            let changed = text.replacen(from, to, 1);
            assert_ne!(changed, text, "{from}");
            SavedRun::from_json(&changed).unwrap_err()
        };
        assert!(refused("\"seed\"", "\"sead\"").contains("sead"));
        assert!(refused("\"duration_millis\": 30000.0", "\"duration_millis\": -1").contains("-1"));
        let nodes = format!("\"nodes\": {}", draw(1, &SimulationOptions::default()).nodes);
        assert!(refused(&nodes, "\"nodes\": 0").contains("nodes"));
        assert!(SavedRun::from_json("").is_err());
    }
}
