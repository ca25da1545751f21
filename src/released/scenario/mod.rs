pub mod scheduler;
pub mod timeline;

pub use self::action as deed;
pub use self::diagnostic as mistake;
pub use self::evaluate as judge;
pub use self::evaluate::evaluate;
pub use self::model as script;
pub use self::model::{Scenario, Step};
pub use self::scheduler as director;
pub use self::scheduler::{StepScheduler as Director, StepScheduler};
pub use self::timeline::Timeline;
pub use self::trigger as moment;
pub use kvraft_scenario::{
    Answered, ClusterObservation as Sight, ClusterObservation, Diagnostic as Mistake, Diagnostic,
    ExpectationResult as Held, ExpectationResult, ExpectationScope as Of, ExpectationScope,
    Finding, Source, Workload,
};
use kvraft_sim::released_scenario::to_released;

/// Parses a scenario. Returns all errors in the order of the file.
pub fn read(source: Source<'_>) -> Result<Scenario, Vec<Diagnostic>> {
    kvraft_scenario::read(source).map(to_released)
}

pub mod action {
    use kvraft_scenario::Diagnostic;
    use kvraft_scenario::command_line::SelectorParser;
    use kvraft_scenario::spanned::SpannedText;
    use kvraft_sim::released_scenario::action_to_released;
    pub use kvraft_sim::released_scenario::{
        AdminStep as Order, AdminStep, StepAction as Deed, StepAction,
    };

    /// Parses the action of a step.
    pub fn parse(
        text: SpannedText<'_>,
        reader: &mut SelectorParser,
    ) -> Result<StepAction, Diagnostic> {
        kvraft_scenario::action::parse(text, reader).map(action_to_released)
    }
}

pub mod diagnostic {
    pub use kvraft_scenario::diagnostic::{
        Diagnostic as Mistake, Diagnostic, Source, SourcePosition as Place, SourcePosition, nearest,
    };
}

pub mod evaluate {
    pub use self::evaluate as judge;
    use super::{Scenario, Timeline};
    pub use kvraft_scenario::evaluate::{ExpectationResult as Held, ExpectationResult, Finding};
    use kvraft_sim::released_scenario::to_current;

    /// Evaluates all expectations of a scenario.
    pub fn evaluate(scenario: &Scenario, timeline: &Timeline) -> Vec<Finding> {
        kvraft_scenario::evaluate(&to_current(scenario), &timeline.clone().into_current())
    }
}

pub mod expectation {
    pub use kvraft_scenario::expectation::{
        Expectation, OperationKind as Calls, OperationKind, parse, phrases,
    };
}

pub mod lint {
    use std::collections::BTreeSet;

    use super::{Diagnostic, Scenario};
    use kvraft_scenario::lint as current;
    use kvraft_sim::released_scenario::to_current;
    use kvraft_types::NodeId;

    /// Records an error for every inconsistency.
    pub fn check(scenario: &Scenario, errors: &mut Vec<Diagnostic>) {
        current::check(&to_current(scenario), errors);
    }

    /// Returns the reasons why the scenario cannot run on a cluster with these nodes.
    pub fn check_cluster(scenario: &Scenario, nodes: &BTreeSet<NodeId>) -> Vec<Diagnostic> {
        current::check_cluster(&to_current(scenario), nodes)
    }

    /// Returns the reasons why the scenario cannot run on a cluster whose nodes propose in turn.
    pub fn check_leaderless(scenario: &Scenario) -> Vec<Diagnostic> {
        current::check_leaderless(&to_current(scenario))
    }
}

pub mod model {
    pub use kvraft_scenario::model::{
        ExpectationScope as Of, ExpectationScope, Expected, Workload,
    };
    pub use kvraft_sim::released_scenario::{Scenario, Step};
}

pub mod trigger {
    pub use kvraft_scenario::trigger::{
        Condition, PHRASES, Trigger as Moment, Trigger, parse, parse_count,
    };
}
