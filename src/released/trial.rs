pub use self::admin_action as errand;
pub use self::disruptions as casualties;
pub use self::final_checks as finish;
pub use self::history_handle as tape;
pub use self::history_writer as recorder;
pub use self::leader_monitor as watch;
pub use self::lease_tracker as lives;
pub use self::load_generator as load;
pub use self::node_endpoints as site;
pub use self::planned_operation as wish;
pub use self::scenario_runner as performance;
pub use self::watchers as onlookers;
pub use kvraft_trial::{
    HistoryHandle as Tape, HistoryHandle, InjectedFault as Injury, InjectedFault,
    LeaderMonitor as Watch, LeaderMonitor, Leadership, LiveScenarioRunner as Performance,
    LiveScenarioRunner, LoadGenerator as Load, LoadGenerator, Nemesis, NodeEndpoints as Site,
    NodeEndpoints, Statistics, Trial, TrialCheck as Expectation, TrialCheck, TrialError,
    TrialOptions as Setup, TrialOptions, TrialRecording as Record, TrialRecording,
    TrialResult as Judgement, TrialResult, TrialVerdict as Verdict, TrialVerdict, Workload,
    WorkloadKind as Kind, WorkloadKind, WorkloadReads as Reads, WorkloadReads,
};

pub mod admin_action {
    pub use kvraft_trial::admin_action::{
        ResolvedAdminAction as Errand, ResolvedAdminAction, execute as carry_out, execute,
    };
}

pub mod client {
    pub use kvraft_trial::client::perform;
}

pub mod credentials {
    pub use kvraft_trial::credentials::ClientCredentials;
}

pub mod disruptions {
    pub use kvraft_trial::disruptions::{
        DisruptionTotals as Toll, DisruptionTotals, Disruptions as Casualties, Disruptions,
        SnapshotInstalls as Installed, SnapshotInstalls,
    };
}

pub mod drill {
    pub use self::operator_actions as deeds;
    pub use kvraft_trial::drill::{
        Drill, DrillOptions as Plan, DrillOptions, Score, cancel as call_off, cancel,
        check_preconditions as may_begin, check_preconditions,
    };

    pub mod exercise {
        pub use kvraft_trial::drill::exercise::{EXERCISES, Exercise, Remedy, exercise};
    }

    pub mod operator_actions {
        pub use kvraft_trial::drill::operator_actions::{
            OperatorAction as Deed, OperatorAction, action_from_event as deed, action_from_event,
        };
    }
}

pub mod etcd {
    pub use kvraft_trial::etcd::perform;
}

pub mod final_checks {
    pub use kvraft_trial::final_checks::{
        EQUAL_REPLICAS as EQUAL, EQUAL_REPLICAS, FinalChecks as Concluded, FinalChecks,
        check_history_complete as is_whole, check_history_complete, run_final_checks as conclude,
        run_final_checks,
    };
}

pub mod generator {
    pub use kvraft_trial::generator::{
        Generator, KeyPool as Keys, KeyPool, lease_id_range as leases, lease_id_range,
        lock_service_prefix as beneath_locks, lock_service_prefix,
    };
}

pub mod history_handle {
    pub use kvraft_trial::history_handle::{
        ClockFaultGuard as Upset, ClockFaultGuard, HistoryHandle as Tape, HistoryHandle,
    };
}

pub mod history_writer {
    pub use kvraft_trial::history_writer::{
        HistoryWriter as Recorder, HistoryWriter, Invocation as Asked, Invocation,
        OperationEnd as Ended, OperationEnd, RecordedHistory as Recording, RecordedHistory,
        TrialProgress as Progress, TrialProgress,
    };
}

pub mod leader_monitor {
    pub use kvraft_trial::leader_monitor::{LeaderMonitor as Watch, LeaderMonitor, Leadership};
}

pub mod lease_tracker {
    pub use kvraft_trial::lease_tracker::{
        LeaseTracker as Lives, LeaseTracker, unknown_revoke_events as doubt, unknown_revoke_events,
    };
}

pub mod load_generator {
    pub use kvraft_trial::load_generator::{
        LoadGenerator as Load, LoadGenerator, StoppedLoad as Left, StoppedLoad,
    };
}

pub mod lock_service {
    pub use kvraft_trial::lock_service::{acquire, release};
}

pub mod nemesis {
    pub use self::fault_kinds as table;
    pub use kvraft_trial::nemesis::{InjectedFault as Injury, InjectedFault, Nemesis, heal_all_of};

    pub mod fault_kinds {
        pub use kvraft_trial::nemesis::fault_kinds::{
            FAULT_KINDS as TABLE, FAULT_KINDS, NemesisFaultKind as Row, NemesisFaultKind,
            by_name as row, by_name, liar,
        };
    }

    pub mod plan {
        pub use kvraft_trial::nemesis::plan::{
            NemesisPlan as Plan, NemesisPlan, PlannedFault as Planned, PlannedFault, Round,
        };
    }
}

pub mod node_endpoints {
    pub use kvraft_trial::node_endpoints::{NodeEndpoints as Site, NodeEndpoints};
}

pub mod planned_operation {
    pub use kvraft_trial::planned_operation::{PlannedOperation as Wish, PlannedOperation};
}

pub mod properties {
    pub use kvraft_trial::properties::{PropertyVerdict, properties};
}

pub mod report {
    pub use kvraft_trial::report::html;
}

pub mod run {
    pub use kvraft_trial::check::TrialError;
    pub use kvraft_trial::run::{Trial, TrialOptions as Setup, TrialOptions};
}

pub mod scenario_runner {
    pub use kvraft_trial::scenario_runner::{
        LiveScenarioRunner as Performance, LiveScenarioRunner, POLL_INTERVAL as GLANCE,
        POLL_INTERVAL, TimedMessage as Told, TimedMessage,
    };
}

pub mod statistics {
    pub use kvraft_trial::statistics::{
        Curves, FaultKindStatistics as OfKind, FaultKindStatistics, Gap, Latency,
        LeaderTime as Led, LeaderTime, Leaders, Spread, Statistics,
    };
}

pub mod users {
    pub use kvraft_trial::users::UserTrial;
}

pub mod verdict {
    pub use kvraft_trial::check::{TrialCheck as Expectation, TrialCheck, Unmet};
    pub use kvraft_trial::verdict::{
        ClusterDescription as About, ClusterDescription, TrialRecording as Record, TrialRecording,
        TrialResult as Judgement, TrialResult, TrialVerdict as Verdict, TrialVerdict,
    };
}

pub mod watchers {
    pub use kvraft_trial::watchers::{
        WatchObservations as Seen, WatchObservations, WatchPeriod as Stand, WatchPeriod,
        Watchers as Onlookers, Watchers,
    };
}

pub mod workload {
    pub use kvraft_trial::workload::{
        Workload, WorkloadKind as Kind, WorkloadKind, WorkloadReads as Reads, WorkloadReads,
    };
}
