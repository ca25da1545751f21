//! Reasons for a follower's handling of entries, and for the leader's handling of its answer.

use kvraft_consensus::raft::{AppendResult, Message};
use kvraft_consensus::{Effect, Role};
use kvraft_types::{NodeId, Term};

use super::super::reason::{Entries, Replication};
use super::Step;

pub fn append(step: &Step, leader: NodeId, request: &Message) -> Option<Replication> {
    let Message::AppendEntries { prev_log_index, prev_log_term, entries, .. } = request else {
        return None;
    };
    let result = step.sent().find_map(|(_, message)| match message {
        Message::AppendEntriesReply { result, .. } => Some(*result),
        _ => None,
    })?;
    let write = step.effects.iter().find_map(|effect| match effect {
        Effect::Persist(write) => Some(write),
        _ => None,
    });
    let (previous, last) = (*prev_log_index, step.after.last_index);
    let removed = write.and_then(|it| it.truncate_from);
    let removed = removed.map(|first| Entries { first, last: step.before.last_index });
    let added = write.and_then(|it| it.entries.first()).map(|it| Entries { first: it.index, last });
    Some(match (result, removed, added) {
        (AppendResult::Conflict { term: Term(0), .. }, ..) => {
            Replication::LogTooShort { previous, last }
        }
        (AppendResult::Conflict { term, .. }, ..) => {
            Replication::TermsDiffer { previous, own: term, leaders: *prev_log_term }
        }
        (_, Some(removed), Some(added)) => Replication::Replaces { removed, added },
        (_, Some(removed), None) => Replication::RemovesWithoutConflict { removed },
        (_, None, Some(added)) => Replication::Appends { added, previous: added.first.previous() },
        (_, None, None) => match entries.first().zip(entries.last()) {
            Some((first, last)) => Replication::HasEntries {
                entries: Entries { first: first.index, last: last.index },
            },
            None => {
                let restarts_timer = step.after.role != Role::Learner;
                Replication::AnswersHeartbeat { leader, restarts_timer }
            }
        },
    })
}

/// Explains what a leader learns from the answer of one of its followers.
pub fn progress(step: &Step, follower: NodeId, result: AppendResult) -> Replication {
    let old = &step.before.peers[&follower];
    let new = step.after.peers.get(&follower).unwrap_or(old);
    match result {
        AppendResult::Matched(index) if index > old.match_index => {
            Replication::LearnsMatch { follower, index }
        }
        AppendResult::Matched(_) => Replication::LearnsNothingNew { follower, is_refusal: false },
        AppendResult::Conflict { rejected, .. }
            if new.state != old.state && new.state != "probe" =>
        {
            Replication::NeedsSnapshot { follower, rejected }
        }
        AppendResult::Conflict { .. } if new.next_index < old.next_index => {
            Replication::MovesBack { follower, from: old.next_index, to: new.next_index }
        }
        _ => Replication::LearnsNothingNew { follower, is_refusal: true },
    }
}
