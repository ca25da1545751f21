//! Reasons for one step of a Raft core.
//!
//! The core's effects and its new state give each decision. This module only collects the facts
//! behind it, so the reasons stay true when a rule is switched off.

mod commit;
mod election;
mod read;
mod replication;

use kvraft_consensus::raft::{Message, Raft, SnapshotResult, quorum};
use kvraft_core_api::{Configuration, Effect, Input, Refusal, Role};
use kvraft_types::NodeId;
use kvraft_types::known_bugs::Bug;

use super::reason::{
    Commit, Election, Nodes, Other, Part, Pending, Read, Reason, Replication, Snapshot, Tally,
};
use crate::stepper::entry_text::content;
use crate::stepper::stepped_core::Transition;

type Step<'a> = Transition<'a, Raft>;

/// Returns the reasons in the order in which the core has acted on them.
pub fn reasons(step: &Step) -> Vec<Reason> {
    let is_rejected = step.effects.iter().any(|it| matches!(it, Effect::PeerRejected { .. }));
    let cause = if is_rejected { None } else { input(step) };
    let effects = step.effects.iter().filter_map(|it| effect(step, it));
    // A new entry comes before the members and the commit that follow from it.
    let (accepted, effects): (Vec<_>, Vec<_>) =
        effects.partition(|it| matches!(it, Reason::Replication(Replication::Accepts { .. })));
    let causes = [
        newer_term(step),
        election::giving_up(step).map(Reason::from),
        cause,
        read::held(step).map(Reason::from),
    ];
    let changes = [
        commit::of(step).map(Reason::from),
        end_of_joint_phase(step),
        new_members(step),
        election::candidacy(step).map(Reason::from),
        election::new_role(step).map(Reason::from),
    ];
    let causes = causes.into_iter().flatten().chain(accepted);
    causes.chain(changes.into_iter().flatten()).chain(effects).collect()
}

/// Counts the voters among `members` for which `agrees` holds.
fn tally(step: &Step, members: &Configuration, agrees: impl Fn(NodeId) -> bool) -> Tally {
    let voters = Nodes::from_iter(members.voters.union(&members.outgoing).copied());
    let own = step.after.id;
    Tally {
        awaits_disk: voters.contains(&own) && !agrees(own),
        agreeing: voters.into_iter().filter(|id| agrees(*id)).collect(),
        is_majority: quorum::quorum(members, agrees),
        members: members.clone(),
    }
}

fn recipients(step: &Step, is_wanted: fn(&Message) -> bool) -> Nodes {
    step.sent().filter(|(_, message)| is_wanted(message)).map(|(to, _)| to).collect()
}

fn input(step: &Step) -> Option<Reason> {
    let (before, after) = (step.before, step.after);
    Some(match step.input {
        Input::Receive { from, message } => receive(step, *from, message)?,
        Input::Elapsed => timer(step)?,
        Input::Campaign => election::campaign(step)?.into(),
        Input::LeaderExited { .. } => Election::ShortensTimeout.into(),
        Input::Propose(_) if step.effects.is_empty() => Other::HoldsWrite.into(),
        Input::Transfer { .. } if after.transfer_to != before.transfer_to => {
            let waits_for_log = !step.setup.bugs.is(Bug::TransferToLagging);
            Other::Transfers { to: after.transfer_to?, waits_for_log }.into()
        }
        Input::SnapshotSaved { index } => Snapshot::Saves { index: *index }.into(),
        _ => return None,
    })
}

fn timer(step: &Step) -> Option<Reason> {
    let to = recipients(step, |it| matches!(it, Message::AppendEntries { .. }));
    if step.before.role == Role::Leader {
        return match step.has_timer_expired() {
            _ if to.is_empty() => None,
            true => Some(Replication::Heartbeats { to }.into()),
            false => Some(Commit::Announces { to }.into()),
        };
    }
    if step.has_timer_expired() {
        return Some(election::timeout(step).into());
    }
    if let Some(leader) = recipients(step, |it| matches!(it, Message::ReadIndex { .. })).pop_first()
    {
        return Some(Read::AsksAgain { leader }.into());
    }
    let to = recipients(step, |_| true);
    (!to.is_empty()).then(|| Election::RepeatsRequests { to }.into())
}

