//! Reasons why a node commits entries, or why a leader does not.

use kvraft_consensus::raft::{AppendResult, Message, SnapshotResult};
use kvraft_core_api::{Configuration, Input, Role};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, NodeId};

use super::super::reason::{Commit, Entries, Extent, Tally};
use super::{Step, tally};

pub fn of(step: &Step) -> Option<Commit> {
    let (before, after) = (step.before, step.after);
    let entries = Entries { first: before.commit_index.next(), last: after.commit_index };
    let has_committed = after.commit_index > before.commit_index;
    let follows = before.role != Role::Leader || after.term > before.term;
    if follows || after.leader.is_some_and(|leader| leader != after.id) {
        let is_by_snapshot = after.snapshot_index > before.snapshot_index;
        let learns = || Commit::Learns { entries, extent: extent(step) };
        return (has_committed && !is_by_snapshot).then(learns);
    }
    if !has_committed {
        return hindrance(step);
    }
    // A step that changes the members may commit under the old ones, and then under the new ones.
    let old = holders(step, &before.configuration, entries.last);
    let tally =
        if old.is_majority { old } else { holders(step, &after.configuration, entries.last) };
    let term = step.log.get(entries.last)?.term;
    Some(Commit::Commits { entries, term, own_term: after.term, tally })
}

/// Compares a follower's new commit index with the message that has raised it.
fn extent(step: &Step) -> Extent {
    let Input::Receive { message, .. } = step.input else { return Extent::All };
    let Message::AppendEntries { prev_log_index, entries, leader_commit, .. } = message else {
        return Extent::All;
    };
    let own = step.after;
    let matched = *prev_log_index + entries.len() as u64;
    // A log that ends with an entry of the leader's term matches up to its end.
    if own.commit_index > matched && own.last_term < own.term {
        Extent::PastMatch { matched }
    } else if own.commit_index < *leader_commit {
        Extent::UpToMatch { announced: *leader_commit }
    } else {
        Extent::All
    }
}

/// Returns the follower whose answer has raised its match index, and that index.
fn news(step: &Step) -> Option<(NodeId, LogIndex)> {
    let Input::Receive { from, message } = step.input else { return None };
    let index = match *message {
        Message::AppendEntriesReply { result: AppendResult::Matched(index), .. } => index,
        Message::InstallSnapshotReply {
            result: SnapshotResult::Installed, snapshot_index, ..
        } => snapshot_index,
        _ => return None,
    };
    let is_news = message.term() == Some(step.after.term)
        && index <= step.before.last_index
        && index > step.before.peers.get(from)?.match_index;
    is_news.then_some((*from, index))
}

/// Counts the voters of which the leader knows that they have entry `index` on disk.
fn holders(step: &Step, members: &Configuration, index: LogIndex) -> Tally {
    tally(step, members, |id| match step.before.peers.get(&id) {
        Some(peer) => {
            peer.match_index >= index || news(step).is_some_and(|it| it.0 == id && it.1 >= index)
        }
        None => id == step.after.id && step.after.durable_index >= index,
    })
}

/// Explains why a follower's progress has not let the leader commit.
fn hindrance(step: &Step) -> Option<Commit> {
    let own = step.after;
    let (_, reported) = news(step).filter(|(_, index)| *index > own.commit_index)?;
    let tally_at = |index| holders(step, &own.configuration, index);
    // A majority may have only a part of what this follower has.
    let open = |index: LogIndex| index > own.commit_index && index <= reported;
    let on_majority =
        step.log.entries.iter().rfind(|it| open(it.index) && tally_at(it.index).is_majority);
    let entry = on_majority.or(step.log.get(reported))?;
    let (index, term) = (entry.index, entry.term);
    let tally = tally_at(index);
    // No number of copies commits an entry of an earlier term (section 5.4.2).
    Some(match term < own.term && !step.setup.bugs.is(Bug::CommitOldTerm) {
        true => Commit::EarlierTerm { index, term, own_term: own.term, tally },
        false => Commit::LacksMajority { index, tally },
    })
}
