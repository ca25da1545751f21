//! The sentence for each reason. It begins with its verb, and mentions only the reason's facts.

use std::fmt;

use kvraft_consensus::{Configuration, Refusal};

use super::reason::{
    Ballot, Commit, Confirmation, Election, Entries, Loyalty, Nodes, Objection, Other, Read,
    Reason, Replication, Snapshot, Tally,
};
use crate::frame::{Sentence, entry_range, node_list};

pub fn sentence(reason: &Reason) -> Sentence {
    match reason {
        Reason::Election(reason) => election(reason),
        Reason::Replication(reason) => replication(reason),
        Reason::Commit(reason) => commit(reason),
        Reason::Read(reason) => read(reason),
        Reason::Snapshot(reason) => snapshot(reason),
        Reason::Other(reason) => other(reason),
    }
}

impl fmt::Display for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&entry_range(self.first, self.last))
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

fn list(nodes: &Nodes) -> String {
    node_list(nodes.iter().copied())
}

/// Names the majority that a decision needs.
fn majority(Configuration { voters, outgoing, .. }: &Configuration) -> String {
    match (voters.len(), outgoing.is_empty()) {
        (1, true) => format!("only {}", list(voters)),
        (count, true) => format!("{} of the {count} voters", count / 2 + 1),
        (_, false) => format!(
            "a majority of the old voters ({}) and a majority of the new ones ({})",
            list(outgoing),
            list(voters)
        ),
    }
}

/// Says what a tally without a majority needs.
fn need(Tally { members, .. }: &Tally) -> String {
    let learners = if members.learners.is_empty() { "" } else { "; learners do not count" };
    format!("needs {}{learners}", majority(members))
}

