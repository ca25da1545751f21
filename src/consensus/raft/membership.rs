//! Cluster membership changes (§6; dissertation chapter 4).
//!
//! # Problem
//! Elections and commits need a majority of the voters, so all servers must agree on who the voters
//! are. Yet servers are added and removed while the cluster is running.
//!
//! # Rule
//! The *configuration* (the set of members) is stored in the log. A new cluster's log begins with
//! one. Each server uses the latest configuration in its log, whether or not the entry is
//! committed. If the entry is removed, the previous configuration applies again
//! (`Log::configuration`).
//!
//! A change of voters takes two entries (**joint consensus**). While C_old,new is in effect,
//! elections and commits require separate majorities of the old and of the new voters:
//!
//! ```text
//!        C_old       C_old,new: a majority of each              C_new
//!   ─────────────┬──────────────────────────────────┬───────────────────┬─────────────
//!                │                                  │                   │
//!            C_old,new                          committed:          committed:
//!            appended                         C_new appended       removed leader steps down
//! ```
//!
//! The old voters can decide alone until C_old,new is committed. The new voters can decide alone
//! once C_new is appended. At no time can both decide independently. One change can add and remove
//! any number of voters. A change of learners or of addresses takes only one entry, because it does
//! not affect majorities.
//!
//! A change begins only when the previous one is committed, *and* the leader has committed an entry
//! of its own term. Without the second condition, the dissertation's changes of one server at a
//! time can lose committed entries (a bug found in 2015). This implementation does not use those
//! changes, but keeps the condition.
//!
//! A new server joins as a **learner**: it receives the log, but has no vote until it has caught
//! up.
//!
//! A leader that is not in C_new manages a cluster that does not include itself until C_new is
//! committed. It does not count itself in majorities. It then asks the most advanced voter to start
//! an election, and steps down.
//!
//! # What can go wrong
//! - Each server reads the members from its own file, and the files differ. S1 and S2 are a
//!   majority of {S1, S2, S3}, and S3, S4 and S5 are a majority of {S1 … S5}. Both elect a leader
//!   in the same term.
//! - Servers switch to a new configuration at different times. While some use the old one and
//!   others the new one, each configuration can have a majority of its own (figure 10).
//! - A new server has an empty log, and a vote. If a cluster of three adds it and loses another
//!   server, it cannot commit entries until the new server has caught up.
//! - A removed server receives no heartbeats, and starts elections. Pre-vote and loyalty keep it
//!   from disturbing the cluster ([`election`](super::election)).
//! - A new leader removes a configuration that was in effect but not committed.
//!
//! # Details
//! Servers respond to requests from any server, whether or not it is in their own configuration,
//! because that may be outdated. For the same reason a server votes even if it does not know that
//! it is a voter.
//!
//! A server that its latest configuration does not name can still become a candidate, as long as it
//! does not know that this configuration is committed: it may be the only server that can win
//! ([`election`](super::election)).
//!
//! C_new is appended only after C_old,new is committed, and a change begins only after the previous
//! one has ended. So a log never ends with *two* uncommitted configurations. (The log could handle
//! that, because each configuration is removed with its entry.)
//!
//! A removed server receives no further messages, and often does not learn of its removal. It asks
//! for pre-votes forever, without success, until an operator stops it.
//!
//! A server that gets a vote must have caught up *at that time* ([`progress`](super::progress)),
//! whatever else the same request changes.
//!
//! # Scripts
//! - Both majorities: `a_change_of_members_needs_both_majorities` (figures 10 and 11);
//!   `museum_joint_ignores_old` commits with the new majority alone.
//! - First commit of the term: `a_change_waits_for_the_term_to_open`; `museum_single_server_change`
//!   shows the bug found in 2015.
//! - Latest configuration in the log: `a_change_rolls_back_with_its_entry`;
//!   `museum_truncation_keeps_configuration`.
//! - Votes of servers that do not know that they are voters:
//!   `a_promoted_learner_that_does_not_know_votes`; `museum_learner_refuses_vote` leaves the group
//!   without a leader forever.
//! - Catching up: `a_learner_is_promoted_when_it_has_caught_up`,
//!   `a_learner_that_died_after_catching_up_gets_no_vote`,
//!   `who_is_added_and_promoted_at_once_gets_no_vote`.
//! - Removal: `the_leader_is_removed`, `a_removed_leader_may_still_be_needed`,
//!   `a_removed_server_disturbs_nobody`.

use super::message::Message;
use super::progress::Progress;
use super::state::Raft;
use crate::{Configuration, Consensus, Entry, MembershipChange, Payload, Refusal};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, NodeId, RequestId};

impl Raft {
    /// Handles a request to change the members.
    pub(super) fn change_membership(
        &mut self,
        now: Instant,
        ticket: RequestId,
        changes: &[MembershipChange],
    ) {
        match self.changed_configuration(now, changes) {
            Ok(next) => {
                self.append_next(ticket, Payload::Configuration(next));
                self.members_changed(now);
            }
            Err(why) => self.refuse(ticket, why),
        }
    }

