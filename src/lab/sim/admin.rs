//! Simulated operators, who change the membership, transfer leadership and take snapshots while
//! faults occur. This module also manages the nodes that join and leave.
//!
//! An operator asks for any change at any time. Only the leader's guard protects the quorum.

use std::time::Duration;

use super::SimulatedCore;
use super::coverage::CoverageEvent;
use super::properties::soundness::unsound;
use super::properties::{PropertyResult, Rule};
use super::schedule::{CrashLoss, OperatorRequest, Target};
use super::simulation::{ScheduledEvent, Simulation};
use kvraft_core_api::{Configuration, MembershipChange, Payload};
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_replica::{Event, Observation};
use kvraft_types::{LogIndex, NodeId, RequestId};

static SAFE_CHANGE: Rule = Rule {
    name: "safe change of members",
    section: "src/consensus/core-api/roster.rs",
    says: "a leader begins no change of the voters that stops a working cluster",
};

/// Time within which a leader notices that a member does not count, even on a slow clock. A fault
/// within that time is as unforeseeable as one after the change.
const NOTICE_TIME: Duration = Duration::from_secs(3);

/// Timeout of an operator's request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Longest time in milliseconds that a removed node keeps running. In practice, an operator stops
/// its process some time after the removal.
const MAX_LINGER_MILLIS: u64 = 2_000;

/// In one of this many runs, the operator forgets that, and a removed node runs ten times as long.
const FORGETFUL_SEEDS: u64 = 8;

impl<C: SimulatedCore> Simulation<C> {
    /// Sends an operator's request to the leader, or to the first node if no node leads. A snapshot
    /// request goes to its target.
    pub fn send_admin_request(&mut self, request: OperatorRequest) -> PropertyResult {
        let leader = self.leader();
        let (node_index, order) = match request {
            OperatorRequest::Snapshot { target } => {
                (self.find(target), Some(AdminRequest::TakeSnapshot))
            }
            OperatorRequest::Transfer { to } => {
                let to = to.map(|to| self.nodes[self.find(to)].id);
                (leader, Some(AdminRequest::Transfer { to }))
            }
            _ => {
                let changes = self.changes(request, leader)?;
                (leader, changes.map(|changes| AdminRequest::ChangeMembership { changes }))
            }
        };
        let node = &self.nodes[node_index];
        let (Some(order), true) = (order, node.is_up() && node.paused == 0) else { return Ok(()) };
        // Clients' request ids count up from zero, operators' ids down from the maximum.
        let ticket = RequestId(u64::MAX - self.steps);
        if let AdminRequest::ChangeMembership { .. } = order {
            self.undecided_changes.insert(ticket, self.now + TIMEOUT);
        }
        self.turn(node_index, Event::Order { ticket, order, timeout: TIMEOUT })
    }

    /// Waits while a leader's guard holds a change, so that the next configuration is known.
    pub(crate) fn await_decisions(&mut self) -> PropertyResult {
        let deadline = self.undecided_changes.values().copied().max();
        if let Some(deadline) = deadline.filter(|deadline| *deadline > self.now) {
            self.run(deadline, |simulation| simulation.undecided_changes.is_empty())?;
        }
        Ok(())
    }

    /// Translates a request into membership changes, based on the leader's configuration.
    fn changes(
        &mut self,
        request: OperatorRequest,
        leader: usize,
    ) -> Result<Option<Vec<MembershipChange>>, super::PropertyViolation> {
        let Some(core) = self.nodes[leader].core() else { return Ok(None) };
        let current = core.status().configuration;
        let learner = |nth: u64| {
            let count = current.learners.len().max(1) as u64;
            current.learners.iter().nth((nth % count) as usize).copied()
        };
        let promote = |nth| learner(nth).map(|node| MembershipChange::Promote { node });
        let voter = |target| current.voters.get(&self.nodes[self.find(target)].id).copied();
        Ok(match request {
            OperatorRequest::AddLearner => {
                let joining = self.next_spare(&current)?;
                joining.map(|node| {
                    vec![MembershipChange::AddLearner { node, address: format!("sim:{node}") }]
                })
            }
            OperatorRequest::Promote { nth } => promote(nth).map(|change| vec![change]),
            OperatorRequest::Demote { target } => {
                voter(target).map(|node| vec![MembershipChange::Demote { node }])
            }
            OperatorRequest::Remove { target: Target::Node(node) }
                if current.learners.contains(&node) =>
            {
                Some(vec![MembershipChange::Remove { node }])
            }
            OperatorRequest::Remove { target } => {
                voter(target).map(|node| vec![MembershipChange::Remove { node }])
            }
            OperatorRequest::Replace { target } => match (promote(0), voter(target)) {
                (Some(change), Some(node)) => Some(vec![change, MembershipChange::Remove { node }]),
                _ => None,
            },
            OperatorRequest::Transfer { .. } | OperatorRequest::Snapshot { .. } => None,
        })
    }

    /// Checks that the voters which count can commit a change that a leader begins.
    pub(crate) fn check_change(&mut self, leader: usize, seen: &Observation<C>) -> PropertyResult {
        let node = &self.nodes[leader];
        let (Observation::Asked(persist), true) = (seen, node.leads) else { return Ok(()) };
        for entry in &persist.entries {
            let Payload::Configuration(joint) = &entry.payload else { continue };
            self.undecided_changes.clear();
            if joint.outgoing.is_empty() {
                continue;
            }
            self.coverage.count(CoverageEvent::JointChange);
            let absent = self.ids_where(|other| self.now.since(other.counted_at) > NOTICE_TIME);
            let before = Configuration { voters: joint.outgoing.clone(), ..Default::default() };
            let works = |configuration| Self::roster(configuration, &absent).has_quorum();
            if works(&before) && !works(joint) {
                return SAFE_CHANGE.violated(format!(
                    "node {} begins a change in entry {} that the voters which count cannot \
                     commit\n{}",
                    node.id,
                    entry.index,
                    self.describe()
                ));
            }
        }
        Ok(())
    }

