//! Operators' requests, which are repeated until they succeed.

use std::time::Duration;

use super::{RESTART_DELAY, SimScenarioRunner};
use crate::properties::{PropertyResult, PropertyViolation};
use crate::schedule::{OperatorRequest, Target};
use crate::simulation::{ScheduledEvent, Simulation};
use kvraft_consensus::types::NodeId;
use kvraft_engine::chaos::{NodeFault, NodeSelector};
use kvraft_scenario::action::{AdminStep, StepAction};

/// Delay before an operator repeats a request.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Task that may take several requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingAction {
    Transfer { from: Option<NodeId>, to: Option<NodeId> },
    Join { node: NodeId, learner: bool },
    Promote { node: NodeId },
    Remove { node: NodeId },
}

/// Next action for a task.
enum Next {
    Done,
    /// Another event must happen first.
    Wait,
    Ask(OperatorRequest),
}

impl Simulation {
    pub(super) fn begin_admin_step(
        &mut self,
        runner: &mut SimScenarioRunner,
        order: &AdminStep,
    ) -> Result<Option<String>, PropertyViolation> {
        let view = self.view();
        let indexes = |whos: &[NodeSelector]| -> Result<Vec<usize>, String> {
            let nodes = view.resolve_all(whos)?;
            Ok(nodes.into_iter().map(|id| (id.0 - 1) as usize).collect())
        };
        let one = |who: NodeSelector| -> Result<NodeId, String> {
            let nodes = view.resolve_all(&[who])?;
            nodes.into_iter().next().ok_or_else(|| format!("no node matches `{who}`"))
        };
        let planned: Result<(), String> = match order {
            AdminStep::Kill { nodes } | AdminStep::Restart { nodes } => {
                indexes(nodes).map(|indexes| {
                    for index in indexes {
                        self.crash(index, self.loss(index));
                        self.clear_pauses(runner, index);
                        self.enqueue(
                            self.now + RESTART_DELAY,
                            ScheduledEvent::Start { node: index },
                        );
                    }
                })
            }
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
                            self.release_from_faults(runner, index, NodeFault::keeps_down);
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
            AdminStep::Transfer { to } => to.map(one).transpose().map(|to| {
                let action = PendingAction::Transfer { from: view.leader, to };
                runner.pending_actions.push((action, self.now));
            }),
            AdminStep::Add { learner } => {
                let joined = runner.joins_begun();
                let node = NodeId(runner.scenario.nodes + joined + 1);
                runner
                    .pending_actions
                    .push((PendingAction::Join { node, learner: *learner }, self.now));
                Ok(())
            }
            AdminStep::Promote { node } => one(*node).map(|node| {
                runner.pending_actions.push((PendingAction::Promote { node }, self.now))
            }),
            AdminStep::Remove { node } => one(*node).map(|node| {
                runner.pending_actions.push((PendingAction::Remove { node }, self.now))
            }),
            AdminStep::Snapshot => {
                for id in view.all {
                    self.send_admin_request(OperatorRequest::Snapshot {
                        target: Target::Node(id),
                    })?;
                }
                Ok(())
            }
        };
        Ok(planned.err())
    }

    /// Ends the pauses of a node whose process has ended.
    fn clear_pauses(&mut self, runner: &mut SimScenarioRunner, index: usize) {
        let pauses = self.release_from_faults(runner, index, |fault| *fault == NodeFault::Pause);
        self.nodes[index].paused -= pauses;
    }

    /// Repeats the requests of unfinished tasks.
    pub(super) fn retry_pending_actions(
        &mut self,
        runner: &mut SimScenarioRunner,
    ) -> PropertyResult {
        let now = self.now;
        for (action, ask) in std::mem::take(&mut runner.pending_actions) {
            let ask = match self.next_request(action) {
                Next::Done => continue,
                Next::Ask(request) if ask <= now => {
                    self.send_admin_request(request)?;
                    now + RETRY_INTERVAL
                }
                Next::Ask(_) | Next::Wait => ask,
            };
            runner.pending_actions.push((action, ask));
        }
        Ok(())
    }

    /// Returns the next action for a task.
    fn next_request(&self, action: PendingAction) -> Next {
        let members = &self.members.1;
        let promote = |node: NodeId| match members.learners.iter().position(|it| *it == node) {
            Some(nth) => Next::Ask(OperatorRequest::Promote { nth: nth as u64 }),
            None if members.voters.contains(&node) => Next::Done,
            // The node is still joining.
            None => Next::Wait,
        };
        let unless = |is_done: bool, request| if is_done { Next::Done } else { Next::Ask(request) };
        match action {
            PendingAction::Transfer { from, to } => {
                let leader = self.leading();
                let is_done = if to.is_some() { leader == to } else { leader != from };
                unless(is_done, OperatorRequest::Transfer { to: to.map(Target::Node) })
            }
            PendingAction::Join { node, .. } if !members.members().contains(&node) => {
                Next::Ask(OperatorRequest::AddLearner)
            }
            PendingAction::Join { node, learner: false } | PendingAction::Promote { node } => {
                promote(node)
            }
            PendingAction::Join { .. } => Next::Done,
            PendingAction::Remove { node } => {
                let is_gone = !members.members().contains(&node);
                unless(is_gone, OperatorRequest::Remove { target: Target::Node(node) })
            }
        }
    }
}

impl SimScenarioRunner {
    /// Returns the number of joins that have begun.
    fn joins_begun(&self) -> u64 {
        let adds = self.scenario.steps.iter().zip(&self.timeline.steps);
        let begun = adds.filter(|(step, (begun, _))| {
            begun.is_some() && matches!(step.deed, StepAction::Order(AdminStep::Add { .. }))
        });
        begun.count() as u64
    }
}
