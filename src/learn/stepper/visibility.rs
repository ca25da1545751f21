//! Parts of the page that a lesson hides until its story needs them.
//!
//! `hide` and `reveal` make no step. Like a comment, they take effect with the next one, and they
//! last until the script changes them.

use std::collections::BTreeSet;

use serde::{Serialize, Serializer};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Logs,
    Messages,
    Sequence,
    /// The sentences that state a rule. Those about clients and the network stay.
    Reasons,
    Roles,
    Timers,
    Votes,
    Terms,
    Commits,
    Indexes,
    /// Entries without a write: no-ops and members.
    NoOps,
    /// The leader's match index and next index.
    Progress,
    Requests,
    Crashes,
    Elections,
    Network,
    Snapshots,
    Members,
    Lies,
    Typing,
}

/// Each part with its name in scripts: the panels, the words, and then the moves.
const NAMES: &[(Part, &str)] = &[
    (Part::Logs, "logs"),
    (Part::Messages, "messages"),
    (Part::Sequence, "sequence"),
    (Part::Reasons, "reasons"),
    (Part::Roles, "roles"),
    (Part::Timers, "timers"),
    (Part::Votes, "votes"),
    (Part::Terms, "terms"),
    (Part::Commits, "commits"),
    (Part::Indexes, "indexes"),
    (Part::NoOps, "no-ops"),
    (Part::Progress, "progress"),
    (Part::Requests, "requests"),
    (Part::Crashes, "crashes"),
    (Part::Elections, "elections"),
    (Part::Network, "network"),
    (Part::Snapshots, "snapshots"),
    (Part::Members, "members"),
    (Part::Lies, "lies"),
    (Part::Typing, "typing"),
];

impl Part {
    pub fn all() -> impl Iterator<Item = Part> {
        NAMES.iter().map(|(part, _)| *part)
    }

    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(part, _)| *part == self).expect("every part has a name").1
    }

    fn parse(name: &str) -> Result<Part, String> {
        Part::all().find(|part| part.name() == name).ok_or_else(|| {
            let names = Vec::from_iter(Part::all().map(Part::name)).join(", ");
            format!("`{name:.40}` is not a part of the page; choose `all` or some of {names}")
        })
    }
}

impl Serialize for Part {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// Returns the parts that the arguments of `hide` or `reveal` name.
pub fn parts(words: &[&str]) -> Result<BTreeSet<Part>, String> {
    let names = words.iter().flat_map(|word| word.split(',')).filter(|name| !name.is_empty());
    match &Vec::from_iter(names)[..] {
        [] => Err("name some parts of the page, or `all`".to_owned()),
        ["all"] => Ok(Part::all().collect()),
        names => names.iter().map(|name| Part::parse(name)).collect(),
    }
}
