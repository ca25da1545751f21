//! Addresses at which a node reaches its peers.
//!
//! # The problem
//! The log has the address of each member, but a node's log may be behind:
//!
//! 1. S1 and S2 are cut off. S3, S4 and S5 replace S5 with S6.
//! 2. S3 and S4 stop, and the partition ends. S1, S2 and S6 are a majority.
//! 3. Only S6 can win an election. S1 and S2 grant their votes, but have no address for S6. They
//!    would learn it from the entries that S6 sends once it leads.
//!
//! A log may also be ahead. An uncommitted entry can remove a member that later becomes the leader,
//! and only that leader can remove the entry.
//!
//! # The rule
//! A node announces its own address on each connection. The receiver uses that address if its
//! configuration has none, unless it has applied the sender's removal.
//!
//! A configuration applies as soon as it is in the log, but a member that it removes keeps its
//! address for [`REMOVAL_GRACE`]. A leader that removes itself needs the acknowledgements of that
//! very entry, and a follower that has asked for its own removal waits for the answer.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Replica;
use kvraft_core_api::Consensus;
use kvraft_storage::Disk;
use kvraft_types::{Instant, NodeId};

/// Time for which a former member still gets messages.
pub const REMOVAL_GRACE: Duration = Duration::from_secs(5);

/// Maximum number of announced addresses. It exceeds the size of any cluster.
const MAX_ANNOUNCED: usize = 128;

/// Addresses of type `A` that one process has learned since its start.
#[derive(Debug)]
pub struct AddressBook<A> {
    members: BTreeMap<NodeId, A>,
    former_members: BTreeMap<NodeId, FormerMember<A>>,
    announced: BTreeMap<NodeId, A>,
}

#[derive(Debug)]
struct FormerMember<A> {
    address: A,
    until: Instant,
}

impl<A> Default for AddressBook<A> {
    fn default() -> AddressBook<A> {
        AddressBook {
            members: BTreeMap::new(),
            former_members: BTreeMap::new(),
            announced: BTreeMap::new(),
        }
    }
}

impl<A: Clone> AddressBook<A> {
    /// Replaces the members with those of a new configuration.
    pub fn set_members(&mut self, now: Instant, members: BTreeMap<NodeId, A>) {
        let until = now + REMOVAL_GRACE;
        for (node, address) in std::mem::replace(&mut self.members, members) {
            self.former_members.insert(node, FormerMember { address, until });
        }
        self.former_members.retain(|node, _| !self.members.contains_key(node));
    }

    /// Records the address that an authenticated sender has given as its own.
    pub fn announce(&mut self, node: NodeId, address: A) {
        self.announced.insert(node, address);
        if self.announced.len() > MAX_ANNOUNCED {
            // New members get higher ids, so the lowest one is the most likely to have left.
            self.announced.pop_first();
        }
    }

    /// Forgets the former members whose time is over.
    pub fn expire(&mut self, now: Instant) {
        self.former_members.retain(|_, former| now < former.until);
    }

    /// Returns the address that the log has for a current or a recent member.
    pub fn configured(&self, node: NodeId) -> Option<&A> {
        self.members.get(&node).or_else(|| Some(&self.former_members.get(&node)?.address))
    }

    /// Returns the address for messages to `node`. `given` is the one that the operator has named,
    /// and `is_removed` the result of [`has_removed`].
    pub fn route(&self, node: NodeId, given: Option<A>, is_removed: bool) -> Option<A> {
        match self.configured(node) {
            Some(address) => Some(address.clone()),
            None if is_removed => None,
            None => self.announced.get(&node).cloned().or(given),
        }
    }
}

/// True if `replica` has applied the removal of `node`. Each new member gets a higher id than all
/// before it, so one that has joined since is not mistaken for a removed one.
pub fn has_removed(replica: &Replica<impl Consensus, impl Disk>, node: NodeId) -> bool {
    let Some(applied) = replica.applied_configuration() else { return false };
    let members = applied.members();
    let recorded = replica.with_state(|machine| machine.cluster_info().last_member());
    !members.contains(&node) && Some(node) <= recorded.max(members.last().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(6);

    #[test]
    fn the_log_outranks_an_announcement_which_outranks_the_operator() {
        let mut book = AddressBook::default();
        assert_eq!(book.route(NODE, None, false), None);
        assert_eq!(book.route(NODE, Some("given"), false), Some("given"));
        book.announce(NODE, "announced");
        assert_eq!(book.route(NODE, Some("given"), false), Some("announced"));
        assert_eq!(book.configured(NODE), None);
        book.set_members(Instant::default(), [(NODE, "logged")].into());
        assert_eq!(book.route(NODE, Some("given"), false), Some("logged"));
    }

    #[test]
    fn only_an_applied_removal_ends_the_route_and_only_after_the_grace() {
        let (mut book, start) = (AddressBook::default(), Instant::default());
        book.set_members(start, [(NODE, "logged")].into());
        book.announce(NODE, "announced");
        book.set_members(start, BTreeMap::new());
        book.expire(start + REMOVAL_GRACE / 2);
        assert_eq!(book.route(NODE, None, true), Some("logged"));
        // Another change does not extend the time.
        book.set_members(start + REMOVAL_GRACE / 2, BTreeMap::new());
        book.expire(start + REMOVAL_GRACE);
        assert_eq!(book.route(NODE, Some("given"), true), None);
        assert_eq!(book.route(NODE, None, false), Some("announced"));
    }

    #[test]
    fn the_lowest_ids_make_room_for_new_announcements() {
        let mut book = AddressBook::default();
        (1..=1000).for_each(|id| book.announce(NodeId(id), id));
        assert_eq!(book.announced.len(), MAX_ANNOUNCED);
        assert_eq!(book.route(NodeId(1000), None, false), Some(1000));
    }
}