fn receive(step: &Step, from: NodeId, message: &Message) -> Option<Reason> {
    // The cores of a lesson measure nothing, so only a recovery's messages have no term.
    let Some(theirs) = message.term() else {
        return Some(Other::ChecksForLoss { sender: from }.into());
    };
    let own = step.before.term;
    let has_effect = |is_wanted: fn(&Effect<Raft>) -> bool| step.effects.iter().any(is_wanted);
    Some(match *message {
        Message::PreVote { .. } | Message::RequestVote { .. } => {
            election::answer(step, from, message)?.into()
        }
        Message::PreVoteReply { .. } if theirs <= own => {
            election::count(step, from, message)?.into()
        }
        _ if theirs < own => {
            let replies = step.sent().next().is_some();
            Other::OlderTerm { sender: from, theirs, own, replies }.into()
        }
        Message::AppendEntries { .. } => replication::append(step, from, message)?.into(),
        Message::InstallSnapshot { snapshot_index: index, offset, .. } => {
            let part = if has_effect(|it| matches!(it, Effect::WriteSnapshot { .. })) {
                Part::Stored
            } else if step.after.commit_index >= index {
                Part::Needless
            } else {
                Part::OutOfOrder
            };
            Snapshot::GetsPart { index, offset, part }.into()
        }
        Message::TimeoutNow { .. } => Other::IsAskedToTakeOver { leader: from }.into(),
        Message::ReadIndexReply { .. }
            if has_effect(|it| matches!(it, Effect::ServeRead { .. })) =>
        {
            return None;
        }
        Message::ReadIndexReply { .. } => Read::IgnoresAnswer { from }.into(),
        // The newer term is all that the node takes from such a message.
        _ if theirs > own => return None,
        Message::RequestVoteReply { .. } => election::count(step, from, message)?.into(),
        Message::ReadIndex { .. } if step.before.role == Role::Leader => {
            Read::IsAsked { follower: from }.into()
        }
        _ if !step.before.peers.contains_key(&from) => {
            Replication::DoesNotLead { sender: from }.into()
        }
        Message::AppendEntriesReply { result, .. } => {
            replication::progress(step, from, result).into()
        }
        Message::InstallSnapshotReply { result: SnapshotResult::Received { bytes }, .. } => {
            Snapshot::LearnsProgress { follower: from, bytes }.into()
        }
        Message::InstallSnapshotReply { snapshot_index: index, .. } => {
            Snapshot::LearnsInstalled { follower: from, index }.into()
        }
        _ => return None,
    })
}

fn newer_term(step: &Step) -> Option<Reason> {
    let (before, after) = (step.before, step.after);
    let Input::Receive { message, .. } = step.input else { return None };
    // A node that is asked to take over adopts the sender's term, and then starts its own.
    let term = if after.elections_started > before.elections_started {
        message.term()?
    } else {
        after.term
    };
    let was_leader = before.role == Role::Leader;
    (term > before.term).then(|| Other::NewerTerm { term, was_leader }.into())
}

fn end_of_joint_phase(step: &Step) -> Option<Reason> {
    let (before, after) = (step.before, step.after);
    let has_left = before.role == Role::Leader
        && after.term == before.term
        && after.commit_index > before.commit_index
        && !before.configuration.outgoing.is_empty()
        && after.configuration.outgoing.is_empty();
    has_left.then(|| Other::LeavesJointPhase { index: after.last_index }.into())
}

fn new_members(step: &Step) -> Option<Reason> {
    let members = &step.after.configuration;
    let is_new = *members != step.before.configuration && !members.voters.is_empty();
    let is_leader = step.after.role == Role::Leader;
    is_new.then(|| Other::UsesMembers { members: members.clone(), is_leader }.into())
}

fn effect(step: &Step, effect: &Effect<Raft>) -> Option<Reason> {
    let is_request = matches!(
        step.input,
        Input::Propose(_)
            | Input::Read { .. }
            | Input::Transfer { .. }
            | Input::ChangeMembership { .. }
    );
    Some(match effect {
        Effect::Accepted { index, .. } => {
            Replication::Accepts { index: *index, content: content(step.log.get(*index)?) }.into()
        }
        Effect::ServeRead { at, .. } => {
            Read::Confirmed { index: *at, by: read::confirmation(step, *at) }.into()
        }
        Effect::Send { to, message: Message::ReadIndexReply { at, .. }, .. } => {
            Read::Tells { follower: *to, index: *at, by: read::confirmation(step, *at) }.into()
        }
        Effect::Refuse { why: Refusal::NotLeader { .. }, .. } if !is_request => {
            Other::AbandonsRequest.into()
        }
        Effect::Refuse { why: Refusal::ChangeUnderWay, .. } => {
            Other::RefusesWhile(pending_work(step)).into()
        }
        Effect::Refuse { why, .. } => Other::Refuses(why.clone()).into(),
        Effect::ReadSnapshot { to, offset: 0, .. } => Snapshot::Sends { follower: *to }.into(),
        Effect::InstallSnapshot { index } => Snapshot::Installs { index: *index }.into(),
        Effect::Compact { to } => Snapshot::Discards { to: *to }.into(),
        Effect::PeerRejected { from, why } => {
            Other::Invalid { sender: *from, why: why.to_string() }.into()
        }
        _ => return None,
    })
}

fn pending_work(step: &Step) -> Pending {
    if step.before.transfer_to.is_some() {
        Pending::Transfer
    } else if has_committed_own_entry(step) {
        Pending::Change
    } else {
        Pending::OwnEntry
    }
}

fn has_committed_own_entry(step: &Step) -> bool {
    step.term_at(step.after.commit_index) == Some(step.after.term)
}
