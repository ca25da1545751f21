//! The state machine of a lesson: a few named values.
//!
//! | write | effect |
//! |---|---|
//! | `x=1` | sets x |
//! | `x+=1` | adds to x, which counts as 0 unless it is a number |
//! | any other text | replaces the one value that has no name |

use std::collections::BTreeMap;

use kvraft_types::{LogIndex, Term};

/// Write in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub index: LogIndex,
    pub term: Term,
    pub text: String,
}

impl Write {
    pub fn key(&self) -> &str {
        Change::of(&self.text).key
    }
}

struct Change<'w> {
    key: &'w str,
    value: &'w str,
    addend: Option<i64>,
}

impl Change<'_> {
    fn of(text: &str) -> Change<'_> {
        let (key, value) = text.split_once('=').unwrap_or(("", text));
        match (key.strip_suffix('+'), value.parse()) {
            (Some(key), Ok(addend)) => Change { key, value, addend: Some(addend) },
            _ => Change { key, value, addend: None },
        }
    }
}

/// Returns true if `text` has one of the forms `x=1` and `x+=1`.
pub fn is_assignment(text: &str) -> bool {
    let Change { key, value, .. } = Change::of(text);
    !key.is_empty() && !key.ends_with('+') && !value.is_empty()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values(BTreeMap<String, String>);

impl Values {
    pub fn apply(&mut self, write: &Write) {
        let Change { key, value, addend } = Change::of(&write.text);
        let stored = self.0.entry(key.to_owned()).or_default();
        *stored = match addend {
            Some(addend) => stored.parse().unwrap_or(0i64).saturating_add(addend).to_string(),
            None => value.to_owned(),
        };
    }

    /// Returns each value as `x=1`.
    pub fn texts(&self) -> Vec<String> {
        let text = |(key, value): (&String, &String)| match key.is_empty() {
            true => value.clone(),
            false => format!("{key}={value}"),
        };
        self.0.iter().map(text).collect()
    }

    pub fn describe(&self) -> String {
        if self.0.is_empty() { "no value".to_owned() } else { self.texts().join(", ") }
    }
}

/// Write that a node has applied.
#[derive(Clone, Debug)]
pub struct Applied {
    pub write: Write,
    /// Number of the client that sent it. `None` if the write is older than the run, or a lie.
    pub client: Option<usize>,
    /// True if the client's session has kept it from taking effect a second time.
    pub is_skipped: bool,
}

/// State of one node. It keeps its whole history, because the runs are short.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub applied_index: LogIndex,
    pub history: Vec<Applied>,
}

impl Machine {
    /// Returns the writes that have taken effect.
    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.history.iter().filter(|it| !it.is_skipped).map(|it| &it.write)
    }

    pub fn values(&self) -> Values {
        let mut values = Values::default();
        self.writes().for_each(|write| values.apply(write));
        values
    }

    /// Returns the first write of a client, which is what its session remembers.
    pub fn write_of(&self, client: usize) -> Option<&Write> {
        self.history.iter().find(|it| it.client == Some(client)).map(|it| &it.write)
    }

    /// Returns the state as it was after entry `index`.
    pub fn at(&self, index: LogIndex) -> Machine {
        let history = self.history.iter().filter(|it| it.write.index <= index);
        Machine { applied_index: index, history: history.cloned().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_set_or_add() {
        let mut values = Values::default();
        for text in ["x=1", "x+=2", "y+=-1", "z=a=b", "z+=9223372036854775807", "z+=1", "a", "b"] {
            values.apply(&Write { index: LogIndex(1), term: Term(1), text: text.to_owned() });
        }
        assert_eq!(values.describe(), "b, x=3, y=-1, z=9223372036854775807");
        assert!(is_assignment("x=a") && is_assignment("x+=1"));
        assert!(!["x", "=1", "x=", "x+=a"].into_iter().any(is_assignment));
    }
}
