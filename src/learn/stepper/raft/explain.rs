//! Sentences that say what a Raft core did in a step, and why.
//!
//! The core's effects and its new state give each decision. This file only finds the reason, so the
//! sentences stay true when a rule is switched off.

use kvraft_consensus::raft::state::RoleState;
use kvraft_consensus::raft::{AppendResult, Message, Raft, SnapshotResult, quorum};
use kvraft_consensus::{
    Configuration, Effect, Input, Payload, Persist, Refusal, Role, TermAndVote,
};
use kvraft_types::{LogIndex, NodeId, Term};

use crate::frame::{Sentence, Weight, content, entry_range, node_list};
use crate::stepped_core::{SteppedCore, Transition};

type Step<'a> = Transition<'a, Raft>;

/// Explains a step. The functions below return their sentences without the subject.
pub fn explain(step: &Step) -> Vec<Sentence> {
    let is_rejected = step.effects.iter().any(|it| matches!(it, Effect::PeerRejected { .. }));
    let cause = if is_rejected { None } else { input(step) };
    let changes = [new_term(step), cause, new_role(step), commit(step), new_members(step)];
    let effects = step.effects.iter().filter_map(|it| effect(step, it));
    step.with_subject(changes.into_iter().flatten().chain(effects))
}

fn input(step: &Step) -> Option<Sentence> {
    let (before, after) = (step.before, step.after);
    let is_refused = step.effects.iter().any(|it| matches!(it, Effect::Refuse { .. }));
    let (chapter, text) = match step.input {
        Input::Receive { from, message } => return receive(step, *from, message),
        Input::Elapsed => return timer(step),
        Input::Campaign if after.term == before.term => match after.role {
            Role::Leader => ("election", "starts no election: it leads already"),
            Role::Learner => ("membership", "starts no election: it is not a voter"),
            _ => ("read_index", "starts no election: a leader's lease may depend on it"),
        },
        Input::Read { .. } if after.pending_reads > before.pending_reads => {
            let committed = step.log.get(after.commit_index).map_or(step.log.start.1, |it| it.term);
            let text = match after.role {
                Role::Leader if committed < after.term && step.sent().next().is_none() => {
                    "holds the read until it has committed an entry of its own term"
                }
                Role::Leader => "holds the read until a majority confirms that it still leads",
                _ => "holds the read until the leader says how much is committed",
            };
            ("read_index", text)
        }
        Input::Propose(_) if step.effects.is_empty() => {
            ("transfer", "holds the write back while it hands the leadership over")
        }
        Input::Transfer { .. } if !is_refused => {
            ("transfer", "hands the leadership over, once the successor has its whole log")
        }
        Input::SnapshotSaved { index } => {
            let text = format!("saves its state up to entry {index} in a snapshot");
            return Some(Sentence::notable("snapshot", text));
        }
        _ => return None,
    };
    Some(Sentence::detail(chapter, text))
}

fn timer(step: &Step) -> Option<Sentence> {
    let has_expired = step.old_core.timer().is_some_and(|(_, deadline)| deadline <= step.now);
    let (chapter, text) = match (step.before.role, step.after.role, has_expired) {
        (Role::Leader, Role::Leader, true) => {
            let text = "sends heartbeats, so that no follower starts an election";
            return Some(Sentence::routine("replication", text));
        }
        (Role::Leader, Role::Leader, false) => {
            ("commit_index", "tells its followers the new commit index")
        }
        (Role::Leader, ..) => return None,
        (Role::Follower, _, true) => ("election", "times out: it has not heard from a leader"),
        (Role::PreCandidate, Role::PreCandidate, true) => {
            ("election", "times out without a majority of pre-votes, keeps its term and asks again")
        }
        (.., true) => ("election", "times out: it has not won its election"),
        (Role::Follower | Role::Learner, ..) => ("read_index", "asks again for the read index"),
        _ if step.sent().next().is_none() => ("election", "has all answers, but no majority"),
        _ => ("election", "asks again for the votes that it lacks"),
    };
    Some(Sentence::detail(chapter, text))
}

