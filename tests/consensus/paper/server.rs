//! Server under test, with its disk and its state machine. Tests inspect the messages that it
//! sends, and make up those of the other servers.

use std::time::Duration;

use bytes::Bytes;
use kvraft_consensus::raft::{AppendResult, HardState, Message, Raft};
use kvraft_consensus::{
    Config, Configuration, Consensus, Effect, Entry, Input, MembershipChange, Payload, Persist,
    PersistedState, Proposal, Refusal, Role, SnapshotMetadata, Status,
};
use kvraft_types::{Instant, LogIndex, NodeId, RequestId, Term, WriteId};

/// Server 1 of a group. See the [module](self).
pub struct Server {
    pub raft: Raft,
    pub now: Instant,
    /// Log on disk.
    pub log: Vec<Entry>,
    pub hard_state: HardState,
    /// True if writes are pending until `persist` is called.
    pub slow_disk: bool,
    pub writes: Vec<Persist<HardState>>,
    held: Vec<(WriteId, NodeId, Message)>,
    sent: Vec<(NodeId, Message)>,
    /// Entries that the state machine has applied.
    pub applied: Vec<Entry>,
    pub refused: Vec<(RequestId, Refusal)>,
    /// Reads that may be served, and the index that must be applied first.
    pub served: Vec<(RequestId, LogIndex)>,
    /// Effects that are only recorded: snapshots, compactions, rejections.
    pub others: Vec<Effect<Raft>>,
    last_request_id: u64,
}

/// Returns a configuration with these voters.
pub fn voters(ids: impl IntoIterator<Item = u64>) -> Configuration {
    Configuration { voters: ids.into_iter().map(NodeId).collect(), ..Configuration::default() }
}

/// Returns an entry whose command is its own index and term.
pub fn entry(index: u64, term: u64) -> Entry {
    let payload = Payload::Command(Bytes::from(format!("{index}/{term}")));
    Entry { index: LogIndex(index), term: Term(term), payload }
}

pub fn configuration(index: u64, term: u64, configuration: Configuration) -> Entry {
    let payload = Payload::Configuration(configuration);
    Entry { index: LogIndex(index), term: Term(term), payload }
}

/// Returns server 1 of three, whose log contains only the configuration.
pub fn server() -> Server {
    Server::new(3, &[])
}

impl Server {
    /// Returns server 1 of `size`. After the configuration its log contains an entry of each of
    /// these `terms`.
    pub fn new(size: u64, terms: &[u64]) -> Server {
        let mut log = vec![configuration(1, 1, voters(1..=size))];
        log.extend(terms.iter().zip(2..).map(|(term, index)| entry(index, *term)));
        let hard_state = HardState { term: log[log.len() - 1].term, voted_for: None };
        Server::start(Config::new(NodeId(1), 7), Instant::default(), log, hard_state)
    }

    /// Returns server 1 of three, which keeps `keep_entries` entries that a snapshot covers.
    pub fn keeping(keep_entries: u64, terms: &[u64]) -> Server {
        let Server { log, hard_state, now, .. } = Server::new(3, terms);
        let mut config = Config::new(NodeId(1), 7);
        config.keep_entries = keep_entries;
        Server::start(config, now, log, hard_state)
    }

    pub fn start(config: Config, now: Instant, log: Vec<Entry>, hard_state: HardState) -> Server {
        let mut term_runs: Vec<(LogIndex, Term)> = Vec::new();
        let mut configurations = Vec::new();
        for entry in &log {
            if term_runs.last().is_none_or(|run| run.1 != entry.term) {
                term_runs.push((entry.index, entry.term));
            }
            if let Payload::Configuration(configuration) = &entry.payload {
                configurations.push((entry.index, configuration.clone()));
            }
        }
        let saved = PersistedState {
            hard_state: hard_state.clone(),
            snapshot: SnapshotMetadata::default(),
            log_start: (LogIndex(0), Term(0)),
            configurations,
            term_runs,
            last_index: log.last().map(|entry| entry.index).unwrap_or_default(),
        };
        let raft = Raft::recover(now, config, saved);
        let (writes, held, sent) = (Vec::new(), Vec::new(), Vec::new());
        let (applied, refused, served, others) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let (slow_disk, tickets) = (false, 0);
        Server {
            raft,
            now,
            log,
            hard_state,
            slow_disk,
            writes,
            held,
            sent,
            applied,
            refused,
            served,
            others,
            last_request_id: tickets,
        }
    }

    /// Crashes the server and restarts it from its disk.
    pub fn restart(self, config: Config) -> Server {
        Server::start(config, self.now, self.log, self.hard_state)
    }

