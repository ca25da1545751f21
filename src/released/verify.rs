pub use self::explanation as story;
pub use self::multi_key as cells;
pub use kvraft_checker::{
    BadLine, DEFAULT_MAX_STEPS, History, HistoryVerdict, Limits, Property, UnknownReason,
    Violation, check,
};

pub mod access {
    pub use kvraft_checker::access::{Decision, Grant, Observation, Right, violations};
}

pub mod explanation {
    pub use kvraft_checker::explanation::{
        ExplainedOperation as Told, ExplainedOperation, Explanation as Story, Explanation,
        explain as tell, explain, format_value as shown_value, format_value,
        violation_reason as why_not, violation_reason,
    };
}

pub mod generate {
    pub use kvraft_checker::generate::{GeneratorOptions as Plan, GeneratorOptions, generate};
}

pub mod history {
    pub use kvraft_checker::history::{
        BadLine, Call, Change, Count, Event, FUNCTIONS, Found, History, HistoryPosition as Moment,
        HistoryPosition, Key, KeyKind as Kind, KeyKind, MAX_LINE, MAX_OPERATIONS, Operation,
        Outcome, Reader, Step, TxnAction as Deed, TxnAction, Type,
    };
}

pub mod judge {
    pub use kvraft_checker::judge::{
        Expiry, Limits, Property, Subject, SubjectVerdict as Judged, SubjectVerdict,
        UnknownReason as Why, UnknownReason, Violation, check_history as judge, check_history,
    };
}

pub mod kubernetes {
    pub use kvraft_checker::kubernetes::Log;
}

pub mod linearizable {
    pub use kvraft_checker::linearizable::{
        Budget, Model, Operation, SearchVerdict as Verdict, SearchVerdict, check_within,
    };
}

pub mod model {
    pub use kvraft_checker::model::{Model, Operation};
}

pub mod multi_key {
    pub use kvraft_checker::multi_key::{
        ALIVE, CellStep as Step, CellStep, Facet, MultiKeyOperation as Cells, MultiKeyOperation,
        MultiKeyResponse as Told, MultiKeyResponse, State, check_within,
    };
}

pub mod register {
    pub use kvraft_checker::register::{
        Action, History, RegisterResponse as Told, RegisterResponse, check, check_within,
    };
}

pub mod shrink {
    pub use self::multi_key as together;
    pub use kvraft_checker::shrink::{
        IndexedOperation as Item, IndexedOperation, Shrinkable as Part, Shrinkable, shrink,
    };

    pub mod multi_key {}

    pub mod one_key {}
}

pub mod values {
    pub use kvraft_checker::values::{State, Values};
}
