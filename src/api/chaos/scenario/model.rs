//! Data types of a parsed and valid scenario.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use super::action::{AdminStep, StepAction};
use super::command_line::{CommandLine, Mentions};
use super::expectation::Expectation;
use super::program::CallCondition;
use super::spanned::SpannedText;
use super::trigger::{Condition, Trigger};
use super::workload_kind::WorkloadKind;
use crate::Flap;
use kvraft_config::{Region, Regions, RoundTrips};

/// Scenario, as its file describes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scenario {
    /// Name of the file, for messages.
    pub file: String,
    pub name: String,
    /// Lesson of the scenario.
    pub teaches: String,
    /// Number of nodes in the initial cluster, with ids from 1 on.
    pub nodes: u64,
    /// Position of `nodes` or `regions` in the file; empty for the default.
    pub nodes_at: Range<usize>,
    pub regions: Option<Regions>,
    pub round_trips: RoundTrips,
    /// Named clients, some of which live in a region.
    pub clients: BTreeMap<String, Option<Region>>,
    /// True if alerts are to fire within seconds instead of minutes.
    pub has_short_alert_windows: bool,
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
    /// Extra flags for an etcd that is started for the scenario, as `--name` or `--name=value`.
    pub etcd_flags: Vec<String>,
    /// Workloads of the clients on a live cluster. None means `register`.
    pub workloads: Vec<WorkloadKind>,
    /// Test of a user's suite that `kvctl chaos test` runs under the steps.
    pub test: Option<String>,
    /// Service that makes its first write before the others start, and so wins their election.
    pub starts_first: Option<String>,
    /// Parts of the file that this run leaves out.
    pub skipped: Vec<Skipped>,
}

/// Step or expectation that a run leaves out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Skipped {
    pub line: usize,
    pub text: String,
    pub why: String,
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {} ({})", self.line, self.text, self.why)
    }
}

/// Workload of the clients.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    pub clients: u64,
    /// Number of keys that the clients share.
    pub keys: u64,
    /// Fraction of reads among the operations.
    pub reads: f64,
    /// Average pause between two operations.
    pub pause: Duration,
    /// Time that a client waits for a response before it tries another node.
    pub timeout: Duration,
}

/// Step of a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    /// Position in the file.
    pub at: Range<usize>,
    /// Line number, from 1.
    pub line: usize,
    /// Name under which reports list the step, and by which a later step can heal its fault.
    pub name: Option<String>,
    pub trigger: Trigger,
    /// Time after which the step is left out, if its condition is unmet or its action is refused.
    pub patience: Option<Duration>,
    /// Calls that take the place of the trigger's condition.
    pub calls: Option<CallCondition>,
    pub action: StepAction,
    /// Text of the action in the file.
    pub text: String,
    /// Duration of a fault, or time limit of a request. Without one, a fault lasts until it is
    /// healed.
    pub lasts: Option<Duration>,
    pub flap: Option<Flap>,
    /// True if the next step waits until no operator's request is in progress.
    pub is_awaited: bool,
    /// True if the simulator leaves the step out.
    pub is_live_only: bool,
    /// Expectations for the time while the fault lasts.
    pub expect: Vec<Expected>,
    /// Expectations for the time after that.
    pub then: Vec<Expected>,
}

impl Step {
    /// Returns a step that follows the previous one at once, and is in no file yet.
    pub fn next(action: StepAction) -> Step {
        Step {
            at: 0..0,
            line: 0,
            name: None,
            trigger: Trigger { condition: Condition::Next, wait: Duration::ZERO },
            patience: None,
            calls: None,
            action,
            text: String::new(),
            lasts: None,
            flap: None,
            is_awaited: false,
            is_live_only: false,
            expect: Vec::new(),
            then: Vec::new(),
        }
    }

    /// Returns a step that begins at a fixed time.
    pub fn at(time: Duration, action: StepAction, text: String) -> Step {
        Step { action, text, ..Step::awaiting(Condition::At(time), None) }
    }

    /// Returns a step that only waits.
    pub fn awaiting(condition: Condition, patience: Option<Duration>) -> Step {
        let trigger = Trigger { condition, wait: Duration::ZERO };
        Step { trigger, patience, ..Step::next(StepAction::Nothing) }
    }

    /// Delays the step by this time after its condition is met.
    pub fn after(self, wait: Duration) -> Step {
        Step { trigger: Trigger { wait, ..self.trigger }, ..self }
    }

    /// Returns the time at which it is due, if that is fixed.
    pub fn start(&self) -> Option<Duration> {
        let Condition::At(time) = self.trigger.condition else { return None };
        Some(time + self.trigger.wait)
    }

    /// Returns the command under which reports list the step. The action cannot tell: `loss 1%
    /// delay 5ms` and `delay 5ms loss 1%` have the same one.
    pub fn command(&self) -> &str {
        let mut line = CommandLine::new(SpannedText { text: &self.text, at: 0 });
        line.next_word().map_or("", |word| word.text)
    }

    pub fn title(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.text)
    }

    /// Returns true if the step runs a shell command, which needs the user's consent.
    pub fn runs_command(&self) -> bool {
        matches!(self.action, StepAction::Admin(AdminStep::Run { .. }))
    }

    /// Returns true if only `kvctl chaos test` can run the step.
    pub fn needs_program(&self) -> bool {
        self.calls.is_some() || matches!(self.action, StepAction::ServiceFault(_))
    }

    pub(crate) fn is_fault(&self) -> bool {
        self.action.is_fault()
    }

    /// Returns true if the step is a fault that happens in one moment, such as a clock's jump.
    pub fn is_momentary(&self) -> bool {
        matches!(&self.action, StepAction::Fault(fault) if fault.is_momentary())
    }
}

/// Expectation with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct Expected {
    pub at: Range<usize>,
    /// Line number, from 1.
    pub line: usize,
    /// Text in the file.
    pub text: String,
    pub what: Expectation,
}

impl Scenario {
    /// Returns the number of nodes that join.
    pub fn joins(&self) -> u64 {
        use AdminStep::{Add, Replace};
        let adds =
            |step: &&Step| matches!(step.action, StepAction::Admin(Add { .. } | Replace { .. }));
        self.steps.iter().filter(adds).count() as u64
    }

    /// Returns true if the run must have a Prometheus.
    pub fn needs_alerts(&self) -> bool {
        self.expected().any(|(_, expected)| expected.what.needs_alerts())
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

/// Period that an expectation applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectationScope {
    Whole,
    /// From the start of this step until its fault ends or, if it has none, until the next step
    /// begins.
    Step(usize),
    /// From the end of this step's fault until the next step begins.
    After(usize),
}