    fn next_request_id(&mut self) -> RequestId {
        self.last_request_id += 1;
        RequestId(self.last_request_id)
    }

    /// Passes an event to the core, and returns the messages that the server sends. Messages that
    /// wait for the disk are not included.
    pub fn step(&mut self, input: Input<Raft>) -> Vec<(NodeId, Message)> {
        self.execute(input);
        std::mem::take(&mut self.sent)
    }

    fn execute(&mut self, input: Input<Raft>) {
        let before = self.raft.checkpoint();
        let effects = self.raft.step(self.now, input);
        self.raft.assert_invariants(&before);
        let mut inputs = Vec::new();
        for effect in effects {
            match effect {
                Effect::Persist(write) => self.writes.push(write),
                Effect::Send { to, message, after: None } => self.sent.push((to, message)),
                Effect::Send { to, message, after: Some(seq) } => {
                    self.held.push((seq, to, message));
                }
                Effect::Apply { entries, .. } => {
                    let index = entries[entries.len() - 1].index;
                    self.applied.extend(entries);
                    inputs.push(Input::Applied { index });
                }
                Effect::ReadLog { from, to, .. } => {
                    let written = self.writes.iter().flat_map(|write| &write.entries);
                    let all = self.log.iter().chain(written);
                    let entries = all.filter(|e| e.index >= from && e.index <= to).cloned();
                    inputs.push(Input::LogRead { from, entries: entries.collect() });
                }
                Effect::Refuse { ticket: request_id, why } => self.refused.push((request_id, why)),
                Effect::ServeRead { ticket: request_id, at } => self.served.push((request_id, at)),
                Effect::Accepted { .. } => {}
                other => self.others.push(other),
            }
        }
        if !self.slow_disk {
            self.finish_writes();
        }
        inputs.into_iter().for_each(|input| self.execute(input));
    }

    fn finish_writes(&mut self) {
        for write in std::mem::take(&mut self.writes) {
            if write.discard_log {
                self.log.clear();
            }
            if let Some(from) = write.truncate_from {
                self.log.retain(|entry| entry.index < from);
            }
            self.log.extend(write.entries);
            self.hard_state = write.hard_state.unwrap_or(self.hard_state.clone());
            let (ready, held): (Vec<_>, Vec<_>) =
                std::mem::take(&mut self.held).into_iter().partition(|held| held.0 <= write.seq);
            self.held = held;
            self.sent.extend(ready.into_iter().map(|(_, to, message)| (to, message)));
            self.execute(Input::Persisted { seq: write.seq });
        }
    }

    /// Completes all pending writes, and returns the messages that waited for them.
    pub fn persist(&mut self) -> Vec<(NodeId, Message)> {
        self.finish_writes();
        std::mem::take(&mut self.sent)
    }

    pub fn receive(&mut self, from: u64, message: Message) -> Vec<(NodeId, Message)> {
        self.step(Input::Receive { from: NodeId(from), message })
    }

    /// Returns the server's response to `message`.
    pub fn answer(&mut self, from: u64, message: Message) -> Option<Message> {
        let sent = self.receive(from, message);
        sent.into_iter().find(|(to, _)| to.0 == from).map(|(_, message)| message)
    }

    /// Advances the time from deadline to deadline, and returns the messages that the server sends.
    pub fn elapse(&mut self, millis: u64) -> Vec<(NodeId, Message)> {
        let end = self.now + Duration::from_millis(millis);
        while let Some(due) = self.raft.next_deadline().filter(|due| *due <= end) {
            self.now = due.max(self.now);
            self.execute(Input::Elapsed);
        }
        self.now = end;
        std::mem::take(&mut self.sent)
    }

    pub fn propose(&mut self, command: &str) -> Vec<(NodeId, Message)> {
        let request_id = self.next_request_id();
        let command = Bytes::copy_from_slice(command.as_bytes());
        self.step(Input::Propose(vec![Proposal { ticket: request_id, command }]))
    }

    pub fn read(&mut self) -> Vec<(NodeId, Message)> {
        let request_id = self.next_request_id();
        self.step(Input::Read { ticket: request_id })
    }

    pub fn transfer(&mut self, to: u64) -> Vec<(NodeId, Message)> {
        let request_id = self.next_request_id();
        self.step(Input::Transfer { ticket: request_id, to: Some(NodeId(to)) })
    }

    pub fn change(&mut self, changes: &[MembershipChange]) -> Vec<(NodeId, Message)> {
        let (request_id, changes) = (self.next_request_id(), changes.to_vec());
        self.step(Input::ChangeMembership { ticket: request_id, changes })
    }

