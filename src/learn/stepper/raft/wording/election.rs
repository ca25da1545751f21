//! Sentences about timeouts, votes and new roles.

use std::fmt;

use super::super::reason::{Ballot, Election, LastEntry, Loyalty, Objection, Trigger};
use super::{list, need, reached};
use crate::stepper::frame::Sentence;

pub fn sentence(reason: &Election) -> Sentence {
    let notable = |text: String| Sentence::notable("election", text);
    let text = match reason {
        Election::TimesOut { round: None } => "times out: it has not heard from a leader".into(),
        Election::TimesOut { round: Some(ballot) } => {
            format!("times out: it has no majority of {ballot}s")
        }
        Election::RepeatsRequests { to } => {
            format!("asks {} again: it still lacks a majority", list(to))
        }
        Election::ShortensTimeout => "shortens its timeout: its leader seems to have exited".into(),
        Election::AlreadyLeads => "starts no election: it leads already".into(),
        Election::IsNoVoter => {
            return Sentence::detail("membership", "starts no election: it is not a voter");
        }
        Election::RespectsLease => {
            let text = "starts no election: a leader's lease may depend on it";
            return Sentence::detail("read_index", text);
        }
        Election::AsksForPreVotes { term } => {
            let stays = format!("stays in term {term} until a majority would");
            return notable(format!("asks who would vote for it, and {stays}"));
        }
        Election::BecomesCandidate { term, is_alone, trigger } => {
            let when = match trigger {
                Trigger::Timeout => "after its timeout",
                Trigger::PreVotes => "with a majority of pre-votes",
                Trigger::Request => "on request",
            };
            let asks = if *is_alone { "" } else { " and asks for votes" };
            return notable(format!(
                "becomes a candidate in term {term} {when}. It votes for itself{asks}"
            ));
        }
        Election::Leads { term, no_op, tally } => {
            return notable(format!(
                "leads term {term} with the votes of {}, and begins it with the no-op entry \
                 {no_op}",
                reached(tally)
            ));
        }
        Election::Grants { ballot, term, candidate, theirs, own } => {
            let logs = comparison(*theirs, *own);
            match ballot {
                Ballot::PreVote => {
                    format!("would vote for node {candidate}: it hears no leader, and {logs}")
                }
                Ballot::Vote => {
                    format!(
                        "votes for node {candidate}: its vote in term {term} is free, and {logs}"
                    )
                }
            }
        }
        Election::RepeatsVote { candidate, term } => {
            format!("repeats its answer: it has voted for node {candidate} in term {term}")
        }
        Election::Refuses { ballot, candidate, objection: why } => {
            format!("refuses node {candidate} its {ballot}: {}", objection(why))
        }
        Election::IgnoresCandidate { candidate, loyalty } => {
            format!("ignores the candidate {candidate}: {loyalty}")
        }
        Election::Counts { ballot, from, is_granted, tally } => {
            let news = if *is_granted { "gets" } else { "is denied" };
            let agreeing = list(&tally.agreeing);
            let result = if tally.is_majority {
                format!("It has {}", reached(tally))
            } else {
                format!("It has the support of {agreeing}, and {}", need(tally))
            };
            format!("{news} the {ballot} of node {from}. {result}")
        }
        Election::IgnoresLateAnswer { ballot, from } => {
            format!("ignores the answer of node {from}: that round of {ballot}s is over")
        }
        Election::GivesUp { leader } => format!("follows node {leader}, which has won this term"),
        Election::LosesQuorum => {
            return notable("steps down: no majority has answered for an election timeout".into());
        }
        Election::Leaves => {
            let text =
                "steps down: the new members are committed, and it is not among their voters";
            return Sentence::notable("membership", text);
        }
    };
    Sentence::detail("election", text)
}

/// Compares a candidate's log with a voter's. The length decides only between equal terms.
fn comparison(theirs: LastEntry, own: LastEntry) -> String {
    if theirs == own {
        return format!("both logs end with entry {} of term {}", own.index, own.term);
    }
    if theirs.term == own.term {
        return format!(
            "both logs end in term {}, the candidate's at entry {} and its own at {}",
            own.term, theirs.index, own.index
        );
    }
    let age = if theirs.term < own.term { "older" } else { "newer" };
    format!("the candidate's last term, {}, is {age} than its own, {}", theirs.term, own.term)
}

fn objection(objection: &Objection) -> String {
    match objection {
        Objection::OlderTerm { theirs, own } => {
            format!("the candidate's term, {theirs}, is older than its own, {own}")
        }
        Objection::HasVoted { node, term } => {
            format!("it has already voted for node {node} in term {term}")
        }
        Objection::OlderLog { theirs, own } => comparison(*theirs, *own),
        Objection::Loyal(loyalty) => loyalty.to_string(),
        Objection::IsNoVoter => "it does not consider itself a voter".to_owned(),
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Ballot::Vote { "vote" } else { "pre-vote" })
    }
}

impl fmt::Display for Loyalty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Loyalty::Leads => "it is the leader itself",
            Loyalty::HeardLeader => {
                "it has heard from a leader within the shortest election timeout"
            }
            Loyalty::HeardLeaderOrStarted => {
                "it has started or heard from a leader within the shortest election timeout, so a \
                 lease may depend on it"
            }
        })
    }
}
