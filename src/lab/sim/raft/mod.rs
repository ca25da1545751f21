//! Raft in the simulator: its properties of leaders and votes, one in each file, and the search for
//! its known bugs.

pub mod check_quorum;
pub mod election_safety;
mod known_bugs;
pub mod leader_append_only;
pub mod leader_completeness;
pub mod pre_vote;
pub mod transfer;

use crate::SimulatedCore;
use crate::bug_search::BugSearch;
use crate::coverage::CoverageEvent;
use crate::format::PRINTER;
use crate::properties::{Properties, PropertyResult, durability};
use election_safety::ElectionSafety;
use kvraft_consensus::raft::{AppendResult, HardState, Message, Raft};
use kvraft_core_api::{Entry, Persist};
use kvraft_types::known_bugs::Bug;
use kvraft_types::{Instant, LogIndex, NodeId, Term};

impl Properties<Raft> {
    /// Checks a leader that tells another node to start an election.
    pub fn hands_over(&mut self, id: NodeId, to: NodeId) -> PropertyResult {
        match (self.logs.get(&id), self.logs.get(&to)) {
            (Some(leader), Some(target)) => transfer::hands_over((id, leader), (to, target)),
            _ => Ok(()),
        }
    }
}

impl SimulatedCore for Raft {
    type Checks = ElectionSafety;
    type KnownBug = Bug;

    fn check_write(
        properties: &mut Properties<Raft>,
        id: NodeId,
        persist: &Persist<HardState>,
    ) -> PropertyResult {
        properties.mirror(id).map_or(Ok(()), |model| leader_append_only::check(id, model, persist))
    }

    fn check_send(
        properties: &mut Properties<Raft>,
        from: NodeId,
        to: NodeId,
        message: &Message,
    ) -> PropertyResult {
        let Some(model) = properties.logs.get(&from) else { return Ok(()) };
        match message {
            Message::RequestVoteReply { term, granted: true } => {
                // A recovering node votes only for its only peer, and need not record that.
                if properties.strict && !model.is_recovering {
                    durability::vote_is_durable(from, model, *term, to)?;
                }
                properties.own.votes(from, *term, to)
            }
            Message::AppendEntriesReply { result: AppendResult::Matched(index), .. } => {
                if properties.strict {
                    durability::entry_is_durable(from, model, *index)?;
                }
                properties.durability.promised(from, model, *index);
                Ok(())
            }
            Message::TimeoutNow { .. } => properties.hands_over(from, to),
            _ => Ok(()),
        }
    }

    fn check_leader(properties: &mut Properties<Raft>, id: NodeId, term: Term) -> PropertyResult {
        properties.own.leads(id, term)?;
        let Some(model) = properties.mirror(id) else { return Ok(()) };
        leader_completeness::check(id, term, model, &properties.committed)
    }

    fn check_superseded(id: NodeId, since: Instant, now: Instant) -> PropertyResult {
        check_quorum::leads_since(id, since, now)
    }

    fn check_step_down(id: NodeId, from: NodeId, message: &Message) -> PropertyResult {
        match message {
            Message::PreVote { .. } => pre_vote::deposes(id, from),
            _ => Ok(()),
        }
    }

    fn coverage_of(message: &Message) -> Option<CoverageEvent> {
        match message {
            Message::RequestVote { .. } => Some(CoverageEvent::Election),
            Message::PreVote { .. } => Some(CoverageEvent::PreVote),
            Message::TimeoutNow { .. } => Some(CoverageEvent::TransferBegun),
            Message::InstallSnapshot { .. } => Some(CoverageEvent::SnapshotSent),
            Message::ReadIndex { .. } => Some(CoverageEvent::FollowerRead),
            _ => None,
        }
    }

    fn link_bytes(message: &Message) -> usize {
        match message {
            Message::AppendEntries { entries, .. } => {
                80 + entries.iter().map(|entry| 40 + entry.size()).sum::<usize>()
            }
            Message::InstallSnapshot { data, .. } => 80 + data.len(),
            _ => 64,
        }
    }

    fn describe(message: &Message) -> String {
        message.describe(PRINTER)
    }

    fn is_notable(message: &Message) -> bool {
        match message {
            Message::AppendEntries { entries, .. } => !entries.is_empty(),
            Message::AppendEntriesReply { result, .. } => {
                matches!(result, AppendResult::Conflict { .. })
            }
            _ => message.term().is_some(),
        }
    }

    fn acknowledged(message: &Message) -> Option<(Term, LogIndex)> {
        match message {
            Message::AppendEntriesReply { term, result: AppendResult::Matched(index), .. } => {
                Some((*term, *index))
            }
            _ => None,
        }
    }

    fn entries_mut(message: &mut Message) -> Option<&mut Vec<Entry>> {
        match message {
            Message::AppendEntries { entries, .. } => Some(entries),
            _ => None,
        }
    }

    fn search_for(bug: Bug) -> BugSearch {
        known_bugs::search_for(bug)
    }
}
