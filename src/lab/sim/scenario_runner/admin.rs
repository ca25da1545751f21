//! Operators' requests, which are repeated until they succeed.

use std::time::Duration;

use super::{RESTART_DELAY, index_of};
use crate::SimulatedCore;
use crate::clients::NO_CLIENT;
use crate::properties::PropertyResult;
use crate::scenario_state::{PendingStep, RollingRestart, SimScenarioRunner};
use crate::schedule::{OperatorRequest, Target};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::Effects;
use kvraft_chaos::scenario::AdminAction;
use kvraft_config::Region;
use kvraft_kv::protocol::Request;
use kvraft_kv::{Command, Operation};
use kvraft_types::{NodeId, Revision};

/// Delay before an operator repeats a request.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Next action for a step.
enum Next {
    Done,
    /// Another event must happen first.
    Wait,
    Ask(OperatorRequest),
}

impl<C: SimulatedCore> Simulation<C> {
    pub(super) fn begin_admin_step(
        &mut self,
        runner: &mut SimScenarioRunner,
        action: AdminAction,
    ) -> PropertyResult {
        match action {
            AdminAction::Kill(nodes) => {
                nodes.into_iter().for_each(|id| self.kill_and_restart(runner, index_of(id)));
            }
            AdminAction::Restart(nodes) => {
                let waiting = nodes.into_iter().map(index_of).collect();
                runner.restarts.push(RollingRestart { waiting, awaited: None });
                self.advance_restarts(runner);
            }
            AdminAction::RestartCluster => {
                let running = self
                    .view()
                    .all
                    .into_iter()
                    .filter(|id| self.nodes[index_of(*id)].held_down == 0);
                let restart = AdminAction::Restart(running.collect());
                self.begin_admin_step(runner, restart)?;
            }
            AdminAction::Stop(nodes) => {
                for index in nodes.into_iter().map(index_of) {
                    if runner.stopped.insert(index) {
                        self.nodes[index].held_down += 1;
                        self.crash(index, self.loss(index));
                        self.clear_pauses(runner, index);
                    }
                }
            }
            AdminAction::Start(nodes) => {
                for index in nodes.into_iter().map(index_of) {
                    let by_faults = self.release_from_faults(runner, index, Effects::keeps_down);
                    let by_hand = u32::from(runner.stopped.remove(&index));
                    if by_faults + by_hand > 0 {
                        self.nodes[index].held_down -= by_faults + by_hand;
                        self.start(index)?;
                    }
                }
            }
            AdminAction::Add { region, .. } | AdminAction::Replace { region, .. } => {
                runner.joins += 1;
                let joining = NodeId(runner.scenario.nodes + runner.joins);
                self.place(joining, region);
                runner.pending_steps.push(PendingStep { action, joining, due: self.now });
            }
            AdminAction::Transfer { .. } | AdminAction::Promote(_) | AdminAction::Remove(_) => {
                runner.pending_steps.push(PendingStep {
                    action,
                    joining: NodeId(0),
                    due: self.now,
                });
            }
            AdminAction::Snapshot | AdminAction::DiscardLogs => {
                self.take_snapshots(self.view().all)?;
            }
            // A node of kvraft defragments by taking a snapshot.
            AdminAction::Defragment(nodes) => self.take_snapshots(nodes)?,
            AdminAction::Compact { node, keep } => self.compact(index_of(node), keep)?,
            // A rehearsal leaves these out.
            AdminAction::Configure(_)
            | AdminAction::Backup(_)
            | AdminAction::Run(_)
            | AdminAction::Burst(_)
            | AdminAction::ExtraVoter { .. } => {}
        }
        Ok(())
    }

    fn place(&mut self, joining: NodeId, region: Option<Region>) {
        if self.regions.is_unused() {
            return;
        }
        self.regions.nodes.extend(region.map(|region| (joining, region)));
        let staying = self.nodes.iter().filter(|node| node.id <= joining && !node.removed);
        self.regions.follow_members(&staying.map(|node| node.id).collect());
        self.apply_policies();
    }

    fn take_snapshots(&mut self, nodes: impl IntoIterator<Item = NodeId>) -> PropertyResult {
        let snapshot = |id| OperatorRequest::Snapshot { target: Target::Node(id) };
        nodes.into_iter().try_for_each(|id| self.send_admin_request(snapshot(id)))
    }

