//! Known bugs of real Raft systems, each of which can be enabled to test the tests.
//!
//! # Purpose
//! A checker that has never found a bug proves nothing. So each of these bugs can be enabled in the
//! *real* code, at the line whose rule it violates, and the simulator must find it. Readers can
//! also watch what happens without a rule (`kvctl sim --bug figure-8`).
//!
//! # Protection of real nodes
//! A bug is enabled by a value in the options of a core, a log or a replica. Only the simulator,
//! lessons and tests create any value other than [`EnabledBug::none`], and `kvnode` always uses
//! [`EnabledBug::none`]. The layering test reads the source, and refuses the name [`Bug`] in all
//! modules except those that implement the bugs.
//!
//! There is one exception, which must be compiled in: with `--features museum` a node enables the
//! bug that `KVRAFT_BUG` names (`node/known_bug.rs`). It is used to test whether `kvctl verify`
//! finds the bug in a running cluster.

#[macro_use]
mod table;

mod access;
mod byzantine;
mod hosts;
mod peers;
mod raft;
mod repair;
mod store;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use access::AccessBug;
pub use byzantine::ByzantineBug;
pub use hosts::HostBug;
pub use peers::PeerBug;
pub use raft::Bug;
pub use repair::RepairBug;
pub use store::StoreBug;
pub use table::{BugDescription, Row};

known_bugs! {
    Raft(Bug),
    Access(AccessBug),
    Byzantine(ByzantineBug),
    Host(HostBug),
    Repair(RepairBug),
    Peer(PeerBug),
    Store(StoreBug),
}

impl KnownBug {
    /// Returns the bug with this name on the command line.
    pub fn named(slug: &str) -> Option<KnownBug> {
        KnownBug::all().find(|bug| bug.row().slug == slug)
    }
}

/// The enabled bug, if any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct EnabledBug(Option<KnownBug>);

impl EnabledBug {
    /// Returns a value without a bug.
    pub const fn none() -> EnabledBug {
        EnabledBug(None)
    }

    /// Returns a value in which `bug` is enabled.
    pub fn with(bug: impl Into<KnownBug>) -> EnabledBug {
        EnabledBug(Some(bug.into()))
    }

    /// Returns true if `bug` is enabled.
    #[inline]
    pub fn is(self, bug: impl Into<KnownBug>) -> bool {
        self.0 == Some(bug.into())
    }
}

/// Stores only a [`Bug`], because runs with any other bug are replayed from their seed.
impl Serialize for EnabledBug {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(KnownBug::Raft(bug)) => serializer.serialize_some(&bug),
            _ => serializer.serialize_none(),
        }
    }
}

impl<'de> Deserialize<'de> for EnabledBug {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<EnabledBug, D::Error> {
        Ok(EnabledBug(Option::deserialize(deserializer)?.map(KnownBug::Raft)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_bug_has_its_own_name_number_and_switch() {
        let numbers = BTreeSet::from_iter(KnownBug::all().map(|bug| bug.row().number));
        assert_eq!(numbers.len(), KnownBug::all().count());
        for bug in KnownBug::all() {
            assert_eq!(KnownBug::named(bug.row().slug), Some(bug));
            let enabled = KnownBug::all().filter(|other| EnabledBug::with(bug).is(*other));
            assert_eq!(Vec::from_iter(enabled), [bug]);
        }
    }
}
