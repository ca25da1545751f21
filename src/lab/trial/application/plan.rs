//! Plan of one run: its faults, their triggers, and the part of the program that they aim at.

use std::fmt;
use std::time::Duration;

use super::phases::Phase;
use kvraft_chaos::client::{ClientFaultSpec, ClientInjection};
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};
use kvraft_scenario::action::StepAction;
use kvraft_scenario::program::{CallCondition, ServiceFault};
use kvraft_scenario::trigger::{Condition, Trigger};
use kvraft_scenario::{Scenario, Source, Step, read};
use kvraft_text::units::short_duration;

#[derive(Clone)]
pub struct Plan {
    pub client: String,
    pub phase: Phase,
    /// Resource of Kubernetes that the faults aim at.
    pub resource: Option<String>,
    /// Plans with a lower rank run first.
    pub rank: u8,
    pub faults: Vec<PlannedFault>,
}

impl Plan {
    /// Returns true if the plans differ at most in the calls and times that they aim at.
    pub(super) fn is_like(&self, other: &Plan) -> bool {
        let kinds = |plan: &Plan| Vec::from_iter(plan.faults.iter().map(|it| it.fault.kind()));
        (&self.client, self.phase, self.rank) == (&other.client, other.phase, other.rank)
            && self.resource == other.resource
            && kinds(self) == kinds(other)
    }

    /// Returns the steps for [`with_steps`].
    pub fn steps(&self) -> Vec<Step> {
        self.faults.iter().map(PlannedFault::to_step).collect()
    }
}

#[derive(Clone, PartialEq)]
pub struct PlannedFault {
    pub start: Start,
    pub fault: Fault,
    /// `None` for a fault that ends when it has fired, or with the run.
    pub lasts: Option<Duration>,
}

/// Start of a fault. The default is before the program starts.
#[derive(Clone, Default, PartialEq)]
pub struct Start {
    pub calls: Option<CallCondition>,
    pub wait: Duration,
}

#[derive(Clone, PartialEq)]
pub enum Fault {
    Client(ClientFaultSpec),
    Service(ServiceFault),
    Store(StoreFault, NodeSelector),
}

/// Fault of the store's own nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StoreFault {
    Kill,
    Pause,
    Isolate,
}

kvraft_text::impl_words!(StoreFault: Kill = "kill", Pause = "pause", Isolate = "isolate");

impl Fault {
    /// Returns the name by which `--faults` selects it.
    pub fn kind(&self) -> String {
        match self {
            Fault::Client(spec) => spec.kind.name().to_owned(),
            Fault::Service(fault) => format!("service-{}", fault.kind),
            Fault::Store(fault, _) => fault.to_string(),
        }
    }

    fn to_action(&self) -> StepAction {
        match self {
            Fault::Client(spec) => StepAction::ClientFault(ClientInjection {
                clients: vec![spec.clone()],
                ..ClientInjection::default()
            }),
            Fault::Service(fault) => StepAction::ServiceFault(fault.clone()),
            Fault::Store(fault, nodes) => {
                let nodes = vec![*nodes];
                StepAction::Fault(match fault {
                    StoreFault::Kill => FaultSpec::Node { nodes, fault: NodeFault::Kill },
                    StoreFault::Pause => FaultSpec::Node { nodes, fault: NodeFault::Pause },
                    StoreFault::Isolate => FaultSpec::Isolate { nodes },
                })
            }
        }
    }
}

/// Formats the fault as the action of a step.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Client(spec) => spec.fmt(f),
            Fault::Service(fault) => fault.fmt(f),
            Fault::Store(fault, nodes) => write!(f, "{fault} {nodes}"),
        }
    }
}

impl PlannedFault {
    fn to_step(&self) -> Step {
        Step {
            at: 0..0,
            line: 0,
            trigger: Trigger { condition: Condition::Next, wait: whole_millis(self.start.wait) },
            calls: self.start.calls.clone(),
            action: self.fault.to_action(),
            text: self.fault.to_string(),
            lasts: self.lasts.map(whole_millis),
            flap: None,
            expect: Vec::new(),
            then: Vec::new(),
        }
    }
}

/// Rounds a time down to what a scenario file keeps.
fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}

/// Describes a step with its duration and its start.
pub fn describe(step: &Step) -> String {
    let mut text = step.text.clone();
    if let Some(lasts) = step.lasts {
        text.push_str(&format!(" --for {}", short_duration(lasts)));
    }
    let condition = match (&step.calls, step.trigger.condition) {
        (Some(calls), _) => Some(format!("after {calls}")),
        (None, Condition::Next) => None,
        (None, Condition::At(at)) => Some(format!("at {}", short_duration(at))),
        (None, other) => Some(format!("after waiting for {other}")),
    };
    let wait = Some(step.trigger.wait).filter(|wait| !wait.is_zero()).map(short_duration);
    match (condition, wait) {
        (Some(condition), Some(wait)) => format!("{text}, {condition} and {wait} more"),
        (Some(condition), None) => format!("{text}, {condition}"),
        (None, Some(wait)) => format!("{text}, after {wait}"),
        (None, None) => text,
    }
}

/// Errors in a scenario that kvctl has made, as they would be shown for its file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidScenario(String);

/// Returns `scenario` with other steps, as its file would be read.
pub fn with_steps(scenario: &Scenario, steps: Vec<Step>) -> Result<Scenario, InvalidScenario> {
    parse(&kvraft_scenario::write::steps_to_toml(&Scenario { steps, ..scenario.clone() }))
}

/// Returns a scenario without steps that lasts as long as any can.
pub fn empty_scenario(nodes: u32) -> Result<Scenario, InvalidScenario> {
    let teaches = "The program under test failed with these faults.";
    parse(&format!("name = 'chaos-test'\nteaches = '{teaches}'\nnodes = {nodes}\nlasts = '1h'"))
}

fn parse(text: &str) -> Result<Scenario, InvalidScenario> {
    let source = Source { name: "scenario.toml", text };
    read(source).map_err(|all| InvalidScenario(all.iter().map(|it| source.show(it)).collect()))
}