    /// Asks a node once to discard the history before its last `keep` revisions.
    fn compact(&mut self, index: usize, keep: u64) -> PropertyResult {
        let state = self.nodes[index].replica.as_ref().and_then(|replica| replica.state());
        let Some(last) = state.map(|state| state.revision()) else { return Ok(()) };
        let revision = Revision(last.0.saturating_sub(keep));
        let command =
            Command { session: None, operation: Operation::Compact { revision } }.encode();
        let ticket = self.clients.next_request_id(NO_CLIENT);
        self.ask(index, ticket, Request::Write { command }, RETRY_INTERVAL).map(drop)
    }

    /// Ends the process of a node, which the supervisor starts again.
    fn kill_and_restart(&mut self, runner: &mut SimScenarioRunner, index: usize) {
        self.crash(index, self.loss(index));
        self.clear_pauses(runner, index);
        self.enqueue(self.now + RESTART_DELAY, ScheduledEvent::Start { node: index });
    }

    /// Restarts the nodes whose turn has come, in the order of `kvctl node restart`: those that are
    /// not ready, the followers, and the leader.
    pub(super) fn advance_restarts(&mut self, runner: &mut SimScenarioRunner) {
        for RollingRestart { mut waiting, mut awaited } in std::mem::take(&mut runner.restarts) {
            while awaited.is_none_or(|index| self.follows_closely(runner, index)) {
                let rank = |index: &usize| {
                    (self.follows_closely(runner, *index), self.nodes[*index].leads)
                };
                let Some(next) = waiting.iter().copied().min_by_key(rank) else { break };
                waiting.retain(|index| *index != next);
                awaited = self.follows_closely(runner, next).then_some(next);
                self.kill_and_restart(runner, next);
            }
            if !waiting.is_empty()
                || awaited.is_some_and(|index| !self.follows_closely(runner, index))
            {
                runner.restarts.push(RollingRestart { waiting, awaited });
            }
        }
    }

    /// Ends the pauses of a node whose process has ended.
    fn clear_pauses(&mut self, runner: &mut SimScenarioRunner, index: usize) {
        let pauses = self.release_from_faults(runner, index, |effects| effects.pauses);
        self.nodes[index].paused -= pauses;
    }

    /// Repeats the requests of unfinished steps.
    pub(super) fn retry_pending_steps(&mut self, runner: &mut SimScenarioRunner) -> PropertyResult {
        for mut pending in std::mem::take(&mut runner.pending_steps) {
            match self.next_request(&pending) {
                Next::Done => continue,
                Next::Ask(request) if pending.due <= self.now => {
                    self.send_admin_request(request)?;
                    pending.due = self.now + RETRY_INTERVAL;
                }
                Next::Ask(_) | Next::Wait => {}
            }
            runner.pending_steps.push(pending);
        }
        Ok(())
    }

    /// Returns the next action for a step.
    fn next_request(&self, pending: &PendingStep) -> Next {
        let members = &self.members.1;
        let promote = |node: NodeId| match members.learners.iter().position(|it| *it == node) {
            Some(nth) => Next::Ask(OperatorRequest::Promote { nth: nth as u64 }),
            None if members.voters.contains(&node) => Next::Done,
            // The node is still joining.
            None => Next::Wait,
        };
        let unless = |is_done: bool, request| if is_done { Next::Done } else { Next::Ask(request) };
        let is_member = |node| members.members().contains(&node);
        match pending.action {
            AdminAction::Transfer { from, to } => {
                let leader = self.leading();
                let is_done = if to.is_some() { leader == to } else { leader != from };
                unless(is_done, OperatorRequest::Transfer { to: to.map(Target::Node) })
            }
            AdminAction::Replace { node, .. } if is_member(node) => {
                Next::Ask(OperatorRequest::Remove { target: Target::Node(node) })
            }
            AdminAction::Add { .. } | AdminAction::Replace { .. }
                if !is_member(pending.joining) =>
            {
                Next::Ask(OperatorRequest::AddLearner)
            }
            AdminAction::Add { learner: false, .. } | AdminAction::Replace { .. } => {
                promote(pending.joining)
            }
            AdminAction::Promote(node) => promote(node),
            AdminAction::Remove(node) => {
                unless(!is_member(node), OperatorRequest::Remove { target: Target::Node(node) })
            }
            _ => Next::Done,
        }
    }
}