    /// Returns the first configuration of the change.
    fn changed_configuration(
        &self,
        now: Instant,
        changes: &[MembershipChange],
    ) -> Result<Configuration, Refusal> {
        let Some(leader) = self.leading() else {
            return Err(Refusal::NotLeader { leader: self.leader() });
        };
        let current = self.log.configuration();
        // Two changes at once could have majorities that do not overlap (§6).
        let is_previous_change_over =
            self.log.configuration_index() <= self.commit_index && current.outgoing.is_empty();
        // A deposed leader may have begun a change that this one lacks. The first commit of this
        // term keeps that change from ever being committed (dissertation §4.1, errata).
        let has_committed_in_term = leader.first_of_term <= self.commit_index;
        let may_begin =
            is_previous_change_over && has_committed_in_term && leader.transfer.is_none();
        if !may_begin && !self.has_bug(Bug::SingleServerChange) {
            return Err(Refusal::ChangeUnderWay);
        }

        let mut next = apply_changes(current, changes).map_err(Refusal::Invalid)?;
        // A new voter that lags would hold up commits (dissertation §4.2.1). This includes servers
        // that the same request adds and promotes.
        let limit = self.longest_election_timeout();
        let is_behind = |node: &&NodeId| {
            !leader.progress.get(node).is_some_and(|progress| progress.has_caught_up(now, limit))
        };
        if let Some(node) = next.voters.difference(&current.voters).find(is_behind) {
            return Err(Refusal::NotCaughtUp { node: *node });
        }

        if self.has_bug(Bug::SingleServerChange) || self.has_bug(Bug::JointIgnoresOld) {
            return Ok(next);
        }
        // Servers switch at different times. So the old voters must agree to everything until no
        // leader can be elected without the new ones (§6, figure 10).
        if next.voters != current.voters {
            next.outgoing = current.voters.clone();
            // Members that leave must be reachable until C_new is committed.
            for (id, address) in &current.addresses {
                if next.outgoing.contains(id) {
                    next.addresses.entry(*id).or_insert_with(|| address.clone());
                }
            }
        }
        Ok(next)
    }

    /// Updates the set of followers after the configuration has changed.
    pub(super) fn members_changed(&mut self, now: Instant) {
        let others = self.others();
        let last = self.log.last_index();
        let Some(leader) = self.leading_mut() else { return };
        leader.progress.retain(|id, _| others.contains(id));
        for id in others {
            leader.progress.entry(id).or_insert_with(|| Progress::new(now, last));
        }
        self.replicate(now);
        self.advance_commit(now);
        // A leader that is now the only voter gets no response that would end its round of reads.
        self.confirm_reads(now);
    }

    /// Takes the next step of a change after a configuration is committed.
    pub(super) fn advance_membership_change(&mut self, now: Instant) {
        let Some(leader) = self.leading() else { return };
        // Until C_old,new is committed, the old voters could still elect a leader alone (§6).
        let is_committed = self.log.configuration_index() <= self.commit_index;
        let has_committed_in_term = leader.first_of_term <= self.commit_index;
        if !is_committed || !has_committed_in_term {
            return;
        }
        let current = self.log.configuration();
        let is_joint = !current.outgoing.is_empty();
        if is_joint {
            let mut next = current.clone();
            next.outgoing.clear();
            let members = next.members();
            next.addresses.retain(|id, _| members.contains(id));
            let index = self.log.last_index().next();
            self.append(Entry { term: self.term(), index, payload: Payload::Configuration(next) });
            self.members_changed(now);
        } else if !current.voters.contains(&self.id()) {
            // C_new is committed, so the others no longer need this leader (§6).
            self.leave(now);
        }
    }

    /// Hands over the leadership and steps down, without waiting for the successor.
    pub(super) fn leave(&mut self, now: Instant) {
        let term = self.term();
        // The heartbeats tell the others what is committed, such as this leader's removal.
        self.send_heartbeats();
        if let Some(to) = self.best_successor(now) {
            self.send(to, Message::TimeoutNow { term });
        }
        self.become_follower(now, term, None);
    }
}

/// Applies all `changes` to `current`, without the joint configuration.
fn apply_changes(
    current: &Configuration,
    changes: &[MembershipChange],
) -> Result<Configuration, String> {
    let mut next = current.clone();
    if changes.is_empty() {
        return Err("no change was requested".into());
    }
    let is_member = |next: &Configuration, node: &NodeId| {
        next.voters.contains(node) || next.learners.contains(node)
    };
    for change in changes {
        match change {
            MembershipChange::AddLearner { node, .. } if node.0 == 0 => {
                return Err("0 is not a valid node id".into());
            }
            MembershipChange::AddLearner { node, .. } if is_member(&next, node) => {
                return Err(format!("node {node} is already a member"));
            }
            MembershipChange::AddLearner { node, address } => {
                next.learners.insert(*node);
                next.addresses.insert(*node, address.clone());
            }
            MembershipChange::Promote { node } if next.learners.remove(node) => {
                next.voters.insert(*node);
            }
            MembershipChange::Promote { node } => {
                return Err(format!("node {node} is not a learner"));
            }
            MembershipChange::Demote { node } if next.voters.remove(node) => {
                next.learners.insert(*node);
            }
            MembershipChange::Demote { node } => return Err(format!("node {node} is not a voter")),
            MembershipChange::Remove { node } if is_member(&next, node) => {
                next.voters.remove(node);
                next.learners.remove(node);
                next.addresses.remove(node);
            }
            MembershipChange::Relocate { node, address } if is_member(&next, node) => {
                next.addresses.insert(*node, address.clone());
            }
            MembershipChange::Remove { node } | MembershipChange::Relocate { node, .. } => {
                return Err(format!("node {node} is not a member"));
            }
        }
    }
    if next.voters.is_empty() {
        return Err("the cluster needs at least one voter".into());
    }
    if next == *current {
        return Err("the request changes nothing".into());
    }
    Ok(next)
}

#[cfg(test)]
mod tests;
