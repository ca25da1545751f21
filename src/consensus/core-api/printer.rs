//! Text descriptions of the cores' entries and messages, for the simulator and the lessons.

use std::collections::BTreeSet;

use crate::{Configuration, Entry, Payload};
use kvraft_types::NodeId;

#[derive(Clone, Copy, Debug)]
pub struct Printer {
    /// Describes a command of the state machine.
    pub command: fn(&[u8]) -> String,
    /// True if `AppendEntries` and its reply show the commit index and the heartbeat round.
    pub shows_progress: bool,
}

impl Printer {
    /// For traces of a core alone: shows commands as text, commit indexes and heartbeat rounds.
    pub const CORE: Printer = Printer {
        command: |bytes| String::from_utf8_lossy(bytes).into_owned(),
        shows_progress: true,
    };

    /// Formats an entry as `index/term content`.
    pub fn entry(&self, entry: &Entry) -> String {
        format!("{}/{} {}", entry.index, entry.term, self.payload(&entry.payload))
    }

    /// Describes the content of an entry.
    pub fn payload(&self, payload: &Payload) -> String {
        match payload {
            Payload::Noop => "no-op".to_owned(),
            Payload::Command(bytes) => (self.command)(bytes),
            Payload::Configuration(members) => configuration(members),
        }
    }
}

/// Formats a configuration as `members 1,2,3`, or as `members 1,2,3,4 and 1,2,3` during a change.
/// Learners follow a plus sign.
pub fn configuration(c: &Configuration) -> String {
    let ids =
        |ids: &BTreeSet<NodeId>| ids.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    let mut parts = format!("members {}", ids(&c.voters));
    if !c.outgoing.is_empty() {
        parts += &format!(" and {}", ids(&c.outgoing));
    }
    if !c.learners.is_empty() {
        parts += &format!(" + learners {}", ids(&c.learners));
    }
    parts
}
