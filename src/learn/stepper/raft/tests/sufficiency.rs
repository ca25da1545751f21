//! The decisions of a Raft node, each with the facts from which the paper's rule derives it.
//!
//! This file reads states and messages, and no reason. Sections are those of the Raft paper.

use kvraft_consensus::raft::{AppendResult, Message};
use kvraft_core_api::{Configuration, Entry, Role};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, NodeId, Term};

use super::super::reason::{Ballot, LastEntry, Loyalty, Nodes};
use super::facts::{Facts, is_behind, is_majority, last_entry, term_at};
use crate::stepper::frame::node_list;
use crate::stepper::stepped_core::SteppedCore;
use crate::stepper::tests::decision::{Decision, Ground, ground, subsets};

const RULE_OFF: &str = "rule is off";

fn voters(members: &Configuration) -> Nodes {
    &members.voters | &members.outgoing
}

/// Returns each way to show a majority among `supporters`. A joint one takes two (section 6).
fn majorities(supporters: &Nodes, members: &Configuration) -> Vec<Ground> {
    let enough = subsets(supporters).into_iter().filter(|it| is_majority(it, members));
    let ground = |nodes: Nodes| {
        let new = node_list(&nodes & &members.voters);
        let old = node_list(&nodes & &members.outgoing);
        if members.outgoing.is_empty() {
            ground!["a majority ({new})"]
        } else {
            ground!["majority of the old voters ({old})", "majority of the new ones ({new})"]
        }
    };
    enough.map(ground).collect()
}

/// Returns the facts that say how many voters a majority takes.
fn threshold(members: &Configuration) -> Ground {
    let all = members.voters.len();
    let new = all / 2 + 1;
    let old = members.outgoing.len() / 2 + 1;
    match (members.outgoing.is_empty(), all) {
        (true, 1) => ground!["needs only node"],
        (true, _) => ground!["needs {new} of the {all}"],
        (false, _) => ground!["{old} of the old voters", "{new} of the new ones"],
    }
}

/// Section 5.4.1: the last terms decide. The lengths do so only if these are equal.
fn comparison(theirs: LastEntry, own: LastEntry) -> Ground {
    let LastEntry { term, index } = theirs;
    let LastEntry { term: own_term, index: own_index } = own;
    let age = if term < own_term { "older" } else { "newer" };
    if term != own_term {
        ground!["last term, {term}", "{age} than its own, {own_term}"]
    } else if index != own_index {
        ground!["both logs end in term {term}", "at entry {index}", "its own at {own_index}"]
    } else {
        ground!["both logs end with entry {index} of term {term}"]
    }
}

fn and(grounds: Vec<Ground>, more: &Ground) -> Vec<Ground> {
    grounds.into_iter().map(|ground| [ground, more.clone()].concat()).collect()
}

fn indexes_after(after: LogIndex, last: LogIndex) -> impl Iterator<Item = LogIndex> {
    (after.0 + 1..=last.0).map(LogIndex)
}

