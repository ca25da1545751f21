//! Reasons for a follower's handling of entries, and for the leader's handling of its answer.

use kvraft_consensus::raft::{AppendResult, Message};
use kvraft_core_api::{Effect, Role};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, NodeId, Term};

use super::super::reason::{Entries, Match, Mismatch, Replication, Rest};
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
        (_, Some(removed), Some(added)) => {
            let own = step.old_log.get(removed.first)?.term;
            let leaders = step.log.get(added.first)?.term;
            Replication::Replaces { removed, added, own, leaders }
        }
        (_, Some(removed), None) => {
            let spared = range(entries.last()?.index.next(), removed.first.previous());
            Replication::RemovesWithoutConflict { removed, spared }
        }
        (_, None, Some(added)) => {
            Replication::Appends { added, matched: match_at(step, added.first.previous()) }
        }
        (_, None, None) => match entries.first().zip(entries.last()) {
            Some((first, last)) => Replication::HasEntries {
                entries: Entries { first: first.index, last: last.index },
                rest: rest_after(step, last.index),
            },
            None => Replication::AnswersHeartbeat {
                leader,
                restarts_timer: step.after.role != Role::Learner,
                matched: match_at(step, previous),
            },
        },
    })
}

fn range(first: LogIndex, last: LogIndex) -> Option<Entries> {
    (first <= last).then_some(Entries { first, last })
}

fn match_at(step: &Step, index: LogIndex) -> Match {
    match step.term_at(index) {
        _ if index == LogIndex(0) => Match::Start,
        Some(term) => Match::SameTerm { index, term },
        None => Match::Snapshot { index },
    }
}

/// Explains why the entries after `index` have stayed.
fn rest_after(step: &Step, index: LogIndex) -> Rest {
    if !step.setup.bugs.is(Bug::ShortAppendTruncates) {
        return Rest::NoConflict;
    }
    range(index.next(), step.after.last_index).map_or(Rest::Empty, Rest::Committed)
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
        AppendResult::Conflict { rejected, term, index } if new.next_index < old.next_index => {
            let to = new.next_index;
            let has_term = step.term_at(to.previous()) == Some(term);
            let mismatch = match term {
                Term(0) if to == index => Mismatch::EndsAt { last: index.previous() },
                Term(1..) if has_term && step.term_at(to) != Some(term) => {
                    Mismatch::SharedTerm { term, last: to.previous() }
                }
                Term(1..) if to == index => Mismatch::UnknownTerm { term, first: index },
                _ if to == old.match_index.next() => Mismatch::Confirmed { index: old.match_index },
                _ => Mismatch::Refused { index: rejected },
            };
            Replication::MovesBack { follower, from: old.next_index, to, mismatch }
        }
        _ => Replication::LearnsNothingNew { follower, is_refusal: true },
    }
}
