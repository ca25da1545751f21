//! Failures or findings of many runs, grouped by their cause.

use serde::Serialize;

/// Runs with the same cause. The text and the faults are those of the first.
#[derive(Serialize)]
pub struct Group {
    pub kind: String,
    pub text: String,
    pub runs: u32,
    pub faults: Vec<String>,
}

#[derive(Default, Serialize)]
#[serde(transparent)]
pub struct Groups(Vec<Group>);

impl Groups {
    /// Counts a run.
    pub fn add(&mut self, kind: &str, text: &str, faults: &[String]) {
        match self.0.iter_mut().find(|group| group.kind == kind) {
            Some(group) => group.runs += 1,
            None => self.0.push(Group {
                kind: kind.to_owned(),
                text: text.to_owned(),
                runs: 1,
                faults: faults.to_vec(),
            }),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn runs(&self) -> u32 {
        self.0.iter().map(|group| group.runs).sum()
    }

    /// Returns a description of each group.
    pub fn describe(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|Group { text, runs, faults, .. }| {
            let faults = match faults.is_empty() {
                true => "without faults".to_owned(),
                false => format!("with {}", faults.join("; ")),
            };
            match runs {
                1 => format!("{text}\n(in 1 run, {faults})"),
                _ => format!("{text}\n(in {runs} runs, first {faults})"),
            }
        })
    }
}
