//! The properties that must hold over the honest nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvraft_core_api::Payload;
use kvraft_simplex::Voters;
use kvraft_simplex::safety::SafetyCheck;
use kvraft_types::{LogIndex, NodeId, RequestId};

use crate::disk::Machine;
use crate::node::Action;

/// Description of a violated property.
pub type Violation = String;

/// Request of a client that has no answer yet.
enum Open {
    Write(Bytes),
    /// A read, with the last index that an honest node had applied or acknowledged when it began.
    Read(LogIndex),
}

pub struct Properties {
    voters: Voters,
    pub liars: BTreeSet<NodeId>,
    /// Judges the votes, and not only what comes of them. Scripts turn it off to show the damage.
    pub judges_votes: bool,
    /// False if more than `f` nodes lie. They can then make a read stale without any evidence.
    pub judges_reads: bool,
    states: BTreeMap<LogIndex, (Machine, NodeId)>,
    commands: BTreeMap<LogIndex, Bytes>,
    safety: SafetyCheck,
    open: BTreeMap<RequestId, Open>,
    /// Index that each answered write has, until an honest node applies it.
    promised: BTreeMap<LogIndex, Bytes>,
    acknowledged: LogIndex,
    tickets: u64,
}

impl Properties {
    pub fn new(voters: Voters, liars: BTreeSet<NodeId>) -> Properties {
        let (states, commands, safety, open, promised) = Default::default();
        let (judges_votes, acknowledged, tickets) = (true, LogIndex(0), 0);
        Properties {
            voters,
            liars,
            judges_votes,
            judges_reads: true,
            states,
            commands,
            safety,
            open,
            promised,
            acknowledged,
            tickets,
        }
    }

    /// Registers a write of `command`, or a read, and returns its ticket.
    pub fn begin(&mut self, command: Option<Bytes>) -> RequestId {
        self.tickets += 1;
        let ticket = RequestId(self.tickets);
        let applied = self.states.keys().next_back().copied().unwrap_or_default();
        let read = Open::Read(self.acknowledged.max(applied));
        self.open.insert(ticket, command.map_or(read, Open::Write));
        ticket
    }

    pub fn is_open(&self, ticket: RequestId) -> bool {
        self.open.contains_key(&ticket)
    }

    pub fn check(&mut self, id: NodeId, action: &Action) -> Result<(), Violation> {
        if self.liars.contains(&id) {
            return Ok(());
        }
        match action {
            Action::Signed { vote, block } if self.judges_votes => {
                block.iter().for_each(|block| self.safety.add_block(block));
                let verdict = self.safety.add_vote(*vote, &self.voters, self.liars.len());
                verdict.map_err(|error| format!("safe votes: {error}"))
            }
            Action::Reached { state, entry } => {
                let (first, by) = *self.states.entry(state.index).or_insert((*state, id));
                let index = state.index;
                if first != *state {
                    return Err(format!("one chain: nodes {by} and {id} differ at index {index}"));
                }
                if let Some(Payload::Command(command)) = entry.as_ref().map(|it| &it.payload) {
                    self.commands.insert(index, command.clone());
                }
                match self.promised.remove(&index) {
                    Some(command) => self.check_write(index, command),
                    None => Ok(()),
                }
            }
            Action::Wrote { ticket, index } => {
                let Some(Open::Write(command)) = self.open.remove(ticket) else {
                    return Err(format!("clients: node {id} answers write {ticket} twice"));
                };
                self.acknowledged = self.acknowledged.max(*index);
                if self.states.contains_key(index) {
                    return self.check_write(*index, command);
                }
                self.promised.insert(*index, command);
                Ok(())
            }
            Action::Read { ticket, at } => match self.open.remove(ticket) {
                Some(Open::Read(floor)) if *at >= floor || !self.judges_reads => Ok(()),
                _ => Err(format!("clients: node {id} serves a stale read at index {at}")),
            },
            Action::Rejected { from, why } if !self.liars.contains(from) => {
                Err(format!("trust: node {id} rejects a message of the honest node {from}: {why}"))
            }
            Action::Convicted(evidence)
                if self.judges_votes && !self.liars.contains(&evidence.culprit()) =>
            {
                Err(format!("trust: node {id} convicts an honest node: {evidence}"))
            }
            _ => Ok(()),
        }
    }

    fn check_write(&self, index: LogIndex, command: Bytes) -> Result<(), Violation> {
        match self.commands.get(&index) == Some(&command) {
            true => Ok(()),
            false => Err(format!("clients: the write acknowledged at index {index} is lost")),
        }
    }
}
