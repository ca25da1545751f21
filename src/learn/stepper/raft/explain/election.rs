//! Reasons for timeouts, votes and new roles.

use kvraft_consensus::raft::Message;
use kvraft_core_api::{Input, Role};
use kvraft_types::NodeId;

use super::super::reason::{Ballot, Election, LastEntry, Loyalty, Objection, Tally, Trigger};
use super::{Step, tally};

pub fn timeout(step: &Step) -> Election {
    let round = match step.before.role {
        Role::PreCandidate => Some(Ballot::PreVote),
        Role::Candidate => Some(Ballot::Vote),
        _ => None,
    };
    Election::TimesOut { round }
}

/// Explains a request to start an election, which also stands for a timeout without pre-votes.
pub fn campaign(step: &Step) -> Option<Election> {
    if step.after.term > step.before.term {
        return step.has_timer_expired().then(|| timeout(step));
    }
    let members = &step.after.configuration;
    let has_vote = members.voters.union(&members.outgoing).any(|id| *id == step.after.id);
    Some(match step.after.role {
        Role::Leader => Election::AlreadyLeads,
        _ if !has_vote => Election::IsNoVoter,
        _ => Election::RespectsLease,
    })
}

/// Explains the answer to a request for a vote or a pre-vote.
pub fn answer(step: &Step, candidate: NodeId, request: &Message) -> Option<Election> {
    let (ballot, term, index) = match *request {
        Message::PreVote { last_log_term, last_log_index, .. } => {
            (Ballot::PreVote, last_log_term, last_log_index)
        }
        Message::RequestVote { last_log_term, last_log_index, .. } => {
            (Ballot::Vote, last_log_term, last_log_index)
        }
        _ => return None,
    };
    let (before, after) = (step.before, step.after);
    let theirs = LastEntry { term, index };
    let own = LastEntry { term: after.last_term, index: after.last_index };
    let loyalty = match before.role {
        Role::Leader => Loyalty::Leads,
        _ if step.setup.leases => Loyalty::HeardLeaderOrStarted,
        _ => Loyalty::HeardLeader,
    };
    let is_granted = step.sent().find_map(|(_, message)| match message {
        Message::PreVoteReply { granted, .. } | Message::RequestVoteReply { granted, .. } => {
            Some(*granted)
        }
        _ => None,
    });
    let Some(is_granted) = is_granted else {
        return Some(Election::IgnoresCandidate { candidate, loyalty });
    };
    if is_granted {
        let is_repeated = (before.term, before.voted_for) == (after.term, Some(candidate));
        return Some(match ballot {
            Ballot::Vote if is_repeated => Election::RepeatsVote { candidate, term: after.term },
            _ => Election::Grants { ballot, term: after.term, candidate, theirs, own },
        });
    }
    let rival = after.voted_for.filter(|node| *node != candidate && ballot == Ballot::Vote);
    let their_term = request.term()?;
    let objection = match rival {
        _ if their_term < after.term => {
            Objection::OlderTerm { theirs: their_term, own: after.term }
        }
        Some(node) => Objection::HasVoted { node, term: after.term },
        None if theirs < own => Objection::OlderLog { theirs, own },
        None if ballot == Ballot::PreVote => Objection::Loyal(loyalty),
        None => Objection::IsNoVoter,
    };
    Some(Election::Refuses { ballot, candidate, objection })
}

/// Explains how a candidate takes an answer.
pub fn count(step: &Step, from: NodeId, reply: &Message) -> Option<Election> {
    let (ballot, is_granted) = match (reply, step.before.role) {
        (Message::PreVoteReply { granted, next_term, .. }, Role::PreCandidate)
            if *next_term == step.before.term.next() =>
        {
            (Ballot::PreVote, *granted)
        }
        (Message::RequestVoteReply { granted, .. }, Role::Candidate) => (Ballot::Vote, *granted),
        (Message::PreVoteReply { .. }, _) => {
            return Some(Election::IgnoresLateAnswer { ballot: Ballot::PreVote, from });
        }
        (Message::RequestVoteReply { .. }, _) => {
            return Some(Election::IgnoresLateAnswer { ballot: Ballot::Vote, from });
        }
        _ => return None,
    };
    let votes = step.old_core.votes()?;
    let agrees = |id| if id == from { is_granted } else { votes.get(&id) == Some(&true) };
    let tally = tally(step, &step.before.configuration, agrees);
    Some(Election::Counts { ballot, from, is_granted, tally })
}

/// Counts the votes of a node that has just won, including the one in this step's message.
fn winning_votes(step: &Step) -> Tally {
    let last_voter = match step.input {
        Input::Receive { from, message: Message::RequestVoteReply { .. } } => *from,
        _ => step.after.id,
    };
    let votes = step.old_core.votes().filter(|_| step.before.role == Role::Candidate);
    let has_voted = |id| votes.is_some_and(|votes| votes.get(&id) == Some(&true));
    tally(step, &step.before.configuration, |id| id == last_voter || has_voted(id))
}

fn trigger(step: &Step) -> Trigger {
    match step.input {
        Input::Receive { message: Message::PreVoteReply { .. }, .. } => Trigger::PreVotes,
        Input::Receive { .. } => Trigger::Request,
        Input::Campaign if !step.has_timer_expired() => Trigger::Request,
        _ => Trigger::Timeout,
    }
}

/// Explains why a node follows another one in a term in which it had wanted to lead.
pub fn giving_up(step: &Step) -> Option<Election> {
    let (before, after) = (step.before, step.after);
    let wanted = matches!(before.role, Role::PreCandidate | Role::Candidate | Role::Leader);
    let leader = after.leader.filter(|leader| *leader != after.id)?;
    (wanted && after.term == before.term).then_some(Election::GivesUp { leader })
}

pub fn candidacy(step: &Step) -> Option<Election> {
    (step.after.elections_started > step.before.elections_started).then(|| {
        let asks = |(_, it): (_, &Message)| matches!(it, Message::RequestVote { .. });
        let is_alone = !step.sent().any(asks);
        Election::BecomesCandidate { term: step.after.term, is_alone, trigger: trigger(step) }
    })
}

pub fn new_role(step: &Step) -> Option<Election> {
    let (before, after) = (step.before, step.after);
    let term = after.term;
    Some(match (before.role, after.role) {
        _ if after.elections_won > before.elections_won => {
            Election::Leads { term, no_op: after.last_index, tally: winning_votes(step) }
        }
        (_, Role::PreCandidate) if step.has_timer_expired() && *step.input == Input::Elapsed => {
            Election::AsksForPreVotes { term }
        }
        (Role::Leader, Role::Follower | Role::Learner)
            if term == before.term && after.leader.is_none() =>
        {
            match step.input {
                Input::Elapsed => Election::LosesQuorum,
                _ => Election::Leaves,
            }
        }
        _ => return None,
    })
}