fn receive(step: &Step, from: NodeId, message: &Message) -> Option<Sentence> {
    let (theirs, ours) = (message.term(), step.before.term);
    let (chapter, text) = match *message {
        Message::PreVote { last_log_index, last_log_term, .. }
        | Message::RequestVote { last_log_index, last_log_term, .. } => {
            ("election", vote(step, from, message, (last_log_term, last_log_index)))
        }
        Message::PreVoteReply { granted, next_term, .. } if theirs <= ours => {
            let is_open = step.before.role == Role::PreCandidate && next_term == ours.next();
            ("election", tally(step, from, "pre-vote", granted, is_open))
        }
        _ if theirs < ours => {
            let why = format!("the sender's term, {theirs}, is older than its own, {ours}");
            ("state", format!("rejects the message of node {from}: {why}"))
        }
        Message::AppendEntries { .. } => return append(step, from, message),
        Message::InstallSnapshot { snapshot_index, offset, .. } => {
            let is_stored = step.effects.iter().any(|e| matches!(e, Effect::WriteSnapshot { .. }));
            let verb = if is_stored { "stores" } else { "does not need" };
            ("snapshot", format!("{verb} the part of snapshot {snapshot_index} from byte {offset}"))
        }
        Message::TimeoutNow { .. } if from == step.after.id => {
            ("election", "shortens its timeout: its leader seems to have exited".to_owned())
        }
        Message::TimeoutNow { .. } => ("transfer", format!("is asked by node {from} to take over")),
        Message::ReadIndex { .. } => {
            ("read_index", format!("is asked how much node {from} must apply before a read"))
        }
        Message::ReadIndexReply { at, .. } => {
            ("read_index", format!("learns that its read must include entry {at}"))
        }
        Message::PreVoteReply { .. } => return None,
        _ if theirs > ours => return None,
        Message::RequestVoteReply { granted, .. } => {
            ("election", tally(step, from, "vote", granted, step.before.role == Role::Candidate))
        }
        _ if !step.before.peers.contains_key(&from) => {
            ("state", format!("ignores the answer: it does not lead node {from}"))
        }
        Message::AppendEntriesReply { result, .. } => {
            return Some(Sentence::routine("progress", progress(step, from, result)));
        }
        Message::InstallSnapshotReply { result: SnapshotResult::Received { bytes }, .. } => {
            ("snapshot", format!("learns that node {from} has {bytes} bytes of the snapshot"))
        }
        Message::InstallSnapshotReply { snapshot_index: index, .. } => {
            ("snapshot", format!("learns that node {from} has everything up to entry {index}"))
        }
    };
    Some(Sentence::detail(chapter, text))
}

fn vote(step: &Step, from: NodeId, request: &Message, (term, index): (Term, LogIndex)) -> String {
    let own = step.after;
    let is_pre_vote = matches!(request, Message::PreVote { .. });
    let answer = step.sent().find_map(|(_, message)| match message {
        Message::PreVoteReply { granted, .. } | Message::RequestVoteReply { granted, .. } => {
            Some(*granted)
        }
        _ => None,
    });
    let loyalty = match own.role {
        Role::Leader => "it is the leader itself",
        _ => "it has heard from a leader within the shortest election timeout",
    };
    let fits = "and the candidate's log is at least as up-to-date as its own";
    let why = match (answer, own.voted_for) {
        (None, _) => return format!("ignores the candidate {from}: {loyalty}"),
        (Some(true), _) if is_pre_vote => {
            return format!("would vote for node {from}: it hears no leader, {fits}");
        }
        (Some(true), _) => {
            return format!("votes for node {from}: its vote in this term is free, {fits}");
        }
        _ if request.term() < own.term => {
            format!("the candidate's term, {}, is older than its own, {}", request.term(), own.term)
        }
        (_, Some(other)) if other != from && !is_pre_vote => {
            format!("it has already voted for node {other} in term {}", own.term)
        }
        _ if term < own.last_term => {
            format!("the candidate's last term, {term}, is older than its own, {}", own.last_term)
        }
        _ if term == own.last_term && index < own.last_index => {
            format!("the candidate's log ends at entry {index}, its own at {}", own.last_index)
        }
        _ if is_pre_vote => loyalty.to_owned(),
        _ => "it does not consider itself a voter".to_owned(),
    };
    format!("refuses node {from} its {}: {why}", if is_pre_vote { "pre-vote" } else { "vote" })
}

fn tally(step: &Step, from: NodeId, what: &str, granted: bool, is_open: bool) -> String {
    if !is_open {
        return format!("ignores the answer of node {from}: that round of {what}s is over");
    }
    let news = format!("{} the {what} of node {from}", if granted { "gets" } else { "is denied" });
    match step.core.role_state() {
        RoleState::PreCandidate { votes, .. } | RoleState::Candidate { votes, .. }
            if step.after.role == step.before.role =>
        {
            let supporters = node_list(votes.iter().filter(|it| *it.1).map(|it| *it.0));
            let needed = majority(&step.after.configuration);
            format!("{news}. It has the support of {supporters}, and needs {needed}")
        }
        _ => format!("{news}, which completes a majority"),
    }
}

fn majority(Configuration { voters, outgoing, .. }: &Configuration) -> String {
    if outgoing.is_empty() {
        return format!("more than half of the {} voters", voters.len());
    }
    let [old, new] = [outgoing, voters].map(|ids| node_list(ids.iter().copied()));
    format!("both a majority of {old} and one of {new}")
}

