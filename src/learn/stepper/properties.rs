//! Safety properties that only the whole group can check (figure 3 of the Raft paper).

use std::collections::BTreeMap;
use std::fmt;

use kvraft_core_api::Entry;
use kvraft_types::{LogIndex, NodeId, RequestId, Term};
use serde::{Serialize, Serializer};

use crate::stepper::entry_text::describe;
use crate::stepper::log::Log;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    FreshReads,
    DurableWrites,
    AtMostOnce,
    Invariants,
}

impl Property {
    pub const ALL: &[Property] = &[
        Property::ElectionSafety,
        Property::LeaderAppendOnly,
        Property::LogMatching,
        Property::LeaderCompleteness,
        Property::StateMachineSafety,
        Property::FreshReads,
        Property::DurableWrites,
        Property::AtMostOnce,
        Property::Invariants,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Property::ElectionSafety => "Election Safety",
            Property::LeaderAppendOnly => "Leader Append-Only",
            Property::LogMatching => "Log Matching",
            Property::LeaderCompleteness => "Leader Completeness",
            Property::StateMachineSafety => "State Machine Safety",
            Property::FreshReads => "Fresh Reads",
            Property::DurableWrites => "Durable Writes",
            Property::AtMostOnce => "At Most Once",
            Property::Invariants => "Node Invariants",
        }
    }

    pub fn meaning(self) -> &'static str {
        match self {
            Property::ElectionSafety => "A term has at most one leader.",
            Property::LeaderAppendOnly => "A leader removes nothing from its own log.",
            Property::LogMatching => "Logs with the same term at an index are equal up to there.",
            Property::LeaderCompleteness => "Every later leader has every committed entry.",
            Property::StateMachineSafety => "All nodes apply the same entry at an index.",
            Property::FreshReads => "A read includes every write that a client had seen before.",
            Property::DurableWrites => "A write that a client has seen succeed is never replaced.",
            Property::AtMostOnce => "A write takes effect once, even if its client retries.",
            Property::Invariants => "No node fails the checks of its own state.",
        }
    }

    /// Returns true if another property always breaks no later than this one. A script that expects
    /// that break need not expect this one too.
    pub fn is_consequence(self) -> bool {
        self == Property::DurableWrites
    }

    /// Returns its name in scripts.
    pub fn slug(self) -> String {
        self.name().to_lowercase().replace(' ', "-")
    }
}

impl Serialize for Property {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Violation {
    pub property: Property,
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property.name(), self.text)
    }
}

/// Decisions of the group so far, against which each later step is checked.
#[derive(Clone, Default)]
pub struct Checks {
    properties: &'static [Property],
    leaders: BTreeMap<Term, NodeId>,
    /// First entry that any node applied at each index, with that node's term at the time.
    applied: BTreeMap<LogIndex, (Entry, Term)>,
    /// Last entry that any node had applied when each read arrived.
    read_from: BTreeMap<RequestId, LogIndex>,
    /// First violation of each property, in their order.
    pub violations: Vec<Violation>,
}

impl Checks {
    pub fn of(properties: &'static [Property]) -> Checks {
        Checks { properties, ..Checks::default() }
    }

    pub fn report(&mut self, property: Property, text: String) {
        let is_new = self.violations.iter().all(|known| known.property != property);
        if is_new && self.properties.contains(&property) {
            self.violations.push(Violation { property, text });
        }
    }

    pub fn last_applied(&self) -> LogIndex {
        self.applied.keys().next_back().copied().unwrap_or_default()
    }

    pub fn check_leader(&mut self, id: NodeId, term: Term, log: &Log) {
        let first = *self.leaders.entry(term).or_insert(id);
        if first != id {
            let text = format!("nodes {first} and {id} have both won term {term}");
            self.report(Property::ElectionSafety, text);
        }
        // Delayed votes can elect the leader of an old term, which may lack later commits.
        let mut applied = self.applied.range(log.start.0.next()..).map(|(_, it)| it);
        let missing = applied.find(|(it, since)| *since <= term && log.get(it.index) != Some(it));
        if let Some((entry, _)) = missing {
            let entry = describe(entry);
            let text = format!("node {id} leads term {term} without the committed {entry}");
            self.report(Property::LeaderCompleteness, text);
        }
    }

    /// Checks an entry that a node in `term` applies, or holds as committed.
    pub fn check_committed(&mut self, id: NodeId, term: Term, entry: &Entry) {
        let (known, _) = self.applied.entry(entry.index).or_insert_with(|| (entry.clone(), term));
        if known != entry {
            let [ours, known] = [entry, known].map(describe);
            let text = format!("node {id} commits {ours}, but {known} was committed before");
            self.report(Property::StateMachineSafety, text);
        }
    }

    pub fn check_logs(&mut self, (a, ours): (NodeId, &Log), (b, theirs): (NodeId, &Log)) {
        let pairs = ours.entries.iter().rev().filter_map(|it| Some((it, theirs.get(it.index)?)));
        let mut shared = pairs.skip_while(|(ours, theirs)| ours.term != theirs.term);
        if let Some((ours, theirs)) = shared.find(|(ours, theirs)| ours != theirs) {
            let [ours, theirs] = [ours, theirs].map(describe);
            let text = format!("node {a} has {ours} where node {b} has {theirs}");
            self.report(Property::LogMatching, text);
        }
    }

    pub fn begin_read(&mut self, request: RequestId) {
        self.read_from.insert(request, self.last_applied());
    }

    pub fn check_read(&mut self, id: NodeId, request: RequestId, at: LogIndex) {
        let from = self.read_from[&request];
        if at < from {
            let text = format!("node {id} reads at entry {at}, but entry {from} was committed");
            self.report(Property::FreshReads, text);
        }
    }
}
