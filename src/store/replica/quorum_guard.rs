//! The leader's guard against a change of the voters that could never be committed.
//!
//! # The problem
//! The core begins any valid change, and a configuration holds as soon as it is in the log. If too
//! few of the new voters [count](kvraft_core_api::roster), nothing is committed any more, not even
//! a change that would undo this one.
//!
//! # The rule
//! Every change passes the [`QuorumGuard`] on its way to the core, whoever has requested it. The
//! evidence is the members' responses to the leader's core:
//!
//! - A member that repairs its log without a core sends messages, but no such response.
//! - A member that recovers says so in its responses.
//! - A member with a full disk answers heartbeats, but lacks committed entries.
//! - A member may have died a moment ago. So the change waits for responses that arrive after it,
//!   which takes at most one heartbeat interval and a round trip.
//!
//! If the cluster has a quorum, it can therefore always remove a voter that does not count.

use std::time::Duration;

use crate::context::Context;
use kvraft_core_api::roster::{Absence, Change, Member, Roster};
use kvraft_core_api::{Consensus, Input, MembershipChange, Status};
use kvraft_types::known_bugs::{Bug, EnabledBug, RepairBug};
use kvraft_types::{Instant, RequestId};

/// Time after its last message during which a member counts as reachable. The longer of the
/// duration and the number of heartbeats applies.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const CONTACT_HEARTBEATS: u32 = 3;

/// Reason why a change does not begin now.
pub enum Objection {
    /// The guard keeps the change until more voters have responded.
    Held,
    /// The guard keeps another change.
    Busy,
    /// The quorum would need one of these voters, which do not count.
    NoQuorum(Vec<Member>),
}

#[derive(Default)]
pub struct QuorumGuard {
    held: Option<HeldChange>,
}

struct HeldChange {
    ticket: RequestId,
    changes: Vec<MembershipChange>,
    since: Instant,
}

pub fn contact_timeout(cx: &Context<impl Consensus>) -> Duration {
    CONTACT_TIMEOUT.max(cx.options.consensus.heartbeat_interval * CONTACT_HEARTBEATS)
}

/// Describes the members as the leader's core, whose status is `leader`, sees them. A member whose
/// response is due, but has not arrived `since` that time, is [`Absence::Starting`].
pub fn roster<C: Consensus>(cx: &Context<C>, leader: &Status, since: Instant) -> Roster {
    let is_recent = |time| cx.now.since(time) <= contact_timeout(cx);
    let counts_recovering = cx.options.consensus.bugs.is(RepairBug::RemovalCountsRecoveringVoter);
    Roster::new(C::FAULT_MODEL, &leader.configuration, |node| {
        // The leader is not among its peers.
        let peer = leader.peers.get(&node)?;
        let is_long_behind = !peer.behind_since.is_none_or(is_recent);
        match peer.last_heard {
            None if !is_long_behind => Some(Absence::Starting),
            heard if !heard.is_some_and(is_recent) => Some(Absence::Silent),
            _ if peer.is_recovering && !counts_recovering => Some(Absence::Repairing),
            _ if is_long_behind && peer.match_index < leader.commit_index => Some(Absence::Behind),
            heard => (heard < Some(since)).then_some(Absence::Starting),
        }
    })
}

impl QuorumGuard {
    /// Checks that the voters that count can commit `changes`. The core refuses all other mistakes.
    pub fn check<C: Consensus>(
        &mut self,
        cx: &Context<C>,
        core: &C,
        ticket: RequestId,
        changes: &[MembershipChange],
    ) -> Result<(), Objection> {
        let since = match self.held.take_if(|held| held.ticket == ticket) {
            Some(held) => held.since,
            None if self.held.is_some() => return Err(Objection::Busy),
            None if would_hide_bug(cx.options.consensus.bugs) => Instant::default(),
            None => cx.now,
        };
        let status = core.status();
        let has_committed_in_term =
            core.group_commit().is_some_and(|commit| commit.is_of_this_term);
        if !cx.leads() || !has_committed_in_term || !status.configuration.outgoing.is_empty() {
            return Ok(());
        }
        let of_voters = || changes.iter().filter_map(change_of_voters);
        let roster = roster(cx, &status, since);
        let after = roster.after(of_voters());
        if after == roster || after.absent_voters().count() == 0 || roster.survives(of_voters()) {
            return Ok(());
        }
        let at_best = after.after_return(|absence| absence == Absence::Starting);
        if !at_best.has_quorum() && at_best.absent_voters().count() > 0 {
            return Err(Objection::NoQuorum(at_best.absent_voters().copied().collect()));
        }
        self.held = Some(HeldChange { ticket, changes: changes.to_vec(), since });
        Err(Objection::Held)
    }

    /// Sends the held change on its way to the core again.
    pub fn retry(&self, cx: &mut Context<impl Consensus>) {
        if let Some(HeldChange { ticket, changes, .. }) = &self.held {
            cx.inputs
                .push_back(Input::ChangeMembership { ticket: *ticket, changes: changes.clone() });
        }
    }
}

/// True for the known bugs of the core that need a change which begins on a leader without a
/// quorum. The wait for responses would hide them.
fn would_hide_bug(bugs: EnabledBug) -> bool {
    bugs.is(Bug::SingleServerChange)
        || bugs.is(Bug::JointIgnoresOld)
        || bugs.is(Bug::TruncationKeepsConfiguration)
        || bugs.is(Bug::LearnerRefusesVote)
}

fn change_of_voters(change: &MembershipChange) -> Option<Change> {
    match *change {
        MembershipChange::Promote { node } => Some(Change::Promote(node)),
        MembershipChange::Demote { node } | MembershipChange::Remove { node } => {
            Some(Change::Remove(node))
        }
        MembershipChange::AddLearner { .. } | MembershipChange::Relocate { .. } => None,
    }
}
