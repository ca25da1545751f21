//! Plan of one run: its faults, their triggers, and the part of the program that they aim at.

use std::fmt;
use std::time::Duration;

use crate::search::order::Round;
use crate::search::phases::Phase;
use kvraft_chaos::client::{self, ClientFaultKind, ClientFaultSpec, ClientInjection, Description};
use kvraft_chaos::scenario::Step;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::scenario::program::{CallCondition, ServiceFault, ServiceFaultKind};
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};

/// Duration of a fault that ends before usual timeouts do.
pub const BRIEF: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Plan {
    pub client: String,
    pub phase: Phase,
    /// Resource of Kubernetes that the faults aim at.
    pub resource: Option<String>,
    pub round: Round,
    /// The last fault is the one that the plan is about. Earlier ones prepare it.
    pub faults: Vec<PlannedFault>,
}

impl Plan {
    pub fn kind(&self) -> PlannedKind {
        self.faults.last().expect("a plan has a fault").fault.kind()
    }

    /// Returns true if no fault makes a call of the program wait.
    pub fn is_immediate(&self) -> bool {
        use ClientFaultKind::*;
        self.faults.iter().all(|planned| {
            let Fault::Client(spec) = &planned.fault else { return false };
            match spec.kind {
                LoseRequest { reset } | LoseResponse { reset } => reset,
                Error { .. } => spec.count.is_some(),
                Reset | Refuse => planned.lasts.is_some_and(|time| time <= BRIEF),
                CompactWatch | ExpireToken | ExpireLeases | RevokeLeases => true,
                _ => false,
            }
        })
    }

    /// Returns the number of times that the faults hit the program. An outage counts once.
    pub fn errors(&self) -> u32 {
        let count = |planned: &PlannedFault| match &planned.fault {
            Fault::Client(spec) => spec.count.unwrap_or(1) as u32,
            Fault::Service(_) | Fault::Store(..) => 1,
        };
        self.faults.iter().map(count).sum()
    }

    /// Returns true if the plans differ at most in the calls and times that they aim at.
    pub(crate) fn is_like(&self, other: &Plan) -> bool {
        let kind = |planned: &PlannedFault| (planned.fault.kind(), planned.lasts.is_some());
        let kinds = |plan: &Plan| Vec::from_iter(plan.faults.iter().map(kind));
        (&self.client, self.phase, self.round) == (&other.client, other.phase, other.round)
            && self.resource == other.resource
            && kinds(self) == kinds(other)
    }

    /// Returns the steps for [`with_steps`](crate::search::scenarios::with_steps).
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    Kill,
    Pause,
    Isolate,
}

kvraft_text::impl_words!(StoreFault: Kill = "kill", Pause = "pause", Isolate = "isolate");

/// Kind of a planned fault, as `--faults` selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedKind {
    Client(&'static Description),
    Store(StoreFault),
    Service(ServiceFaultKind),
}

impl PlannedKind {
    pub fn all() -> impl Iterator<Item = PlannedKind> {
        let of_store = [StoreFault::Kill, StoreFault::Pause, StoreFault::Isolate];
        let of_services =
            [ServiceFaultKind::Pause, ServiceFaultKind::Kill, ServiceFaultKind::Terminate];
        client::ALL
            .into_iter()
            .map(PlannedKind::Client)
            .chain(of_store.map(PlannedKind::Store))
            .chain(of_services.map(PlannedKind::Service))
    }

    pub fn name(self) -> &'static str {
        match self {
            PlannedKind::Client(description) => description.name,
            PlannedKind::Store(fault) => fault.as_str(),
            PlannedKind::Service(ServiceFaultKind::Pause) => "service-pause",
            PlannedKind::Service(ServiceFaultKind::Kill) => "service-kill",
            PlannedKind::Service(ServiceFaultKind::Terminate) => "service-terminate",
        }
    }
}

impl Fault {
    pub fn kind(&self) -> PlannedKind {
        match self {
            Fault::Client(spec) => PlannedKind::Client(client::describe(spec.kind)),
            Fault::Service(fault) => PlannedKind::Service(fault.kind),
            Fault::Store(fault, _) => PlannedKind::Store(*fault),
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
    pub fn from_the_start(spec: ClientFaultSpec) -> PlannedFault {
        PlannedFault { start: Start::default(), fault: Fault::Client(spec), lasts: None }
    }

    fn to_step(&self) -> Step {
        Step {
            text: self.fault.to_string(),
            calls: self.start.calls.clone(),
            lasts: self.lasts.map(whole_millis),
            ..Step::next(self.fault.to_action()).after(whole_millis(self.start.wait))
        }
    }
}

/// Rounds a time down to what a scenario file keeps.
fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64)
}
