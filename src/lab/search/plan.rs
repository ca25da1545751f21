//! Plan of one run: its faults, their triggers, and the part of the program that they aim at.

use std::fmt;
use std::time::Duration;

use crate::phases::Phase;
use kvraft_chaos::client::{self, ClientFaultKind, ClientFaultSpec, ClientInjection, Description};
use kvraft_chaos::{FaultSpec, NodeFault, NodeSelector};
use kvraft_scenario::Step;
use kvraft_scenario::action::StepAction;
use kvraft_scenario::program::{CallCondition, ServiceFault, ServiceFaultKind};

#[derive(Clone)]
pub struct Plan {
    pub client: String,
    pub phase: Phase,
    /// Resource of Kubernetes that the faults aim at.
    pub resource: Option<String>,
    pub variant: Variant,
    /// The last fault is the one that the plan is about. Earlier ones prepare it.
    pub faults: Vec<PlannedFault>,
}

/// Difference between the plans of one kind and phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variant {
    pub form: Form,
    /// True if the plan runs after the others in its row of the [order](crate::order). It is a
    /// weaker form of one of them, or repeats it for other calls of the same code.
    pub is_deferred: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The fault ends before usual timeouts do.
    Brief,
    /// It outlasts them, and the client's leases.
    Long,
    /// It lasts until the end of the run.
    Endless,
    /// It acts once, and makes nobody wait.
    Once,
    /// The same, for each write of a test in a suite.
    EachWrite,
    /// It also fails the first retries of a call.
    InARow,
    /// It resets the connection of one call.
    Reset,
    /// It leaves one call without an answer.
    Unanswered,
    /// It hits the creation of an object, whose repetition makes a second one.
    Creation,
    /// It hits the event of a deletion, of which a later list shows no trace.
    Deletion,
    /// It delays a watch without a start revision, which then misses changes.
    Gap,
    /// It begins shortly before a call of a client that holds a lock.
    BeforeCall,
    /// It hits the request with which the leader of an election renews its lock.
    Renewal,
    /// It hits the recovery from a first fault.
    InRecovery,
    /// The same, where that recovery has made calls that no earlier run has shown.
    InNewRecovery,
    /// It repeats a plan that the program has survived, and fails the first call of the recovery.
    FailedRecovery,
}

impl Form {
    pub fn first(self) -> Variant {
        self.deferred_if(false)
    }

    pub fn deferred_if(self, is_deferred: bool) -> Variant {
        Variant { form: self, is_deferred }
    }
}

impl Plan {
    pub fn main_fault(&self) -> &PlannedFault {
        self.faults.last().expect("a plan has a fault")
    }

    pub fn kind(&self) -> PlannedKind {
        self.main_fault().fault.kind()
    }

    /// Returns true if the program gets an error at once, and is not made to wait.
    pub fn is_immediate(&self) -> bool {
        let breaks = |spec: &ClientFaultSpec| {
            matches!(spec.kind, ClientFaultKind::Reset | ClientFaultKind::Refuse)
        };
        match self.variant.form {
            Form::Once | Form::EachWrite | Form::InARow | Form::Reset | Form::Creation => true,
            // The program has shown that it copes with the wait, if there is any.
            Form::FailedRecovery => true,
            Form::Brief => matches!(&self.main_fault().fault, Fault::Client(spec) if breaks(spec)),
            _ => false,
        }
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
        let kinds = |plan: &Plan| Vec::from_iter(plan.faults.iter().map(|it| it.fault.kind()));
        (&self.client, self.phase, self.variant) == (&other.client, other.phase, other.variant)
            && self.resource == other.resource
            && kinds(self) == kinds(other)
    }

    /// Returns the steps for [`with_steps`](crate::scenarios::with_steps).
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
