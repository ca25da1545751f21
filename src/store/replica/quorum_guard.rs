//! The leader's guard against a change of the voters that could never be committed.
//!
//! # The problem
//! The core begins any valid change, and a configuration holds as soon as it is in the log. If too
//! few of the new voters [count](kvraft_consensus::roster), nothing is committed any more, not even
//! a change that would undo this one.
//!
//! # The rule
//! Every change passes [`check`] on its way to the core, whoever has requested it. The evidence is
//! the members' responses to the leader's core:
//!
//! - A member that repairs its log without a core sends messages, but no such response.
//! - A member that recovers says so in its responses.
//! - A member with a full disk answers heartbeats, but lacks committed entries.
//!
//! If the cluster has a quorum, it can therefore always remove a voter that does not count.

use std::time::Duration;

use crate::context::Context;
use kvraft_consensus::roster::{Absence, Change, Member, Roster};
use kvraft_consensus::{Consensus, MembershipChange, Status};
use kvraft_known_bugs::RepairBug;

/// Time after its last message during which a member counts as reachable. The longer of the
/// duration and the number of heartbeats applies.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(1);
const CONTACT_HEARTBEATS: u32 = 3;

/// Reason why a change must not begin.
pub enum Objection {
    /// The leader is new, and a voter's first response may be on its way.
    TooEarly,
    /// The quorum would need one of these voters, which do not count.
    NoQuorum(Vec<Member>),
}

pub fn contact_timeout(cx: &Context<impl Consensus>) -> Duration {
    CONTACT_TIMEOUT.max(cx.options.consensus.heartbeat_interval * CONTACT_HEARTBEATS)
}

/// Describes the members as the leader's core, whose status is `leader`, sees them.
pub fn roster<C: Consensus>(cx: &Context<C>, leader: &Status) -> Roster {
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
            _ => None,
        }
    })
}

/// Checks that the voters that count can commit `changes`. The core refuses all other mistakes.
pub fn check<C: Consensus>(
    cx: &Context<C>,
    core: &C,
    changes: &[MembershipChange],
) -> Result<(), Objection> {
    let status = core.status();
    let has_committed_in_term = core.group_commit().is_some_and(|commit| commit.is_of_this_term);
    if !cx.leads() || !has_committed_in_term || !status.configuration.outgoing.is_empty() {
        return Ok(());
    }
    let before = roster(cx, &status);
    let changes = Vec::from_iter(changes.iter().filter_map(|change| match *change {
        MembershipChange::Promote { node } => Some(Change::Promote(node)),
        MembershipChange::Demote { node } | MembershipChange::Remove { node } => {
            Some(Change::Remove(node))
        }
        MembershipChange::AddLearner { .. } | MembershipChange::Relocate { .. } => None,
    }));
    let after = before.after(changes.iter().copied());
    let absent = Vec::from_iter(after.absent_voters().copied());
    if after == before || absent.is_empty() || before.survives(changes) {
        return Ok(());
    }
    if absent.iter().any(|member| member.absence == Some(Absence::Starting)) {
        return Err(Objection::TooEarly);
    }
    Err(Objection::NoQuorum(absent))
}