impl Facts<'_> {
    pub fn decisions(&self) -> Vec<Decision> {
        let all = [
            self.term_decision(),
            self.candidacy(),
            self.ballot_decision(Ballot::PreVote),
            self.ballot_decision(Ballot::Vote),
            self.victory(),
            self.continued_candidacy(),
            self.resignation(),
            self.append_decision(),
            self.next_index_decision(),
            self.leaders_commit(),
            self.withheld_commit(),
            self.followers_commit(),
            self.held_read(),
            self.served_read(),
        ];
        all.into_iter().flatten().collect()
    }

    fn replies(&self) -> impl Iterator<Item = &Message> {
        self.made.sent_by(self.new.id).into_iter().map(|(_, message)| message)
    }

    /// Returns the message, unless it belongs to an earlier term than the node's.
    fn current_message(&self) -> Option<&Message> {
        self.message.filter(|it| it.term() == Some(self.new.term))
    }

    fn stays_leader(&self) -> bool {
        (self.old.role, self.old.term) == (Role::Leader, self.new.term)
    }

    /// Section 5.1: a node adopts a newer term, and refuses a message of an older one.
    fn term_decision(&self) -> Option<Decision> {
        let message = self.message?;
        let theirs = message.term()?;
        let own = self.old.term;
        let is_ballot = matches!(
            message,
            Message::PreVote { .. } | Message::PreVoteReply { .. } | Message::RequestVote { .. }
        );
        let newer = match message {
            Message::PreVote { next_term, .. } if self.is_off(Bug::PreVoteRaisesTerm) => *next_term,
            _ => theirs,
        };
        if newer > own && self.new.term >= newer {
            return Some(Decision::new("adopts a term", [ground!["newer term {newer}"]]));
        }
        let ground = ground!["term, {theirs}", "older than its own, {own}"];
        (theirs < own && !is_ballot).then(|| Decision::new("refuses an old term", [ground]))
    }

    /// Section 5.2, and sections 3.10 and 9.6 of the dissertation.
    fn candidacy(&self) -> Option<Decision> {
        if self.new.elections_started == self.old.elections_started {
            return None;
        }
        let timer = self.made.before.core(self.new.id)?.timer();
        let is_running = timer.is_some_and(|(_, deadline)| deadline > self.made.after.now());
        let is_alone = is_majority(&[self.new.id].into(), &self.new.configuration);
        let mut grounds = match self.message {
            Some(Message::PreVoteReply { .. }) => vec![ground!["majority of pre-votes"]],
            Some(Message::TimeoutNow { .. }) => vec![ground!["on request"]],
            _ if is_running => vec![ground!["on request"]],
            _ if timer.is_some() => vec![ground!["after its timeout"]],
            _ => vec![ground!["after its timeout"], ground!["on request"]],
        };
        // The timeout of a sole voter ends as soon as it knows no leader.
        grounds.extend(is_alone.then(|| ground!["after its timeout"]));
        Some(Decision::new("becomes a candidate", grounds))
    }

    fn loyalties(&self) -> Vec<Ground> {
        let all = [
            (Loyalty::Leads, ground!["is the leader itself"]),
            (Loyalty::HeardLeader, ground!["heard from a leader within"]),
            (Loyalty::HeardLeaderOrStarted, ground!["a lease may depend on it"]),
        ];
        all.into_iter().filter(|(it, _)| self.is_loyal(*it)).map(|(_, ground)| ground).collect()
    }

    /// Figure 2, RequestVote: a grant needs every condition, and a refusal one that fails.
    fn ballot_decision(&self, ballot: Ballot) -> Option<Decision> {
        let theirs = self.request(ballot)?;
        let own = last_entry(&self.old_log);
        let candidate = self.sender?;
        let their_term = self.message?.term()?;
        let term = self.new.term;
        let vote = self.old.voted_for.filter(|_| self.old.term == term && ballot == Ballot::Vote);
        let answer = self.replies().find_map(|reply| match reply {
            Message::PreVoteReply { granted, .. } | Message::RequestVoteReply { granted, .. } => {
                Some(*granted)
            }
            _ => None,
        });
        let mut objections = Vec::new();
        if their_term < term {
            objections.push(ground!["term, {their_term}", "older than its own, {term}"]);
        }
        if let Some(rival) = vote.filter(|node| *node != candidate) {
            objections.push(ground!["already voted for node {rival} in term {term}"]);
        }
        if is_behind(theirs, own) {
            objections.push(comparison(theirs, own));
        }
        let freedom = match ballot {
            Ballot::PreVote => ground!["hears no leader"],
            Ballot::Vote => ground!["vote in term {term} is free"],
        };
        Some(match answer {
            None => Decision::new("ignores a candidate", self.loyalties()),
            Some(true) if !objections.is_empty() => Decision::new("grants a vote", []),
            Some(true) if vote.is_some() => {
                let ground = ground!["has voted for node {candidate} in term {term}"];
                Decision::new("repeats a vote", [ground])
            }
            Some(true) => {
                Decision::new("grants a vote", and(vec![freedom], &comparison(theirs, own)))
            }
            Some(false) => {
                if ballot == Ballot::PreVote {
                    objections.extend(self.loyalties());
                } else if self.is_off(Bug::LearnerRefusesVote) && !self.is_voter() {
                    objections.push(ground!["not consider itself a voter"]);
                }
                Decision::new("refuses a vote", objections)
            }
        })
    }

    /// Section 5.2: a candidate wins with the votes of a majority.
    fn victory(&self) -> Option<Decision> {
        (self.new.elections_won > self.old.elections_won).then(|| {
            let mut supporters = voters(&self.old.configuration);
            supporters.retain(|id| self.supports(*id, Ballot::Vote, self.new.term));
            Decision::new("wins", majorities(&supporters, &self.old.configuration))
        })
    }

    fn continued_candidacy(&self) -> Option<Decision> {
        let Message::RequestVoteReply { .. } = self.current_message()? else { return None };
        let ground = threshold(&self.new.configuration);
        (self.new.role == Role::Candidate).then(|| Decision::new("does not win yet", [ground]))
    }

    /// Sections 4.2.2 and 6.2 of the dissertation.
    fn resignation(&self) -> Option<Decision> {
        let has_left = self.stays_leader() && self.new.role != Role::Leader;
        let ground = match self.new.leader {
            Some(leader) => ground!["node {leader}, which has won this term"],
            None if self.new.commit_index > self.old.commit_index && !self.is_voter() => {
                ground!["members are committed", "not among their voters"]
            }
            None => ground!["no majority has answered"],
        };
        has_left.then(|| Decision::new("steps down", [ground]))
    }

    /// Section 5.3: the same term at one index proves that two logs match up to there.
    fn log_matching(&self, index: LogIndex) -> Ground {
        match term_at(&self.old_log, index) {
            _ if index == LogIndex(0) => ground!["no earlier entry"],
            Some(term) => ground!["matches", "at entry {index}", "both have term {term}"],
            None => ground!["snapshot covers entry {index}"],
        }
    }

    /// Figure 2, AppendEntries, rules 2 to 4.
    fn append_decision(&self) -> Option<Decision> {
        let Message::AppendEntries { prev_log_index, prev_log_term, entries, .. } =
            self.current_message()?
        else {
            return None;
        };
        // Without a rule, a leader can send what a follower rejects as invalid.
        self.replies().next()?;
        let differs = |index: LogIndex, leaders: Term| {
            let own = term_at(&self.old_log, index).filter(|own| *own != leaders)?;
            Some(ground!["its entry {index} has term {own}", "leader's has term {leaders}"])
        };
        let last = self.old_log.last_index();
        if *prev_log_index > last {
            let ground = ground!["follows entry {prev_log_index}", "log ends at {last}"];
            return Some(Decision::new("refuses a gap", [ground]));
        }
        if let Some(ground) = differs(*prev_log_index, *prev_log_term) {
            return Some(Decision::new("refuses another term", [ground]));
        }
        if let Some(ground) = entries.iter().find_map(|it| differs(it.index, it.term)) {
            return Some(Decision::new("replaces entries", [ground]));
        }
        Some(match entries.last() {
            None => Decision::new("accepts a heartbeat", [self.log_matching(*prev_log_index)]),
            Some(sent) if sent.index > last => Decision::new("appends", [self.log_matching(last)]),
            Some(sent) => self.late_copy(sent),
        })
    }

    /// A follower has all entries of a message, up to `sent`. A rule that is off explains nothing.
    fn late_copy(&self, sent: &Entry) -> Decision {
        let last = self.log.last_index();
        if !self.is_off(Bug::ShortAppendTruncates) {
            return Decision::new("keeps its log", [ground!["Nothing conflicts"]]);
        }
        let mut ground = Ground::new();
        if last < self.old_log.last_index() {
            ground.push(RULE_OFF.to_owned());
        }
        if last > sent.index {
            ground.extend(ground!["{last} only because it knows of the commit"]);
        }
        if ground.is_empty() {
            ground = ground!["No later entry"];
        }
        Decision::new("takes a late copy without the rule", [ground])
    }

    /// End of section 5.3: the refusal tells the leader how far to go back.
    fn next_index_decision(&self) -> Option<Decision> {
        let Message::AppendEntriesReply { result, .. } = self.current_message()? else {
            return None;
        };
        let AppendResult::Conflict { rejected, term, index } = *result else { return None };
        let follower = self.sender?;
        let peer = self.new.peers.get(&follower).filter(|it| it.state == "probe")?;
        let next = peer.next_index;
        let before = next.previous();
        let grounds = [
            (term == Term(0) && next == index, ground!["log ends at entry {before}"]),
            (term > Term(0) && next == index, ground!["term, {term}, begins at entry {next}"]),
            (
                term_at(&self.log, before) == Some(term),
                ground!["term, {term}, ends at entry {before}"],
            ),
            (self.confirmed_by(follower) >= before, ground!["has confirmed entry {before}"]),
            (rejected == next, ground!["lacks its entry {next}"]),
        ];
        let grounds = grounds.into_iter().filter(|(holds, _)| *holds).map(|(_, ground)| ground);
        (next < self.old.peers.get(&follower)?.next_index)
            .then(|| Decision::new("moves the next index back", grounds))
    }

    fn holders(&self, index: LogIndex, members: &Configuration) -> Nodes {
        let has = |id: &NodeId| {
            let last =
                if *id == self.new.id { self.new.durable_index } else { self.confirmed_by(*id) };
            last >= index
        };
        voters(members).into_iter().filter(has).collect()
    }

    /// Figure 2, last rule for leaders: a majority has entry N, and its term is the current one.
    fn leaders_commit(&self) -> Option<Decision> {
        let own = self.new.term;
        let leads = self.stays_leader() && self.sender.is_none_or(|it| self.new.leader != Some(it));
        let grounds =
            indexes_after(self.old.commit_index, self.new.commit_index).flat_map(|index| {
                let under = |members| majorities(&self.holders(index, members), members);
                // The members before the move decide, unless the move itself has changed them.
                let before = Some(under(&self.old.configuration)).filter(|it| !it.is_empty());
                let enough = before.unwrap_or_else(|| under(&self.new.configuration));
                match term_at(&self.log, index) {
                    Some(term) if term == own => {
                        and(enough, &ground!["entry {index}, of", "own term {own}"])
                    }
                    Some(term) if self.is_off(Bug::CommitOldTerm) => and(
                        enough,
                        &ground!["entry {index}, of", "earlier term {term}", "{RULE_OFF}"],
                    ),
                    _ => Vec::new(),
                }
            });
        (leads && self.new.commit_index > self.old.commit_index)
            .then(|| Decision::new("commits", grounds))
    }

    /// A follower has confirmed more, and one of the two conditions of that rule still fails.
    fn withheld_commit(&self) -> Option<Decision> {
        let follower = self.sender?;
        let matched = self.new.peers.get(&follower)?.match_index;
        let commit = self.new.commit_index;
        let is_news = matched > self.old.peers.get(&follower)?.match_index && matched > commit;
        let own = self.new.term;
        let members = &self.new.configuration;
        let grounds = indexes_after(commit, matched).flat_map(|index| {
            let term = term_at(&self.log, index).unwrap_or_default();
            if term < own && !self.is_off(Bug::CommitOldTerm) {
                return vec![ground!["entry {index}", "from term {term}", "own term, {own}"]];
            }
            let holders = subsets(&self.holders(index, members)).into_iter();
            let too_few = holders.filter(|it| !is_majority(it, members)).map(node_list);
            let grounds = too_few.map(|nodes| ground!["entry {index}", "of {nodes}, and"]);
            and(grounds.collect(), &threshold(members))
        });
        (is_news && commit == self.old.commit_index)
            .then(|| Decision::new("does not commit", grounds))
    }

    /// Figure 2, AppendEntries, rule 5: the leader's commit index, but no more than matches.
    fn followers_commit(&self) -> Option<Decision> {
        let Message::AppendEntries { leader_commit, prev_log_index, entries, .. } =
            self.current_message()?
        else {
            return None;
        };
        let commit = self.new.commit_index;
        let matched = *prev_log_index + entries.len() as u64;
        let ground = if commit > matched && self.new.last_term < self.new.term {
            ground!["only up to entry {matched}", "{RULE_OFF}"]
        } else if commit < *leader_commit {
            ground!["committed entry {leader_commit}", "match only up to entry {commit}"]
        } else {
            ground!["{commit}, which the leader has committed"]
        };
        (commit > self.old.commit_index).then(|| Decision::new("learns of a commit", [ground]))
    }

    fn has_own_commit(&self) -> bool {
        term_at(&self.log, self.new.commit_index) == Some(self.new.term)
    }

    /// Section 8: a read needs a commit in the leader's term, and then a majority or a lease.
    fn held_read(&self) -> Option<Decision> {
        let ground = match self.new.leader? {
            leader if leader != self.new.id => ground!["until leader {leader} says"],
            _ if !self.has_own_commit() && !self.is_off(Bug::ReadBeforeNoop) => {
                ground!["committed an entry of its own term"]
            }
            _ if self.made.setup.leases => ground!["until a majority confirms", "no lease"],
            _ => ground!["until a majority confirms"],
        };
        (self.new.pending_reads > self.old.pending_reads)
            .then(|| Decision::new("holds a read", [ground]))
    }

    fn served_read(&self) -> Option<Decision> {
        let id = self.new.id;
        let tells = self.sender.is_some()
            && self.replies().any(|it| matches!(it, Message::ReadIndexReply { .. }));
        if !tells && !self.made.has_served_read(id) {
            return None;
        }
        let members = &self.new.configuration;
        let has_waited = self.new.pending_reads < self.old.pending_reads;
        let mut grounds = vec![match (self.sender, self.message) {
            (Some(leader), Some(Message::ReadIndexReply { .. })) => {
                ground!["leader {leader} has named"]
            }
            _ if is_majority(&[id].into(), members) => ground!["only voter"],
            _ if has_waited && self.old.configuration.outgoing.is_empty() => {
                ground!["a majority has confirmed", "after the read arrived"]
            }
            _ if has_waited => ground!["both the old and the new voters", "after the read arrived"],
            (Some(asker), _) if is_majority(&[id, asker].into(), members) => {
                ground!["node {asker} still follows it", "the two are a majority"]
            }
            _ if self.is_off(Bug::UnconfirmedReads) => ground!["{RULE_OFF}", "does not ask"],
            _ if self.made.setup.leases => ground!["lease is running"],
            _ => return Some(Decision::new("serves a read", [])),
        }];
        if self.is_off(Bug::ReadBeforeNoop) {
            grounds.push(ground!["{RULE_OFF}", "entry of its own term"]);
        }
        Some(Decision::new("serves a read", grounds))
    }
}
