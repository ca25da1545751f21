//! The addresses that each node knows. A message to any other node is lost.
//!
//! As under a supervisor, a process starts with the addresses of the nodes that exist at that time.
//! It learns further ones from its log, and from the nodes that send it messages. The simulator
//! needs no text for an address, only the fact that a node has one.

use std::collections::{BTreeMap, BTreeSet};

use super::properties::{PropertyResult, Rule};
use kvraft_core_api::Configuration;
use kvraft_kv::version::CLUSTER_INFO_VERSION;
use kvraft_replica::transport::{AddressBook, REMOVAL_GRACE};
use kvraft_types::known_bugs::{EnabledBug, PeerBug};
use kvraft_types::{Instant, NodeId};

static EXCLUSION: Rule = Rule {
    name: "exclusion",
    section: "docs/security.md",
    says: "a few seconds after a node has applied the removal of a member, it sends that member \
           nothing",
};

/// Addresses of one process.
#[derive(Default)]
pub(crate) struct KnownAddresses {
    book: AddressBook<()>,
    given: BTreeSet<NodeId>,
    bugs: EnabledBug,
    /// For the check: the members that the process has applied, and when it applied each removal.
    applied: BTreeSet<NodeId>,
    removals: BTreeMap<NodeId, Instant>,
}

impl KnownAddresses {
    /// Returns the addresses of a process that starts while the `given` nodes exist.
    pub fn new(given: BTreeSet<NodeId>, bugs: EnabledBug) -> KnownAddresses {
        KnownAddresses { given, bugs, ..KnownAddresses::default() }
    }

    pub fn learn_members(&mut self, now: Instant, configuration: &Configuration) {
        let members = configuration.members().into_iter().map(|id| (id, ())).collect();
        self.book.set_members(now, members);
    }

    pub fn learn_sender(&mut self, sender: NodeId) {
        if !self.bugs.is(PeerBug::NewMemberUnanswered) {
            self.book.announce(sender, ());
        }
    }

    /// Notes a configuration that the node has applied with this `version` of the state machine.
    pub fn note_removals(&mut self, now: Instant, configuration: &Configuration, version: u16) {
        let before = std::mem::replace(&mut self.applied, configuration.members());
        // Older versions do not record the highest id, and so take that member for a new one.
        if version >= CLUSTER_INFO_VERSION {
            self.removals.extend(before.difference(&self.applied).map(|id| (*id, now)));
        }
        self.removals.retain(|id, _| !self.applied.contains(id));
    }

    /// True if the node can send a message to `to`.
    pub fn reaches(&mut self, now: Instant, to: NodeId, is_removed: impl Fn() -> bool) -> bool {
        self.book.expire(now);
        // Nearly all messages take this path, which saves the look at the replica.
        if self.book.configured(to).is_some() {
            return true;
        }
        let is_removed = is_removed() && !self.bugs.is(PeerBug::RemovedMemberAnswered);
        self.book.route(to, self.given.contains(&to).then_some(()), is_removed).is_some()
    }

    /// Checks that a message which leaves the node `from` is not for a removed member.
    pub fn check_receiver(&self, now: Instant, from: NodeId, to: NodeId) -> PropertyResult {
        match self.removals.get(&to).map(|at| now.since(*at)) {
            Some(since) if since > REMOVAL_GRACE => EXCLUSION.violated(format!(
                "node {from} sends a message to node {to}, {since:?} after its removal"
            )),
            _ => Ok(()),
        }
    }
}
