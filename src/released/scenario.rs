pub use self::action as deed;
pub use self::diagnostic as mistake;
pub use self::evaluate as judge;
pub use self::model as script;
pub use self::scheduler as director;
pub use self::trigger as moment;
pub use kvraft_scenario::evaluate::evaluate;
pub use kvraft_scenario::{
    Answered, ClusterObservation as Sight, ClusterObservation, Diagnostic as Mistake, Diagnostic,
    ExpectationResult as Held, ExpectationResult, ExpectationScope as Of, ExpectationScope,
    Finding, Scenario, Source, Step, StepScheduler as Director, StepScheduler, Timeline, Workload,
    read,
};

pub mod action {
    pub use kvraft_scenario::action::{
        AdminStep as Order, AdminStep, StepAction as Deed, StepAction, parse,
    };
}

pub mod diagnostic {
    pub use kvraft_scenario::diagnostic::{
        Diagnostic as Mistake, Diagnostic, Source, SourcePosition as Place, SourcePosition, nearest,
    };
}

pub mod evaluate {
    pub use kvraft_scenario::evaluate::{
        ExpectationResult as Held, ExpectationResult, Finding, evaluate as judge, evaluate,
    };
}

pub mod expectation {
    pub use kvraft_scenario::expectation::{
        Expectation, OperationKind as Calls, OperationKind, parse, phrases,
    };
}

pub mod lint {
    pub use kvraft_scenario::lint::{check, check_cluster, check_leaderless};
}

pub mod model {
    pub use kvraft_scenario::model::{
        ExpectationScope as Of, ExpectationScope, Expected, Scenario, Step, Workload,
    };
}

pub mod scheduler {
    pub use kvraft_scenario::scheduler::{
        ClusterObservation as Sight, ClusterObservation, StepScheduler as Director, StepScheduler,
    };
}

pub mod timeline {
    pub use kvraft_scenario::timeline::{Answered, Timeline};
}

pub mod trigger {
    pub use kvraft_scenario::trigger::{
        Condition, PHRASES, Trigger as Moment, Trigger, parse, parse_count,
    };
}