fn election(reason: &Election) -> Sentence {
    let notable = |text: String| Sentence::notable("election", text);
    let text = match reason {
        Election::TimesOut { round: None } => "times out: it has not heard from a leader".into(),
        Election::TimesOut { round: Some(ballot) } => {
            format!("times out: it has no majority of {ballot}s")
        }
        Election::RepeatsRequests { to } => format!("asks {} again", list(to)),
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
        Election::BecomesCandidate { term, is_alone } => {
            let then = if *is_alone {
                "and votes for itself"
            } else {
                "votes for itself and asks for votes"
            };
            return notable(format!("becomes a candidate in term {term}, {then}"));
        }
        Election::Leads { term, no_op } => {
            return notable(format!(
                "leads term {term}, and begins it with the no-op entry {no_op}"
            ));
        }
        Election::Grants { ballot, candidate, theirs, own } => {
            let log = match theirs == own {
                true => "the candidate's log ends like its own",
                false => "the candidate's log is more up-to-date than its own",
            };
            match ballot {
                Ballot::PreVote => {
                    format!("would vote for node {candidate}: it hears no leader, and {log}")
                }
                Ballot::Vote => {
                    format!("votes for node {candidate}: its vote in this term is free, and {log}")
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
            let result = match tally.is_majority {
                true => format!("It has a majority: {agreeing}"),
                false => format!("It has the support of {agreeing}, and {}", need(tally)),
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

fn objection(objection: &Objection) -> String {
    match objection {
        Objection::OlderTerm { theirs, own } => {
            format!("the candidate's term, {theirs}, is older than its own, {own}")
        }
        Objection::HasVoted { node, term } => {
            format!("it has already voted for node {node} in term {term}")
        }
        Objection::OlderLog { theirs, own } if theirs.term < own.term => {
            format!(
                "the candidate's last term, {}, is older than its own, {}",
                theirs.term, own.term
            )
        }
        Objection::OlderLog { theirs, own } => {
            format!("the candidate's log ends at entry {}, its own at {}", theirs.index, own.index)
        }
        Objection::Loyal(loyalty) => loyalty.to_string(),
        Objection::IsNoVoter => "it does not consider itself a voter".to_owned(),
    }
}

fn replication(reason: &Replication) -> Sentence {
    let routine = |text: String| Sentence::routine("replication", text);
    let detail = |text: String| Sentence::detail("replication", text);
    let notable = |text: String| Sentence::notable("replication", text);
    let progress = |text: String| Sentence::routine("progress", text);
    match reason {
        Replication::Heartbeats { to } => {
            routine(format!("sends heartbeats to {}, so that no election starts", list(to)))
        }
        Replication::AnswersHeartbeat { leader, restarts_timer } => {
            let timer = if *restarts_timer { "restarts its timer, and " } else { "" };
            routine(format!("{timer}answers the heartbeat of leader {leader}"))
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
        Replication::Appends { added, previous } if previous.0 == 0 => {
            detail(format!("appends {added} to its empty log"))
        }
        Replication::Appends { added, previous } => {
            detail(format!("appends {added}: its log matches the leader's at entry {previous}"))
        }
        Replication::Replaces { removed, added } => notable(format!(
            "replaces its {removed} with the leader's {added}: the terms of entry {} differ",
            removed.first
        )),
        Replication::RemovesWithoutConflict { removed } => {
            notable(format!("removes {removed}, although nothing conflicts"))
        }
        Replication::HasEntries { entries } => {
            detail(format!("has {entries} already. Nothing conflicts, so it removes nothing"))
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
        Replication::MovesBack { follower, from, to } => progress(format!(
            "moves the next index of node {follower} back from {from} to {to}, to find where the \
             logs agree"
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

fn commit(reason: &Commit) -> Sentence {
    match reason {
        Commit::Commits { entries, term, own_term, tally } => {
            let origin = if term == own_term { "its own" } else { "the earlier" };
            let (holders, index) = (list(&tally.agreeing), entries.last);
            let why = format!("a majority ({holders}) has entry {index}, of {origin} term {term}");
            Sentence::notable("safety", format!("commits {entries}: {why}"))
        }
        Commit::EarlierTerm {
            index,
            term,
            own_term,
            tally: Tally { agreeing, is_majority, .. },
        } => {
            let although = match is_majority {
                true => format!(", although a majority ({}) has it", list(agreeing)),
                false => String::new(),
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
        Commit::Learns { entries } => {
            let text = format!("applies {entries}, which the leader has committed");
            Sentence::detail("commit_index", text)
        }
    }
}

fn read(reason: &Read) -> Sentence {
    let text = match reason {
        Read::AwaitsOwnEntry => {
            "holds the read until it has committed an entry of its own term".into()
        }
        Read::AwaitsMajority => {
            "holds the read until a majority confirms that it still leads".into()
        }
        Read::AwaitsLeader { leader } => {
            format!("holds the read until leader {leader} says how much is committed")
        }
        Read::AsksAgain { leader } => format!("asks leader {leader} again how much is committed"),
        Read::IsAsked { follower } => {
            format!("is asked how much node {follower} must apply before a read")
        }
        Read::Tells { follower, index } => {
            format!("tells node {follower} that its read must include entry {index}")
        }
        Read::IgnoresAnswer { from } => {
            format!("ignores the answer of node {from}: no read waits for it")
        }
        Read::Confirmed { index, by } => {
            let why = match by {
                Confirmation::Majority => "a majority has confirmed that it leads".into(),
                Confirmation::OnlyVoter => "it is the only voter, so no other node can lead".into(),
                Confirmation::Lease => "its lease is running, so it asks no other node".into(),
                Confirmation::Leader(leader) => format!("leader {leader} has named that entry"),
                Confirmation::Nobody => "it does not ask whether it still leads".to_owned(),
            };
            let text = format!("may answer the read once it has applied entry {index}: {why}");
            return Sentence::notable("read_index", text);
        }
    };
    Sentence::detail("read_index", text)
}

fn snapshot(reason: &Snapshot) -> Sentence {
    let detail = |text: String| Sentence::detail("snapshot", text);
    let notable = |text: String| Sentence::notable("snapshot", text);
    match reason {
        Snapshot::Saves { index } => {
            notable(format!("saves its state up to entry {index} in a snapshot"))
        }
        Snapshot::Discards { to } => {
            notable(format!("discards its log up to entry {to}: the snapshot covers it"))
        }
        Snapshot::Sends { follower } => {
            notable(format!("sends its snapshot: node {follower} needs entries that are discarded"))
        }
        Snapshot::GetsPart { index, offset, is_stored } => {
            let verb = if *is_stored { "stores" } else { "does not store" };
            detail(format!("{verb} the part of snapshot {index} from byte {offset}"))
        }
        Snapshot::Installs { index } => {
            notable(format!("replaces its state with the complete snapshot of entry {index}"))
        }
        Snapshot::LearnsProgress { follower, bytes } => {
            detail(format!("learns that node {follower} has {bytes} bytes of the snapshot"))
        }
        Snapshot::LearnsInstalled { follower, index } => {
            detail(format!("learns that node {follower} has everything up to entry {index}"))
        }
    }
}

fn other(reason: &Other) -> Sentence {
    match reason {
        Other::NewerTerm { term, was_leader: true } => {
            Sentence::notable("state", format!("sees the newer term {term}, and steps down"))
        }
        Other::NewerTerm { term, was_leader: false } => {
            Sentence::detail("state", format!("sees the newer term {term}, and adopts it"))
        }
        Other::OlderTerm { sender, theirs, own, replies } => {
            let verb = if *replies { "rejects" } else { "ignores" };
            let why = format!("the sender's term, {theirs}, is older than its own, {own}");
            Sentence::detail("state", format!("{verb} the message of node {sender}: {why}"))
        }
        Other::Invalid { sender, why } => {
            Sentence::notable("validation", format!("rejects a message of node {sender}: {why}"))
        }
        Other::UsesMembers { members, is_leader } => {
            let text = format!("uses its latest members: a decision needs {}", majority(members));
            let with_weight = if *is_leader { Sentence::notable } else { Sentence::routine };
            with_weight("membership", text)
        }
        Other::LeavesJointPhase { index } => {
            let text = format!("appends entry {index}, which names only the new voters");
            Sentence::notable("membership", text)
        }
        Other::Transfers { to, waits_for_log } => {
            let when = if *waits_for_log { ", once that has its whole log" } else { " at once" };
            Sentence::detail("transfer", format!("hands the leadership to node {to}{when}"))
        }
        Other::HoldsWrite => {
            Sentence::detail("transfer", "holds the write back while it hands the leadership over")
        }
        Other::IsAskedToTakeOver { leader } => {
            Sentence::detail("transfer", format!("is asked by node {leader} to take over"))
        }
        Other::Refuses(why) => {
            let (chapter, why) = refusal(why);
            Sentence::notable(chapter, format!("refuses the request: {why}"))
        }
        Other::AbandonsRequest => {
            let text = "gives up a waiting request: the leadership that it relied on has ended";
            Sentence::notable("state", text)
        }
    }
}

fn refusal(why: &Refusal) -> (&'static str, String) {
    match why {
        Refusal::NotLeader { leader: Some(id) } => ("state", format!("it follows node {id}")),
        Refusal::NotLeader { leader: None } => ("state", "it knows no leader".into()),
        Refusal::Busy => ("replication", "it must first finish what is in progress".into()),
        Refusal::ChangeUnderWay => {
            ("membership", "its term's first entry, another change or a transfer is pending".into())
        }
        Refusal::NotCaughtUp { node } => ("membership", format!("node {node} has not caught up")),
        Refusal::Invalid(why) => ("membership", why.clone()),
        Refusal::TransferFailed { to } => ("transfer", format!("node {to} did not take over")),
    }
}
