//! Checks that a reason is true, by the states around a move and by figure 2 of the Raft paper.
//!
//! They use neither the core's effects nor its functions for majorities and logs.

use kvraft_consensus::raft::{AppendResult, Message, SnapshotResult};
use kvraft_core_api::{Entry, Payload, Refusal, Role, Status};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{LogIndex, NodeId};

use super::super::reason::{
    Ballot, Commit, Confirmation, Election, Entries, Nodes, Objection, Other, Part, Pending, Read,
    Reason, Replication, Snapshot, Tally,
};
use super::facts::{Facts, is_behind, is_majority, last_entry, term_at};
use crate::stepper::entry_text::content;

impl Facts<'_> {
    pub fn is_true(&self, reason: &Reason) -> bool {
        // The state before a restart says nothing about a sole voter that then elects itself.
        if self.made.has_restarted(self.new.id) {
            return is_majority(&[self.new.id].into(), &self.new.configuration);
        }
        match reason {
            Reason::Election(reason) => self.election(reason),
            Reason::Replication(reason) => self.replication(reason),
            Reason::Commit(reason) => self.commit(reason),
            Reason::Read(reason) => self.read(reason),
            Reason::Snapshot(reason) => self.snapshot(reason),
            Reason::Other(reason) => self.other(reason),
        }
    }

    fn is_from(&self, node: &NodeId) -> bool {
        self.sender == Some(*node)
    }

    /// Returns true if the node has sent such a message, or if the message may wait for the disk.
    fn has_sent(&self, to: NodeId, is_wanted: impl Fn(&Message) -> bool) -> bool {
        let mut sent = self.made.after.network.sent.iter();
        sent.any(|it| (it.from, it.to) == (self.new.id, to) && is_wanted(&it.message))
            || self.made.after.is_writing(self.new.id)
    }

    fn append_result(&self) -> Option<AppendResult> {
        match self.message {
            Some(Message::AppendEntriesReply { result, .. }) => Some(*result),
            _ => None,
        }
    }

    fn leads(&self) -> bool {
        self.old.role == Role::Leader || self.new.role == Role::Leader
    }

    fn are_members(&self, nodes: &Nodes) -> bool {
        !nodes.is_empty() && nodes.is_subset(&self.old.configuration.members())
    }

    /// Checks that only voters count, that each really agrees, and the conclusion.
    fn is_sound(&self, tally: &Tally, agrees: impl Fn(NodeId) -> bool) -> bool {
        let Tally { agreeing, members, .. } = tally;
        let voters = Nodes::from_iter(members.voters.union(&members.outgoing).copied());
        agreeing.is_subset(&voters)
            && agreeing.iter().all(|id| agrees(*id))
            && tally.is_majority == is_majority(agreeing, members)
    }

    fn election(&self, reason: &Election) -> bool {
        let (old, new) = (&self.old, &self.new);
        match reason {
            Election::TimesOut { round: None } => old.role == Role::Follower,
            Election::TimesOut { round: Some(Ballot::PreVote) } => old.role == Role::PreCandidate,
            Election::TimesOut { round: Some(Ballot::Vote) } => old.role == Role::Candidate,
            Election::RepeatsRequests { to } => old.role.is_candidate() && self.are_members(to),
            Election::ShortensTimeout => old.leader.is_some() && new.leader != old.leader,
            Election::AlreadyLeads => old.role == Role::Leader,
            Election::IsNoVoter => !self.is_voter(),
            Election::RespectsLease => self.made.setup.leases && new.term == old.term,
            Election::AsksForPreVotes { term } => {
                (*term, new.role) == (old.term, Role::PreCandidate)
            }
            Election::BecomesCandidate { term, is_alone, .. } => {
                let has_others = old.configuration.members().iter().any(|id| *id != new.id);
                *term > old.term && new.voted_for == Some(new.id) && *is_alone != has_others
            }
            Election::Leads { term, no_op, tally } => {
                let entry = self.log.get(*no_op).map(|entry| (entry.term, &entry.payload));
                *term == new.term
                    && entry == Some((*term, &Payload::Noop))
                    && tally.is_majority
                    && self.is_sound(tally, |id| self.supports(id, Ballot::Vote, *term))
            }
            Election::Grants { ballot, candidate, theirs, own, .. } => {
                let is_free = match ballot {
                    Ballot::PreVote => old.role != Role::Leader,
                    Ballot::Vote => old.voted_for.is_none() || new.term > old.term,
                };
                self.is_from(candidate)
                    && (Some(*theirs), *own) == (self.request(*ballot), last_entry(&self.old_log))
                    && !is_behind(*theirs, *own)
                    && is_free
            }
            Election::RepeatsVote { candidate, term } => {
                self.is_from(candidate) && (old.term, old.voted_for) == (*term, Some(*candidate))
            }
            Election::Refuses { ballot, candidate, objection } => {
                self.is_from(candidate) && self.objects(*ballot, objection)
            }
            Election::IgnoresCandidate { candidate, loyalty } => {
                self.is_from(candidate) && self.is_loyal(*loyalty) && new.term == old.term
            }
            Election::Counts { ballot, from, is_granted, tally } => {
                let term = if *ballot == Ballot::Vote { old.term } else { old.term.next() };
                let agrees = |id| self.supports(id, *ballot, term);
                self.is_from(from)
                    && (!is_granted || agrees(*from))
                    && tally.members == old.configuration
                    && self.is_sound(tally, agrees)
                    && tally.is_majority == (new.role != old.role)
            }
            Election::IgnoresLateAnswer { from, ballot } => {
                let is_pre_vote = matches!(self.message, Some(Message::PreVoteReply { .. }));
                self.is_from(from)
                    && new.role == old.role
                    && is_pre_vote == (*ballot == Ballot::PreVote)
            }
            Election::GivesUp { leader } => self.is_from(leader) && new.leader == Some(*leader),
            Election::LosesQuorum => old.role == Role::Leader && new.role != Role::Leader,
            Election::Leaves => self.leads() && !self.is_voter() && new.role == Role::Learner,
        }
    }

    fn objects(&self, ballot: Ballot, objection: &Objection) -> bool {
        match *objection {
            Objection::OlderTerm { theirs, own } => {
                Some(theirs) == self.message.and_then(Message::term)
                    && own == self.new.term
                    && theirs < own
            }
            Objection::HasVoted { node, term } => {
                (self.old.term, self.old.voted_for) == (term, Some(node)) && !self.is_from(&node)
            }
            Objection::OlderLog { theirs, own } => {
                (Some(theirs), own) == (self.request(ballot), last_entry(&self.old_log))
                    && is_behind(theirs, own)
            }
            Objection::Loyal(loyalty) => ballot == Ballot::PreVote && self.is_loyal(loyalty),
            Objection::IsNoVoter => self.is_off(Bug::LearnerRefusesVote) && !self.is_voter(),
        }
    }

    fn replication(&self, reason: &Replication) -> bool {
        let (old_log, log) = (&self.old_log, &self.log);
        let (previous_entry, sent) = match self.message {
            Some(Message::AppendEntries { prev_log_index, prev_log_term, entries, .. }) => {
                (Some((*prev_log_index, *prev_log_term)), &entries[..])
            }
            _ => (None, &[][..]),
        };
        let has_taken = |added: &Entries| {
            let taken = log.read(added.first, added.last);
            !taken.is_empty() && sent.ends_with(&taken) && added.last == log.last_index()
        };
        let peer =
            |status: &Status, id| status.peers.get(id).map(|it| (it.match_index, it.next_index));
        match reason {
            Replication::Heartbeats { to } => self.leads() && self.are_members(to),
            Replication::AnswersHeartbeat { leader, restarts_timer, .. } => {
                self.is_from(leader)
                    && sent.is_empty()
                    && log.entries == old_log.entries
                    && *restarts_timer == (self.new.role == Role::Follower)
            }
            Replication::Accepts { index, content: text } => {
                self.leads() && log.get(*index).is_some_and(|entry| content(entry) == *text)
            }
            Replication::LogTooShort { previous, last } => {
                previous_entry.is_some_and(|(index, _)| index == *previous)
                    && *last == old_log.last_index()
                    && last < previous
            }
            Replication::TermsDiffer { previous, own, leaders } => {
                previous_entry == Some((*previous, *leaders))
                    && term_at(old_log, *previous) == Some(*own)
                    && own != leaders
            }
            Replication::Appends { added, .. } => {
                has_taken(added) && added.first == old_log.last_index().next()
            }
            Replication::Replaces { removed, added, .. } => {
                has_taken(added)
                    && (removed.first, removed.last) == (added.first, old_log.last_index())
                    && term_at(old_log, removed.first) != term_at(log, removed.first)
            }
            Replication::RemovesWithoutConflict { removed, .. } => {
                self.is_off(Bug::ShortAppendTruncates) && removed.first == log.last_index().next()
            }
            Replication::HasEntries { entries, .. } => {
                let has = |it: &Entry| {
                    it.index <= old_log.start.0 || term_at(old_log, it.index) == Some(it.term)
                };
                sent.iter().all(has) && sent.last().is_some_and(|last| last.index == entries.last)
            }
            Replication::LearnsMatch { follower, index } => {
                self.confirmed_by(*follower) >= *index
                    && peer(&self.old, follower).is_some_and(|(matched, _)| matched < *index)
            }
            Replication::LearnsNothingNew { follower, is_refusal } => {
                let is_match = matches!(self.append_result(), Some(AppendResult::Matched(_)));
                let matched = |status| peer(status, follower).map(|(matched, _)| matched);
                self.is_from(follower)
                    && matched(&self.new) <= matched(&self.old)
                    && *is_refusal != is_match
            }
            Replication::MovesBack { follower, from, to, .. } => {
                let next = |status| peer(status, follower).map(|(_, next)| next);
                (next(&self.old), next(&self.new)) == (Some(*from), Some(*to)) && to < from
            }
            Replication::NeedsSnapshot { follower, rejected: index } => {
                let Some(AppendResult::Conflict { rejected, .. }) = self.append_result() else {
                    return false;
                };
                self.is_from(follower) && log.start.0.0 > 0 && rejected == *index
            }
            Replication::DoesNotLead { sender } => {
                self.is_from(sender) && !self.old.peers.contains_key(sender)
            }
        }
    }

    /// Figure 2: a leader commits entry N if a majority has it, and its term is the current one.
    fn commit(&self, reason: &Commit) -> bool {
        let (old, new) = (&self.old, &self.new);
        let is_sound = |tally: &Tally, index: LogIndex| {
            self.is_sound(tally, |id| match id == new.id {
                true => new.durable_index >= index,
                false => self.confirmed_by(id) >= index,
            })
        };
        let may_count =
            |index| term_at(&self.log, index) == Some(new.term) || self.is_off(Bug::CommitOldTerm);
        let is_new = |it: &Entries| it.first > old.commit_index && it.last <= new.commit_index;
        match reason {
            Commit::Commits { entries, term, own_term, tally } => {
                is_new(entries)
                    && (term_at(&self.log, entries.last), *own_term) == (Some(*term), new.term)
                    && is_sound(tally, entries.last)
                    && tally.is_majority
                    && may_count(entries.last)
            }
            Commit::EarlierTerm { index, term, own_term, tally } => {
                (term_at(&self.log, *index), *own_term) == (Some(*term), new.term)
                    && is_sound(tally, *index)
                    && !may_count(*index)
                    && new.commit_index < *index
            }
            Commit::LacksMajority { index, tally } => {
                is_sound(tally, *index) && !tally.is_majority && may_count(*index)
            }
            Commit::Announces { to } => self.leads() && self.are_members(to),
            Commit::Learns { entries, .. } => is_new(entries) && new.applied_index >= entries.last,
        }
    }

    fn read(&self, reason: &Read) -> bool {
        let new = &self.new;
        let has_own_commit = term_at(&self.log, new.commit_index) == Some(new.term);
        match reason {
            Read::AwaitsOwnEntry => self.leads() && !has_own_commit,
            Read::AwaitsMajority { .. } => {
                self.leads() && (has_own_commit || self.is_off(Bug::ReadBeforeNoop))
            }
            Read::AwaitsLeader { leader } | Read::AsksAgain { leader } => {
                new.leader == Some(*leader)
            }
            Read::IsAsked { follower } => self.is_from(follower) && self.leads(),
            Read::Tells { index, follower, .. } => {
                let tells =
                    |it: &Message| matches!(it, Message::ReadIndexReply { at, .. } if at == index);
                self.leads() && *index <= new.commit_index && self.has_sent(*follower, tells)
            }
            Read::IgnoresAnswer { from } => self.is_from(from),
            Read::Confirmed { by: Confirmation::Leader(leader), index } => {
                let Some(Message::ReadIndexReply { at, .. }) = self.message else { return false };
                self.is_from(leader) && at == index
            }
            Read::Confirmed { by, index } => {
                let is_justified = match by {
                    Confirmation::OnlyVoter => new.configuration.voters == [new.id].into(),
                    Confirmation::Lease => self.made.setup.leases,
                    Confirmation::Nobody => self.is_off(Bug::UnconfirmedReads),
                    Confirmation::BeforeOwnEntry => self.is_off(Bug::ReadBeforeNoop),
                    _ => self.old.pending_reads > 0,
                };
                is_justified && self.leads() && *index <= new.commit_index
            }
        }
    }

    fn snapshot(&self, reason: &Snapshot) -> bool {
        let new = &self.new;
        match reason {
            Snapshot::Saves { index } => {
                new.snapshot_index == *index && *index <= new.applied_index
            }
            Snapshot::Discards { to } => new.snapshot_index >= *to && self.log.start.0 >= *to,
            Snapshot::Sends { follower } => {
                self.leads() && self.are_members(&[*follower].into())
                    || new.peers.contains_key(follower)
            }
            Snapshot::GetsPart { index, offset, part } => {
                let Some(Message::InstallSnapshot { snapshot_index, offset: sent, .. }) =
                    self.message
                else {
                    return false;
                };
                let has_entry =
                    self.old.commit_index >= *index || self.old_log.get(*index).is_some();
                (snapshot_index, sent) == (index, offset) && (*part != Part::Needless || has_entry)
            }
            Snapshot::Installs { index } => new.snapshot_index == *index,
            Snapshot::LearnsProgress { follower, bytes } => {
                let Some(Message::InstallSnapshotReply { result, .. }) = self.message else {
                    return false;
                };
                self.is_from(follower)
                    && self.leads()
                    && *result == SnapshotResult::Received { bytes: *bytes }
            }
            Snapshot::LearnsInstalled { follower, index } => self.confirmed_by(*follower) >= *index,
        }
    }

    fn other(&self, reason: &Other) -> bool {
        let (old, new) = (&self.old, &self.new);
        match reason {
            Other::NewerTerm { term, was_leader } => {
                old.term < *term && *term <= new.term && *was_leader == (old.role == Role::Leader)
            }
            Other::OlderTerm { sender, theirs, own, replies } => {
                self.is_from(sender)
                    && (!replies || self.has_sent(*sender, |_| true))
                    && (Some(*theirs), *own) == (self.message.and_then(Message::term), old.term)
                    && theirs < own
            }
            // A correct core sends nothing that another one must reject.
            Other::Invalid { sender, .. } => {
                self.is_from(sender) && self.made.setup.bugs != Default::default()
            }
            Other::UsesMembers { members, .. } => {
                let is_logged = |it: &Entry| it.payload == Payload::Configuration(members.clone());
                *members == new.configuration || self.log.entries.iter().any(is_logged)
            }
            Other::LeavesJointPhase { index } => matches!(
                self.log.get(*index).map(|entry| &entry.payload),
                Some(Payload::Configuration(members)) if members.outgoing.is_empty()
            ),
            Other::Transfers { to, .. } => new.transfer_to == Some(*to),
            Other::HoldsWrite => new.transfer_to.is_some() && new.last_index == old.last_index,
            Other::ChecksForLoss { sender } => {
                self.is_from(sender) && self.message.and_then(Message::term).is_none()
            }
            Other::IsAskedToTakeOver { leader } => self.is_from(leader),
            Other::Refuses(Refusal::NotLeader { leader }) => !self.leads() && new.leader == *leader,
            Other::Refuses(_) => self.leads(),
            Other::RefusesWhile(Pending::Transfer) => old.transfer_to.is_some(),
            Other::RefusesWhile(Pending::OwnEntry) => {
                term_at(&self.log, old.commit_index) != Some(old.term)
            }
            Other::RefusesWhile(Pending::Change) => {
                let is_change = |it: &Entry| matches!(it.payload, Payload::Configuration(_));
                self.log.entries.iter().any(|it| it.index > old.commit_index && is_change(it))
            }
            Other::AbandonsRequest => (new.leader, new.term) != (old.leader, old.term),
        }
    }
}
