//! The steps that repeat what a trial's cluster went through, as a scenario has them.
//!
//! They come from the supervisor's events, so they include the faults of users. Each names the
//! nodes that it met, and begins and ends at the same time as in the trial.
//!
//! # Caveats
//! Another run has other elections. So a step gives the leadership to the trial's leader before
//! each group of faults, but the successors may differ. A fault leaves out the nodes that have
//! joined, because another run may lack them at that moment.

use std::ops::Range;
use std::time::Duration;

use crate::disturbances::{ActionKind, Disturbances, TimedAction, TimedFault};
use crate::injected_fault::TimedRequest;
use kvraft_chaos::scenario::action::{AdminStep, StepAction};
use kvraft_chaos::scenario::{AdminAction, Step};
use kvraft_chaos::{FaultSpec, Flap, NodeFault, NodeSelector};
use kvraft_types::NodeId;

const MILLISECOND: u64 = 1_000_000;

/// Time that a transfer of the leadership gets before the next fault.
const TRANSFER_NANOS: u64 = 200 * MILLISECOND;

/// All times are in nanoseconds of the trial.
pub(crate) struct ReplaySteps<'a> {
    pub disturbances: &'a Disturbances,
    pub requests: &'a [TimedRequest],
    /// Members at the start, in ascending order. A scenario numbers them from 1.
    pub nodes: Vec<NodeId>,
    pub has_leader: bool,
    /// Time at which the clients stopped.
    pub end: u64,
}

impl ReplaySteps<'_> {
    /// Returns the steps in the order of their starts.
    pub fn collect(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut calm_since = 0;
        for TimedFault { fault, period } in self.disturbances.faults.values() {
            if let Some(leader) = fault.at_begin.leader.and_then(|node| self.founder(node))
                && self.has_leader
                && (calm_since..self.end).contains(&period.start)
            {
                let time = period.start.saturating_sub(TRANSFER_NANOS).max(calm_since);
                let to = Some(NodeSelector::Node(leader));
                steps.push(request_step(time, AdminStep::Transfer { to }));
            }
            calm_since = calm_since.max(period.end);
            steps.extend(self.fault_steps(&fault.resolved_spec(), fault.flap, period));
        }
        steps.extend(self.disturbances.actions.iter().flat_map(|action| self.action_steps(action)));
        steps.extend(self.requests.iter().filter_map(|request| self.eventless_step(request)));
        steps.retain(|step| step.start() < Some(Duration::from_nanos(self.end)));
        steps.sort_by_key(Step::start);
        steps
    }

    /// Returns the step for a request that leaves no event.
    fn eventless_step(&self, TimedRequest { action, period }: &TimedRequest) -> Option<Step> {
        let request = match action {
            AdminAction::Compact { .. } => AdminStep::Compact,
            AdminAction::Snapshot | AdminAction::DiscardLogs => AdminStep::Snapshot,
            AdminAction::Defragment(nodes) => AdminStep::Defragment {
                nodes: nodes.iter().filter_map(|node| self.member(*node)).collect(),
            },
            _ => return None,
        };
        Some(request_step(period.start, request))
    }

    /// Returns the scenario's ID of a node that was a member at the start.
    fn founder(&self, node: NodeId) -> Option<NodeId> {
        self.nodes.binary_search(&node).ok().map(|position| NodeId(position as u64 + 1))
    }

    /// Returns the scenario's ID of any member.
    fn member(&self, node: NodeId) -> Option<NodeSelector> {
        let actions = self.disturbances.actions.iter();
        let joined = actions.filter(|action| action.kind == ActionKind::AddMember);
        let mut all = self.nodes.iter().copied().chain(joined.map(|action| action.node));
        let position = all.position(|member| member == node)?;
        Some(NodeSelector::Node(NodeId(position as u64 + 1)))
    }

    fn fault_steps(&self, spec: &FaultSpec, flap: Option<Flap>, period: &Range<u64>) -> Vec<Step> {
        let Some(spec) = spec.renumbered(|node| self.founder(node)) else { return Vec::new() };
        let nanos = period.end.min(self.end).saturating_sub(period.start);
        let lasts = (!spec.is_momentary()).then(|| whole_millis(nanos.max(MILLISECOND)));
        let step = |text| {
            let action = StepAction::Fault(spec.clone());
            Step { lasts, flap, ..Step::at(whole_millis(period.start), action, text) }
        };
        spec.commands().into_iter().map(step).collect()
    }

    fn action_steps(&self, action: &TimedAction) -> Vec<Step> {
        let as_fault = |fault| {
            let spec = FaultSpec::Node { nodes: vec![NodeSelector::Node(action.node)], fault };
            self.fault_steps(&spec, None, &action.period)
        };
        let node = self.member(action.node);
        let request = match action.kind {
            _ if self.disturbances.is_caused_by_fault(action) => None,
            ActionKind::Pause => return as_fault(NodeFault::Pause),
            ActionKind::Stop => return as_fault(NodeFault::Terminate),
            ActionKind::Kill => return as_fault(NodeFault::Kill),
            ActionKind::AddMember => Some(AdminStep::Add { learner: false, region: None }),
            ActionKind::RemoveMember => node.map(|node| AdminStep::Remove { node }),
            ActionKind::Transfer => node.map(|node| AdminStep::Transfer { to: Some(node) }),
        };
        Vec::from_iter(request.map(|request| request_step(action.period.start, request)))
    }
}

fn request_step(time: u64, request: AdminStep) -> Step {
    let text = request.to_string();
    Step::at(whole_millis(time), StepAction::Admin(request), text)
}

fn whole_millis(nanos: u64) -> Duration {
    Duration::from_millis(nanos / MILLISECOND)
}