    /// Makes the server a candidate: its election timeout elapses, and it receives all pre-votes.
    /// Returns its messages.
    pub fn campaign(&mut self) -> Vec<(NodeId, Message)> {
        while self.role() != Role::PreCandidate {
            self.elapse(10);
        }
        let next_term = self.term() + 1;
        let mut sent = Vec::new();
        for id in 2..=5 {
            sent.extend(self.receive(id, granted_pre_vote(next_term)));
        }
        sent
    }

    /// Makes the server the leader, and returns its first messages.
    pub fn win(&mut self) -> Vec<(NodeId, Message)> {
        self.campaign();
        let term = self.term();
        let mut sent = Vec::new();
        for id in 2..=5 {
            sent.extend(self.receive(id, vote(term)));
        }
        assert_eq!(self.role(), Role::Leader);
        sent
    }

    /// Makes the server the leader, and commits its no-op with the response of `id`.
    pub fn lead_with(&mut self, id: u64) {
        self.win();
        let last = self.status().last_index.0;
        self.receive(id, matched(self.term(), last));
        assert_eq!(self.commit(), last);
    }

    pub fn status(&self) -> Status {
        self.raft.status()
    }

    pub fn role(&self) -> Role {
        self.status().role
    }

    pub fn term(&self) -> u64 {
        self.status().term.0
    }

    pub fn commit(&self) -> u64 {
        self.status().commit_index.0
    }

    pub fn last(&self) -> u64 {
        self.status().last_index.0
    }

    /// Returns the terms of the log entries on disk.
    pub fn terms(&self) -> Vec<u64> {
        self.log.iter().map(|entry| entry.term.0).collect()
    }
}

pub fn granted_pre_vote(next_term: u64) -> Message {
    let (term, next_term) = (Term(next_term - 1), Term(next_term));
    Message::PreVoteReply { term, next_term, granted: true }
}

pub fn vote(term: u64) -> Message {
    Message::RequestVoteReply { term: Term(term), granted: true }
}

/// Returns a candidate's request. `last` is the index and term of its last entry.
pub fn request_vote(term: u64, last: (u64, u64)) -> Message {
    let (last_log_index, last_log_term) = (LogIndex(last.0), Term(last.1));
    Message::RequestVote { term: Term(term), last_log_index, last_log_term, transfer: false }
}

pub fn pre_vote(next_term: u64, last: (u64, u64)) -> Message {
    let (last_log_index, last_log_term) = (LogIndex(last.0), Term(last.1));
    Message::PreVote { next_term: Term(next_term), last_log_index, last_log_term }
}

/// Returns a leader's request with entries after `previous` (index and term), and its commit index.
pub fn append(term: u64, previous: (u64, u64), entries: Vec<Entry>, commit: u64) -> Message {
    Message::AppendEntries {
        term: Term(term),
        prev_log_index: LogIndex(previous.0),
        prev_log_term: Term(previous.1),
        entries,
        leader_commit: LogIndex(commit),
        round: 0,
    }
}

pub fn matched(term: u64, index: u64) -> Message {
    confirmed(term, index, 0)
}

pub fn confirmed(term: u64, index: u64, round: u64) -> Message {
    let result = AppendResult::Matched(LogIndex(index));
    Message::AppendEntriesReply { term: Term(term), round, result }
}

/// Returns true if a response to AppendEntries reports that the logs match up to `index`.
pub fn is_match(answer: Option<Message>, index: u64) -> bool {
    let Some(Message::AppendEntriesReply { result, .. }) = answer else { return false };
    result == AppendResult::Matched(LogIndex(index))
}

/// Returns true if a response to AppendEntries reports that the previous entry is missing.
pub fn is_conflict(answer: Option<Message>) -> bool {
    let Some(Message::AppendEntriesReply { result, .. }) = answer else { return false };
    matches!(result, AppendResult::Conflict { .. })
}

/// Returns true if a response to RequestVote grants the vote.
pub fn grants_vote(answer: Option<Message>) -> bool {
    matches!(answer, Some(Message::RequestVoteReply { granted: true, .. }))
}

/// Returns the receivers of the messages for which `is` returns true.
pub fn recipients(sent: &[(NodeId, Message)], is: impl Fn(&Message) -> bool) -> Vec<u64> {
    let mut ids: Vec<u64> = sent.iter().filter(|(_, m)| is(m)).map(|(to, _)| to.0).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Returns the entries that were sent to `id`.
pub fn entries_to(sent: &[(NodeId, Message)], id: u64) -> Vec<Entry> {
    let to_it = sent.iter().filter(|(to, _)| to.0 == id);
    to_it
        .flat_map(|(_, message)| match message {
            Message::AppendEntries { entries, .. } => entries.clone(),
            _ => Vec::new(),
        })
        .collect()
}
