//! The promises of a cluster with several damaged nodes, and the check of its last copies.
//!
//! # The problem
//! Damage can destroy the last copy of an entry, or leave too few voters to elect a leader. The
//! cluster then stops for good, and is right to. A simulator that avoids such runs never sees what
//! a repair does when its peers are damaged too.
//!
//! # The rule
//! | damage | the run requires |
//! |---|---|
//! | the intact, honest nodes are a quorum | every property, and the repair of the others |
//! | one node that a fixed group needs, in a way that it can repair | the same |
//! | more, if the [settings](crate::RunSettings::damages_majority) allow it | all but progress |
//!
//! So nothing false is served, however many nodes are damaged. Beyond a minority, an operator may
//! have to recover the cluster from what is left. No node may therefore delete the last copy of a
//! committed entry, such as an acknowledged write. A file that a repair has set aside is a copy.
//!
//! # Outside the promise
//! No protocol survives a majority that forgets without a trace. So the simulator injects no damage
//! that the node cannot notice, such as an older copy of all its files.

use std::collections::BTreeSet;

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::node::Node;
use super::properties::{PropertyResult, Rule};
use super::simulation::Simulation;
use kvraft_core_api::Configuration;
use kvraft_core_api::roster::{Absence, Roster};
use kvraft_storage::Crash;
use kvraft_storage::salvage::Salvage;
use kvraft_types::{LogIndex, NodeId};

static LAST_COPY: Rule = Rule {
    name: "last copy stays",
    section: "ops/runbooks/corruption.md",
    says: "no node deletes the last intact copy of a committed entry",
};

/// Quorums.
impl<C: SimulatedCore> Simulation<C> {
    /// Returns the identifiers of the nodes that `selects` returns true for.
    pub(crate) fn ids_where(&self, selects: impl Fn(&Node<C>) -> bool) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|node| selects(node)).map(|node| node.id).collect()
    }

    /// Returns the roster of `configuration` in which the `absent` members do not count.
    pub(crate) fn roster(configuration: &Configuration, absent: &BTreeSet<NodeId>) -> Roster {
        let absence = |id| absent.contains(&id).then_some(Absence::Down);
        Roster::new(C::FAULT_MODEL, configuration, absence)
    }

    /// Returns true if the others are a quorum in every configuration that an intact node knows.
    pub(crate) fn can_spare(&self, absent: &BTreeSet<NodeId>) -> bool {
        let cores = self.nodes.iter().filter(|node| !node.damaged).filter_map(Node::core);
        let known = cores.map(|core| core.status().configuration).chain([self.members.1.clone()]);
        let mut groups = known.filter(|configuration| !configuration.voters.is_empty());
        groups.all(|configuration| Self::roster(&configuration, absent).has_quorum())
    }

    /// Returns true if the damage that is left allows the cluster to make progress.
    pub(crate) fn promises_progress(&self) -> bool {
        let liars = &self.properties.liars;
        // A node that has lost its state or its votes counts towards `f`, like a liar.
        let forgetful =
            self.ids_where(|node| node.has_lost_end || node.retired || node.has_snapshot_damage());
        let is_repairable = self.schedule.spares == 0
            && self.destroyed.is_none()
            && (liars.is_empty() || forgetful.is_subset(liars));
        let damaged = self.ids_where(Node::has_damage);
        is_repairable || damaged.is_empty() || self.can_spare(&(&damaged | liars))
    }
}

/// Copies.
impl<C: SimulatedCore> Simulation<C> {
    /// Blames the latest fault for all entries that have no copy now.
    pub(crate) fn note_destroyed_entries(&mut self) {
        self.coverage.add(CoverageEvent::MajorityDamaged, self.destroyed.is_none().into());
        self.destroyed = Some(self.entries_without_copy());
    }

    /// Checks that only faults have destroyed committed entries.
    pub(crate) fn check_last_copies(&self) -> PropertyResult {
        let Some(destroyed) = &self.destroyed else { return Ok(()) };
        let missing = self.entries_without_copy();
        let Some(index) = missing.difference(destroyed).next() else { return Ok(()) };
        LAST_COPY.violated(format!(
            "entry {index} was committed and has survived the damage, but a node has deleted its \
             last copy\n{}",
            self.describe()
        ))
    }

    /// Returns the committed entries that no disk has, in any file.
    fn entries_without_copy(&self) -> BTreeSet<LogIndex> {
        // A node may rely on a snapshot until it notices the damage.
        let damaged = self.nodes.iter().filter_map(|node| node.damaged_snapshot.as_ref());
        let covered = damaged.map(|snapshot| snapshot.index).max().unwrap_or_default();
        let mut found = Salvage::default();
        for node in &self.nodes {
            let mut disk = node.healthy_copy();
            disk.crash(Crash::LoseUnsynced);
            found.add(&mut disk, node.identity()).expect("a healthy disk can be read");
        }
        let committed = self.properties.committed.positions.iter().copied();
        let missing = committed.filter(|entry| entry.1 > covered && !found.contains(*entry));
        missing.map(|(_, index)| index).collect()
    }
}
