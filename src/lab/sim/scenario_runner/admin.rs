//! Operators' requests, which are repeated until they succeed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::RESTART_DELAY;
use crate::SimulatedCore;
use crate::clients::NO_CLIENT;
use crate::properties::{PropertyResult, PropertyViolation};
use crate::scenario_state::{PendingStep, RollingRestart, SimScenarioRunner};
use crate::schedule::{OperatorRequest, Target};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_chaos::{Effects, NodeSelector, select_nodes};
use kvraft_kv::{Command, Operation};
use kvraft_protocol::Request;
use kvraft_scenario::action::{AdminStep, StepAction};
use kvraft_types::NodeId;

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
        order: &AdminStep,
    ) -> Result<Option<String>, PropertyViolation> {
        let view = self.view();
        let indexes = |whos: &[NodeSelector]| -> Result<Vec<usize>, String> {
            let nodes = select_nodes(&view, whos, C::FAULT_MODEL)?;
            Ok(nodes.into_iter().map(|id| (id.0 - 1) as usize).collect())
        };
        let one = |who: NodeSelector| -> Result<NodeId, String> {
            let nodes = select_nodes(&view, &[who], C::FAULT_MODEL)?;
            nodes.into_iter().next().ok_or_else(|| format!("no node matches `{who}`"))
        };
        let (leader, due) = (view.leader, self.now);
        let pending = |node| PendingStep { step: order.clone(), node, leader, due };
        let planned: Result<(), String> = match order {
            AdminStep::Kill { nodes } => indexes(nodes).map(|indexes| {
                indexes.into_iter().for_each(|index| self.kill_and_restart(runner, index))
            }),
            AdminStep::Restart { nodes } => indexes(nodes).map(|waiting| {
                runner.restarts.push(RollingRestart { waiting, awaited: None });
                self.advance_restarts(runner);
            }),
            AdminStep::Stop { nodes } => indexes(nodes).map(|indexes| {
                for index in indexes {
                    if runner.stopped.insert(index) {
                        self.nodes[index].held_down += 1;
                        self.crash(index, self.loss(index));
                        self.clear_pauses(runner, index);
                    }
                }
            }),
            AdminStep::Start { nodes } => match indexes(nodes) {
                Ok(indexes) => {
                    for index in indexes {
                        let by_faults =
                            self.release_from_faults(runner, index, Effects::keeps_down);
                        let by_hand = u32::from(runner.stopped.remove(&index));
                        if by_faults + by_hand > 0 {
                            self.nodes[index].held_down -= by_faults + by_hand;
                            self.start(index)?;
                        }
                    }
                    Ok(())
                }
                Err(why) => Err(why),
            },
            AdminStep::Transfer { to } => {
                to.map(one).transpose().map(|to| runner.pending_steps.push(pending(to)))
            }
            AdminStep::Add { .. } => {
                let node = NodeId(runner.scenario.nodes + runner.joins_begun() + 1);
                runner.pending_steps.push(pending(Some(node)));
                Ok(())
            }
            AdminStep::Promote { node } | AdminStep::Remove { node } => {
                one(*node).map(|node| runner.pending_steps.push(pending(Some(node))))
            }
            AdminStep::Snapshot => Ok(self.take_snapshots(view.all)?),
            // A node of kvraft defragments by taking a snapshot.
            AdminStep::Defragment { nodes } => match select_nodes(&view, nodes, C::FAULT_MODEL) {
                Ok(nodes) => Ok(self.take_snapshots(nodes)?),
                Err(why) => Err(why),
            },
            AdminStep::Compact => Ok(self.compact()?),
        };
        Ok(planned.err())
    }

    fn take_snapshots(&mut self, nodes: BTreeSet<NodeId>) -> PropertyResult {
        let snapshot = |id| OperatorRequest::Snapshot { target: Target::Node(id) };
        nodes.into_iter().try_for_each(|id| self.send_admin_request(snapshot(id)))
    }

    /// Asks the leader once to discard the history before its last revision.
    fn compact(&mut self) -> PropertyResult {
        let leader = self.leader();
        let state = self.nodes[leader].replica.as_ref().and_then(|replica| replica.state());
        let Some(revision) = state.map(|state| state.revision()) else { return Ok(()) };
        let command =
            Command { session: None, operation: Operation::Compact { revision } }.encode();
        let ticket = self.clients.next_request_id(NO_CLIENT);
        self.ask(leader, ticket, Request::Write { command }, RETRY_INTERVAL).map(drop)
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
            if !waiting.is_empty() {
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
        match (&pending.step, pending.node) {
            (AdminStep::Transfer { .. }, to) => {
                let leader = self.leading();
                let is_done = if to.is_some() { leader == to } else { leader != pending.leader };
                unless(is_done, OperatorRequest::Transfer { to: to.map(Target::Node) })
            }
            (AdminStep::Add { .. }, Some(node)) if !members.members().contains(&node) => {
                Next::Ask(OperatorRequest::AddLearner)
            }
            (AdminStep::Add { learner: false } | AdminStep::Promote { .. }, Some(node)) => {
                promote(node)
            }
            (AdminStep::Remove { .. }, Some(node)) => {
                let is_gone = !members.members().contains(&node);
                unless(is_gone, OperatorRequest::Remove { target: Target::Node(node) })
            }
            _ => Next::Done,
        }
    }
}

impl SimScenarioRunner {
    /// Returns the number of joins that have begun.
    fn joins_begun(&self) -> u64 {
        let adds = self.scenario.steps.iter().zip(&self.timeline.steps);
        let begun = adds.filter(|(step, (begun, _))| {
            begun.is_some() && matches!(step.action, StepAction::Admin(AdminStep::Add { .. }))
        });
        begun.count() as u64
    }
}