    /// Returns a running node that is not a member and never was. Creates its empty log if needed.
    fn next_spare(
        &mut self,
        current: &Configuration,
    ) -> Result<Option<NodeId>, super::PropertyViolation> {
        let members = current.members();
        let fresh = |node_index: &usize| {
            let node = &self.nodes[*node_index];
            !node.retired && !node.removed && !members.contains(&node.id)
        };
        let first = self.schedule.nodes as usize;
        let Some(node_index) = (first..self.nodes.len()).find(fresh) else { return Ok(None) };
        if !self.nodes[node_index].born && self.disk_is_at_fault(node_index) {
            return Ok(None);
        }
        let node = &mut self.nodes[node_index];
        let id = node.id;
        if !node.born {
            node.create_log(None)
                .map_err(|error| unsound(format!("node {id} cannot be created: {error}")))?;
            self.properties.created_empty(id);
            self.coverage.count(CoverageEvent::Joined);
            self.start(node_index)?;
        }
        Ok(Some(id))
    }

    /// Records the response to an operator's request.
    pub fn order_done(&mut self, ticket: RequestId, result: &AdminResult) {
        let now = self.now;
        let request = u64::MAX - ticket.0;
        self.undecided_changes.remove(&ticket);
        self.coverage.count(match result {
            AdminResult::Done(_) => CoverageEvent::OrderDone,
            AdminResult::Refused { .. } => CoverageEvent::OrderRefused,
            AdminResult::Unknown(_) => CoverageEvent::OrderUnknown,
        });
        self.story.record(now, || match result {
            AdminResult::Done(says) => format!("operator {request} receives: {says}"),
            AdminResult::Refused { message, .. } => {
                format!("operator {request} is refused: {message}")
            }
            AdminResult::Unknown(why) => format!("operator {request} gets no result: {why}"),
        });
    }

    /// Stops the process of a removed node permanently.
    pub fn retire(&mut self, node_index: usize) {
        self.crash(node_index, CrashLoss::Nothing);
        self.nodes[node_index].retired = true;
    }

    /// Counts what an observation shows. Returns true if the state machine applied something.
    pub fn count_observation(&mut self, node_index: usize, observation: &Observation<C>) -> bool {
        match observation {
            Observation::Asked(persist) => {
                self.coverage
                    .add(CoverageEvent::Truncation, u64::from(persist.truncate_from.is_some()));
                self.coverage.add(CoverageEvent::LogDiscarded, u64::from(persist.discard_log));
                false
            }
            Observation::ReadLog { .. } => {
                self.coverage.count(CoverageEvent::LogRead);
                false
            }
            Observation::SnapshotSaved { .. } => {
                self.coverage.count(CoverageEvent::SnapshotTaken);
                false
            }
            Observation::Compacted { .. } => {
                self.coverage.count(CoverageEvent::Compacted);
                false
            }
            Observation::Durable(_) => false,
            Observation::Installed { .. } => {
                self.coverage.count(CoverageEvent::SnapshotInstalled);
                true
            }
            Observation::Applied { index, payload, .. } => {
                if let Payload::Configuration(configuration) = payload {
                    let node = &mut self.nodes[node_index];
                    let state = node.replica.as_ref().and_then(|replica| replica.state());
                    let version = state.map_or(0, |state| state.version());
                    node.addresses.note_removals(self.now, configuration, version);
                    self.membership_applied(*index, configuration);
                }
                true
            }
        }
    }

    /// Handles a committed configuration: counts the changes and schedules the shutdown of removed
    /// nodes.
    fn membership_applied(&mut self, index: LogIndex, now: &Configuration) {
        if index <= self.members.0 {
            return;
        }
        let (_, before) = std::mem::replace(&mut self.members, (index, now.clone()));
        if !now.outgoing.is_empty() || index == LogIndex(1) {
            return;
        }
        self.coverage.count(CoverageEvent::ChangeDone);
        let leader = self.nodes[self.leader()].id;
        let was: Vec<NodeId> = before.members().into_iter().collect();
        for id in was {
            let voted = before.voters.contains(&id) || before.outgoing.contains(&id);
            let (votes, learns) = (now.voters.contains(&id), now.learners.contains(&id));
            let kind = match (voted, votes, learns) {
                (true, false, true) => CoverageEvent::Demoted,
                (_, false, false) => CoverageEvent::Removed,
                _ if before.learners.contains(&id) && votes => CoverageEvent::Promoted,
                _ if votes && !before.outgoing.is_empty() && !before.outgoing.contains(&id) => {
                    CoverageEvent::Promoted
                }
                _ => continue,
            };
            self.coverage.count(kind);
            if !votes && voted && id == leader {
                self.coverage.count(CoverageEvent::LeaderRemoved);
            }
            if kind == CoverageEvent::Removed {
                let node = (id.0 - 1) as usize;
                self.nodes[node].removed = true;
                let is_forgotten = self.schedule.seed % FORGETFUL_SEEDS == FORGETFUL_SEEDS - 1;
                let longest = MAX_LINGER_MILLIS * if is_forgotten { 10 } else { 1 };
                let lingers = Duration::from_millis(self.digest % longest);
                self.enqueue(self.now + lingers, ScheduledEvent::Retire { node });
            }
        }
    }
}
