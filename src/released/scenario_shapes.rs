//! A scenario in its released shape, and the conversions.
//!
//! The simulator compiles this file, through a link. Its released `Simulation` has a public
//! `Schedule`, which contains a scenario of this shape. The simulator converts it when a run
//! begins.

use std::ops::Range;
use std::time::Duration;

use kvraft_chaos::Flap;
use kvraft_chaos::follower::SelectsNodes;
use kvraft_chaos::released::{FaultSpec, NodeSelector, released_list, working_list};
use kvraft_scenario::action as current_action;
use kvraft_scenario::command_line::{Mentions, SelectorParser};
use kvraft_scenario::model::{self as current, ExpectationScope, Expected, Workload};
use kvraft_scenario::spanned::SpannedText;
use kvraft_scenario::trigger::Trigger;

/// Scenario, as its file describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// Name of the file, for messages.
    pub file: String,
    pub name: String,
    /// Lesson of the scenario.
    pub teaches: String,
    /// Number of nodes in the initial cluster, with ids from 1 on.
    pub nodes: u64,
    /// Position of `nodes` in the file; empty for the default.
    pub nodes_at: Range<usize>,
    pub seed: u64,
    /// Duration, starting when the cluster is ready.
    pub lasts: Duration,
    /// Enables lease reads on leaders.
    pub lease: bool,
    pub workload: Workload,
    pub steps: Vec<Step>,
    /// Expectations about the whole run.
    pub expect: Vec<Expected>,
    /// Nodes that the scenario mentions, with their positions.
    pub mentions: Mentions,
}

/// Step of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// Position in the file.
    pub at: Range<usize>,
    /// Line number, from 1.
    pub line: usize,
    pub moment: Trigger,
    pub deed: StepAction,
    /// Text of the action in the file.
    pub text: String,
    /// Duration of a fault. Without one, the fault lasts until it is healed.
    pub lasts: Option<Duration>,
    pub flap: Option<Flap>,
    /// Expectations for the time while the fault lasts.
    pub expect: Vec<Expected>,
    /// Expectations for the time after that.
    pub then: Vec<Expected>,
}

/// Action of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepAction {
    /// The step only marks a moment from which something is expected, or its text is a fault of
    /// named clients, a newer fault, a compaction, a defragmentation or a request for `follower`.
    Nothing,
    /// Injects a fault. One that selects `follower` is `Hidden`, and the step's text describes it.
    Fault(FaultSpec),
    /// Ends all faults.
    Heal,
    Order(AdminStep),
}

