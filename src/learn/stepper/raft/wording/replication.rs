//! Sentences about entries: their way to the followers, and their commit.

use std::fmt;

use super::super::reason::{Commit, Entries, Extent, Match, Mismatch, Replication, Rest, Tally};
use super::{list, need, reached};
use crate::stepper::frame::Sentence;

pub fn sentence(reason: &Replication) -> Sentence {
    let routine = |text: String| Sentence::routine("replication", text);
    let detail = |text: String| Sentence::detail("replication", text);
    let notable = |text: String| Sentence::notable("replication", text);
    let progress = |text: String| Sentence::routine("progress", text);
    match reason {
        Replication::Heartbeats { to } => {
            routine(format!("sends heartbeats to {}, so that no election starts", list(to)))
        }
        Replication::AnswersHeartbeat { leader, restarts_timer, matched } => {
            let timer = if *restarts_timer { "restarts its timer, and " } else { "" };
            routine(format!("{timer}accepts the heartbeat of leader {leader}: {matched}"))
        }
        Replication::Accepts { index, content } => {
            notable(format!("appends “{content}” to its log, as entry {index}"))
        }
        Replication::LogTooShort { previous, last } => detail(format!(
            "refuses: the message follows entry {previous}, but its log ends at {last}"
        )),
        Replication::TermsDiffer { previous, own, leaders } => detail(format!(
            "refuses: its entry {previous} has term {own}, but the leader's has term {leaders}"
        )),
        Replication::Appends { added, matched } => detail(format!("appends {added}: {matched}")),
        Replication::Replaces { removed, added, own, leaders } => notable(format!(
            "replaces its {removed} with the leader's {added}: its entry {} has term {own}, but \
             the leader's has term {leaders}",
            removed.first
        )),
        Replication::RemovesWithoutConflict { removed, spared } => {
            let spared = spared.map(|it| format!(". It {}", keeps(it))).unwrap_or_default();
            notable(format!(
                "removes {removed}, although nothing conflicts: the rule is off{spared}"
            ))
        }
        Replication::HasEntries { entries, rest } => {
            let rest = match rest {
                Rest::NoConflict => "Nothing conflicts, so it removes nothing".to_owned(),
                Rest::Empty => "No later entry exists that it could remove".to_owned(),
                Rest::Committed(spared) => format!("It {}", keeps(*spared)),
            };
            detail(format!("has {entries} already. {rest}"))
        }
        Replication::LearnsMatch { follower, index } => progress(format!(
            "learns that the log of node {follower} matches its own up to entry {index}"
        )),
        Replication::LearnsNothingNew { follower, is_refusal: false } => {
            progress(format!("learns that node {follower} still follows it"))
        }
        Replication::LearnsNothingNew { follower, is_refusal: true } => {
            progress(format!("learns nothing new from the refusal of node {follower}"))
        }
        Replication::MovesBack { follower, from, to, mismatch } => progress(format!(
            "moves the next index of node {follower} back from {from} to {to}: {mismatch}"
        )),
        Replication::NeedsSnapshot { follower, rejected } => {
            progress(format!("learns that node {follower} lacks its entry {rejected}"))
        }
        Replication::DoesNotLead { sender } => Sentence::detail(
            "state",
            format!("ignores the message: it does not lead node {sender}"),
        ),
    }
}

fn keeps(spared: Entries) -> String {
    format!("keeps {spared} only because it knows of the commit")
}

impl fmt::Display for Match {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Match::Start => f.write_str("no earlier entry has to match"),
            Match::SameTerm { index, term } => {
                write!(
                    f,
                    "its log matches the leader's at entry {index}, where both have term {term}"
                )
            }
            Match::Snapshot { index } => {
                write!(f, "its snapshot covers entry {index}, so the logs match there")
            }
        }
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mismatch::EndsAt { last } => write!(f, "that node's log ends at entry {last}"),
            Mismatch::UnknownTerm { term, first } => {
                write!(f, "that node's conflicting term, {term}, begins at entry {first}")
            }
            Mismatch::SharedTerm { term, last } => {
                write!(
                    f,
                    "that node's conflicting term, {term}, ends at entry {last} in its own log"
                )
            }
            Mismatch::Confirmed { index } => {
                write!(f, "that node has confirmed entry {index}, and refuses a later one")
            }
            Mismatch::Refused { index } => write!(f, "that node lacks its entry {index}"),
        }
    }
}

/// Names the majority of a tally as the subject of "to have".
fn has(tally: &Tally) -> String {
    let verb = if tally.members.outgoing.is_empty() { "has" } else { "have" };
    format!("{} {verb}", reached(tally))
}

pub fn commit(reason: &Commit) -> Sentence {
    match reason {
        Commit::Commits { entries, term, own_term, tally } => {
            let origin = if term == own_term {
                format!("its own term {term}")
            } else {
                format!("the earlier term {term}; the rule is off")
            };
            let why = format!("{} entry {}, of {origin}", has(tally), entries.last);
            Sentence::notable("safety", format!("commits {entries}: {why}"))
        }
        Commit::EarlierTerm { index, term, own_term, tally } => {
            let although = if tally.is_majority {
                format!(", although {} it", has(tally))
            } else {
                String::new()
            };
            let why = format!(
                "it is from term {term}, and a leader counts copies only for its own term, \
                 {own_term}"
            );
            Sentence::detail("safety", format!("does not commit entry {index}{although}: {why}"))
        }
        Commit::LacksMajority { index, tally } => {
            let why = format!(
                "it has the confirmation of {}, and {}",
                list(&tally.agreeing),
                need(tally)
            );
            Sentence::detail("safety", format!("cannot commit entry {index} yet: {why}"))
        }
        Commit::Announces { to } => {
            Sentence::detail("commit_index", format!("tells {} its new commit index", list(to)))
        }
        Commit::Learns { entries, extent } => {
            let why = match extent {
                Extent::All => ", which the leader has committed".to_owned(),
                Extent::UpToMatch { announced } => format!(
                    ": the leader has committed entry {announced}, but the logs are known to \
                     match only up to entry {}",
                    entries.last
                ),
                Extent::PastMatch { matched } => format!(
                    ", although the logs are known to match only up to entry {matched}: the rule \
                     is off"
                ),
            };
            Sentence::detail("commit_index", format!("applies {entries}{why}"))
        }
    }
}