fn disk_write<'a>(step: &Step<'a>) -> Option<&'a Persist<TermAndVote>> {
    step.effects.iter().find_map(|it| if let Effect::Persist(it) = it { Some(it) } else { None })
}

fn append(step: &Step, from: NodeId, request: &Message) -> Option<Sentence> {
    let Message::AppendEntries { prev_log_index: index, prev_log_term, entries, .. } = request
    else {
        return None;
    };
    let result = step.sent().find_map(|(_, message)| match message {
        Message::AppendEntriesReply { result, .. } => Some(*result),
        _ => None,
    })?;
    let (old_end, end) = (step.before.last_index, step.after.last_index);
    let removed = disk_write(step).and_then(|it| Some(entry_range(it.truncate_from?, old_end)));
    let added = disk_write(step).and_then(|it| Some(entry_range(it.entries.first()?.index, end)));
    let weight = match (&removed, entries.is_empty()) {
        (Some(_), _) => Weight::Notable,
        (None, false) => Weight::Detail,
        (None, true) => Weight::Routine,
    };
    let text = match (result, removed, added) {
        (AppendResult::Conflict { term: Term(0), .. }, ..) => {
            format!("refuses: the message follows entry {index}, but its log ends at {end}")
        }
        (AppendResult::Conflict { term, .. }, ..) => format!(
            "refuses: its entry {index} has term {term}, but the leader's has term {prev_log_term}"
        ),
        (_, Some(removed), Some(added)) => {
            format!("replaces its {removed} with the leader's {added}: their terms conflict")
        }
        (_, Some(removed), None) => format!("removes {removed}, although nothing conflicts"),
        (_, None, Some(added)) => {
            format!("appends {added}: its log matches the leader's at entry {index}")
        }
        _ if entries.is_empty() => {
            format!("restarts its timer, and answers the heartbeat of leader {from}")
        }
        _ => "has these entries already. Nothing conflicts, so it removes nothing".to_owned(),
    };
    Some(Sentence { weight, ..Sentence::detail("replication", text) })
}

fn progress(step: &Step, from: NodeId, result: AppendResult) -> String {
    let old = &step.before.peers[&from];
    let new = step.after.peers.get(&from).unwrap_or(old);
    match result {
        AppendResult::Matched(index) if index > old.match_index => {
            format!("learns that the log of node {from} matches its own up to entry {index}")
        }
        AppendResult::Matched(_) => format!("learns that node {from} still follows it"),
        AppendResult::Conflict { rejected, .. }
            if new.state != old.state && new.state != "probe" =>
        {
            format!("learns that node {from} lacks entry {rejected}")
        }
        AppendResult::Conflict { .. } if new.next_index < old.next_index => format!(
            "moves the next index of node {from} back from {} to {}, to find where the logs agree",
            old.next_index, new.next_index
        ),
        _ => format!("learns nothing new from the refusal of node {from}"),
    }
}

fn new_term(step: &Step) -> Option<Sentence> {
    let (before, after) = (step.before, step.after);
    let sees = format!("sees the newer term {}", after.term);
    match before.role {
        _ if after.term == before.term || after.elections_started > before.elections_started => {
            None
        }
        Role::Leader => Some(Sentence::notable("state", format!("{sees}, and steps down"))),
        _ => Some(Sentence::detail("state", format!("{sees}, and adopts it"))),
    }
}

fn new_role(step: &Step) -> Option<Sentence> {
    let (before, after, term) = (step.before, step.after, step.after.term);
    let text = match (before.role, after.role) {
        (_, Role::Candidate) if term > before.term => {
            format!("becomes a candidate in term {term}, votes for itself and asks for votes")
        }
        (old, new) if old == new => return None,
        (_, Role::PreCandidate) => {
            format!("asks who would vote for it, and stays in term {term} until a majority would")
        }
        (_, Role::Leader) => {
            format!("leads term {term}, and begins it with the no-op entry {}", after.last_index)
        }
        (Role::Leader, _) if term == before.term => match step.input {
            Input::Elapsed => "steps down: no majority has answered for an election timeout".into(),
            _ => "steps down: it is no longer a voter".into(),
        },
        _ => return None,
    };
    Some(Sentence::notable("election", text))
}