/// Operator's request.
#[derive(Clone, Debug, PartialEq)]
pub enum AdminStep {
    /// Kills nodes (SIGKILL). The supervisor starts them again.
    Kill {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully, and starts them again.
    Restart {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully. They stay down until they are started.
    Stop {
        nodes: Vec<NodeSelector>,
    },
    Start {
        nodes: Vec<NodeSelector>,
    },
    /// Transfers leadership to this node, or to the most advanced one.
    Transfer {
        to: Option<NodeSelector>,
    },
    /// Adds a node. It becomes a voter once it has caught up, unless it is to stay a learner.
    Add {
        learner: bool,
    },
    Promote {
        node: NodeSelector,
    },
    Remove {
        node: NodeSelector,
    },
    /// Takes a snapshot on every node.
    Snapshot,
}

impl Scenario {
    /// Returns the number of nodes that join.
    pub fn joins(&self) -> u64 {
        let adds = |step: &&Step| matches!(step.deed, StepAction::Order(AdminStep::Add { .. }));
        self.steps.iter().filter(adds).count() as u64
    }

    /// Returns all expectations, each with its period.
    pub fn expected(&self) -> impl Iterator<Item = (ExpectationScope, &Expected)> {
        let steps = self.steps.iter().enumerate().flat_map(|(step, it)| {
            let during =
                it.expect.iter().map(move |expected| (ExpectationScope::Step(step), expected));
            during.chain(
                it.then.iter().map(move |expected| (ExpectationScope::After(step), expected)),
            )
        });
        steps.chain(self.expect.iter().map(|expected| (ExpectationScope::Whole, expected)))
    }
}

impl Step {
    /// Returns true if the step is a fault that happens in one moment, such as a clock's jump.
    pub fn is_momentary(&self) -> bool {
        matches!(&self.deed, StepAction::Fault(fault) if fault.is_momentary())
    }
}

/// Returns the released shape, which omits the settings for a live cluster.
pub fn to_released(scenario: current::Scenario) -> Scenario {
    let step = |step: current::Step| Step {
        at: step.at,
        line: step.line,
        moment: step.trigger,
        deed: action_to_released(step.action),
        text: step.text,
        lasts: step.lasts,
        flap: step.flap,
        expect: step.expect,
        then: step.then,
    };
    Scenario {
        file: scenario.file,
        name: scenario.name,
        teaches: scenario.teaches,
        nodes: scenario.nodes,
        nodes_at: scenario.nodes_at,
        seed: scenario.seed,
        lasts: scenario.lasts,
        lease: scenario.lease,
        workload: scenario.workload,
        steps: scenario.steps.into_iter().map(step).collect(),
        expect: scenario.expect,
        mentions: scenario.mentions,
    }
}

pub fn to_current(scenario: &Scenario) -> current::Scenario {
    let step = |step: Step| current::Step {
        action: action_to_current(step.deed, &step.text),
        at: step.at,
        line: step.line,
        trigger: step.moment,
        calls: None,
        text: step.text,
        lasts: step.lasts,
        flap: step.flap,
        expect: step.expect,
        then: step.then,
    };
    let scenario = scenario.clone();
    current::Scenario {
        file: scenario.file,
        name: scenario.name,
        teaches: scenario.teaches,
        nodes: scenario.nodes,
        nodes_at: scenario.nodes_at,
        seed: scenario.seed,
        lasts: scenario.lasts,
        lease: scenario.lease,
        workload: scenario.workload,
        steps: scenario.steps.into_iter().map(step).collect(),
        expect: scenario.expect,
        mentions: scenario.mentions,
        ..current::Scenario::default()
    }
}

/// Differs from `Nothing`, because the text of a partition cannot tell the role `follower` from a
/// client of that name.
const FAULT_OF_FOLLOWER: StepAction = StepAction::Fault(FaultSpec::Hidden);

/// An action without a released variant becomes `Nothing`. The step's text still describes it.
pub fn action_to_released(action: current_action::StepAction) -> StepAction {
    released_variant(action).unwrap_or(StepAction::Nothing)
}

fn released_variant(action: current_action::StepAction) -> Option<StepAction> {
    use current_action::{AdminStep as Admin, StepAction as Action};
    let request = match action {
        Action::Fault(fault) if fault.selects_follower() => return Some(FAULT_OF_FOLLOWER),
        Action::ClientFault(fault) if fault.selects_follower() => return Some(FAULT_OF_FOLLOWER),
        Action::Fault(fault) => return fault.try_into().ok().map(StepAction::Fault),
        Action::Heal => return Some(StepAction::Heal),
        Action::Admin(Admin::Kill { nodes }) => {
            AdminStep::Kill { nodes: released_list(nodes).ok()? }
        }
        Action::Admin(Admin::Restart { nodes }) => {
            AdminStep::Restart { nodes: released_list(nodes).ok()? }
        }
        Action::Admin(Admin::Stop { nodes }) => {
            AdminStep::Stop { nodes: released_list(nodes).ok()? }
        }
        Action::Admin(Admin::Start { nodes }) => {
            AdminStep::Start { nodes: released_list(nodes).ok()? }
        }
        Action::Admin(Admin::Transfer { to }) => {
            AdminStep::Transfer { to: to.map(TryInto::try_into).transpose().ok()? }
        }
        Action::Admin(Admin::Add { learner }) => AdminStep::Add { learner },
        Action::Admin(Admin::Promote { node }) => {
            AdminStep::Promote { node: node.try_into().ok()? }
        }
        Action::Admin(Admin::Remove { node }) => AdminStep::Remove { node: node.try_into().ok()? },
        Action::Admin(Admin::Snapshot) => AdminStep::Snapshot,
        _ => return None,
    };
    Some(StepAction::Order(request))
}

fn action_to_current(action: StepAction, text: &str) -> current_action::StepAction {
    use current_action::{AdminStep as Admin, StepAction as Action};
    if let Some(action) = action_in_text(&action, text) {
        return action;
    }
    let request = match action {
        StepAction::Nothing => return Action::Nothing,
        StepAction::Fault(fault) => return Action::Fault(fault.into()),
        StepAction::Heal => return Action::Heal,
        StepAction::Order(request) => request,
    };
    Action::Admin(match request {
        AdminStep::Kill { nodes } => Admin::Kill { nodes: working_list(nodes) },
        AdminStep::Restart { nodes } => Admin::Restart { nodes: working_list(nodes) },
        AdminStep::Stop { nodes } => Admin::Stop { nodes: working_list(nodes) },
        AdminStep::Start { nodes } => Admin::Start { nodes: working_list(nodes) },
        AdminStep::Transfer { to } => Admin::Transfer { to: to.map(Into::into) },
        AdminStep::Add { learner } => Admin::Add { learner },
        AdminStep::Promote { node } => Admin::Promote { node: node.into() },
        AdminStep::Remove { node } => Admin::Remove { node: node.into() },
        AdminStep::Snapshot => Admin::Snapshot,
    })
}

/// Returns the action in a step's text, if it has no released variant.
fn action_in_text(released: &StepAction, text: &str) -> Option<current_action::StepAction> {
    let follower_is_client = match released {
        StepAction::Nothing => true,
        StepAction::Fault(FaultSpec::Hidden) => false,
        _ => return None,
    };
    let mut parser = SelectorParser { follower_is_client, ..SelectorParser::default() };
    let action = current_action::parse(SpannedText { text, at: 0 }, &mut parser).ok()?;
    (action_to_released(action.clone()) == *released).then_some(action)
}