fn commit(step: &Step) -> Option<Sentence> {
    let (before, after) = (step.before, step.after);
    let committed = (after.commit_index > before.commit_index)
        .then(|| entry_range(before.commit_index.next(), after.commit_index));
    if before.role != Role::Leader || after.term > before.term {
        let entries = committed.filter(|_| after.snapshot_index == before.snapshot_index)?;
        let text = format!("applies {entries}, which the leader's commit index covers");
        return Some(Sentence::detail("commit_index", text));
    }
    let reported = match step.input {
        Input::Receive {
            from,
            message: Message::AppendEntriesReply { result: AppendResult::Matched(index), term, .. },
        } if *term == after.term => Some((*from, *index)),
        _ => None,
    };
    let holds = |id, index| match before.peers.get(&id) {
        Some(peer) => peer.match_index >= index || reported.is_some_and(|it| it.0 == id),
        None => after.durable_index >= index,
    };
    let members = &before.configuration;
    let holders = |index| {
        node_list(members.voters.union(&members.outgoing).copied().filter(|id| holds(*id, index)))
    };
    if let Some(entries) = committed {
        let (index, term) = (after.commit_index, step.log.get(after.commit_index)?.term);
        let origin = if term == after.term { "its own" } else { "the earlier" };
        let why =
            format!("a majority ({}) has entry {index}, of {origin} term {term}", holders(index));
        return Some(Sentence::notable("safety", format!("commits {entries}: {why}")));
    }
    let (from, index) = reported.filter(|it| it.1 > after.commit_index)?;
    before.peers.get(&from).filter(|peer| peer.match_index < index)?;
    // The majority may have only a part of what this follower has.
    let mut open = step.log.entries.iter().filter(|it| it.index > after.commit_index);
    let stored = |at| at <= index && quorum::quorum(members, |id| holds(id, at));
    let text = match open.rfind(|it| stored(it.index)) {
        Some(entry) => format!(
            "does not commit entry {}, although {} have it: it is from term {}, and a leader \
             counts copies only for its own term, {}",
            entry.index,
            holders(entry.index),
            entry.term,
            after.term
        ),
        None => {
            let why =
                format!("{} confirmed it, but it needs {}", holders(index), majority(members));
            format!("cannot commit entry {index} yet: {why}")
        }
    };
    Some(Sentence::detail("safety", text))
}

fn new_members(step: &Step) -> Option<Sentence> {
    let (old, new) = (&step.before.configuration, &step.after.configuration);
    let text = format!("uses the latest members in its log: decisions need {}", majority(new));
    let weight = if step.after.role == Role::Leader { Weight::Notable } else { Weight::Routine };
    (old != new).then(|| Sentence { weight, ..Sentence::detail("membership", text) })
}

fn effect(step: &Step, effect: &Effect<Raft>) -> Option<Sentence> {
    let (chapter, text) = match effect {
        Effect::Accepted { index, .. } => {
            let what = content(step.log.get(*index)?);
            ("replication", format!("appends “{what}” as entry {index}, and replicates it"))
        }
        Effect::ServeRead { at, .. } => ("read_index", read(step, *at)),
        Effect::Refuse { why, .. } => {
            let (chapter, why) = refusal(why);
            (chapter, format!("refuses the request: {why}"))
        }
        Effect::ReadSnapshot { to, offset: 0, .. } => {
            ("snapshot", format!("sends its snapshot: node {to} needs entries that are discarded"))
        }
        Effect::InstallSnapshot { index } => {
            ("snapshot", format!("replaces its state with the complete snapshot of entry {index}"))
        }
        Effect::Compact { to } => {
            ("snapshot", format!("discards its log up to entry {to}: the snapshot covers it"))
        }
        Effect::PeerRejected { from, why } => {
            ("validation", format!("rejects a message of node {from}: {why}"))
        }
        _ => return None,
    };
    Some(Sentence::notable(chapter, text))
}

fn read(step: &Step, at: LogIndex) -> String {
    let mut writes = step.log.entries.iter().filter(|it| matches!(it.payload, Payload::Command(_)));
    let last = writes.rfind(|it| it.index <= at).filter(|_| at <= step.after.commit_index);
    let value = last.map(|it| format!(" (last write: {})", content(it))).unwrap_or_default();
    let why = match step.input {
        Input::Read { .. } => ", without asking another node",
        _ => ": a majority has confirmed the leader",
    };
    format!("answers the read as of entry {at}{value}{why}")
}

fn refusal(why: &Refusal) -> (&'static str, String) {
    match why {
        Refusal::NotLeader { leader: Some(id) } => ("state", format!("node {id} is the leader")),
        Refusal::NotLeader { leader: None } => ("state", "it knows no leader".into()),
        Refusal::Busy => ("replication", "it must first commit what is in progress".into()),
        Refusal::ChangeUnderWay => ("membership", "an earlier change is not complete".into()),
        Refusal::NotCaughtUp { node } => ("membership", format!("node {node} has not caught up")),
        Refusal::Invalid(why) => ("membership", why.clone()),
        Refusal::TransferFailed { to } => ("transfer", format!("node {to} did not take over")),
    }
}
