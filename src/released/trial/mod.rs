mod history;
pub mod nemesis;
mod operations;
mod participants;
pub mod properties;
mod recording;
mod whole_trial;
pub mod workload;

pub use self::admin_action as errand;
pub use self::disruptions as casualties;
pub use self::final_checks as finish;
pub use self::history::{HistoryHandle as Tape, HistoryHandle};
pub use self::history_handle as tape;
pub use self::history_writer as recorder;
pub use self::leader_monitor as watch;
pub use self::lease_tracker as lives;
pub use self::load_generator as load;
pub use self::node_endpoints as site;
pub use self::participants::{
    LeaderMonitor as Watch, LeaderMonitor, LiveScenarioRunner as Performance, LiveScenarioRunner,
    LoadGenerator as Load, LoadGenerator, Nemesis,
};
pub use self::planned_operation as wish;
pub use self::recording::{
    InjectedFault as Injury, InjectedFault, Statistics, TrialRecording as Record, TrialRecording,
};
pub use self::scenario_runner as performance;
pub use self::watchers as onlookers;
pub use self::whole_trial::{Trial, TrialOptions as Setup, TrialOptions};
pub use self::workload::{Workload, WorkloadKind as Kind, WorkloadKind};
pub use kvraft_trial::{
    Leadership, NodeEndpoints as Site, NodeEndpoints, TrialCheck as Expectation, TrialCheck,
    TrialError, TrialResult as Judgement, TrialResult, TrialVerdict as Verdict, TrialVerdict,
    WorkloadReads as Reads, WorkloadReads,
};

pub mod admin_action {
    pub use kvraft_trial::admin_action::{
        ResolvedAdminAction as Errand, ResolvedAdminAction, execute as carry_out, execute,
    };
}

pub mod client {
    pub use super::operations::perform_natively as perform;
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
    pub use super::whole_trial::{Drill, DrillOptions as Plan, DrillOptions};
    pub use kvraft_trial::drill::{
        Score, cancel as call_off, cancel, check_preconditions as may_begin, check_preconditions,
    };

    pub mod exercise {
        pub use kvraft_trial::drill::exercise::{EXERCISES, Exercise, Remedy, exercise};
    }

    pub mod operator_actions {
        pub use self::action_from_event as deed;
        use kvraft_chaos::released::Fault;
        use kvraft_control::released::Event;
        use kvraft_trial::drill::exercise::Remedy;
        use kvraft_trial::drill::operator_actions as current;
        pub use kvraft_trial::drill::operator_actions::{OperatorAction as Deed, OperatorAction};

        /// Returns the action that `event` records, if it records one. `fault` is the fault to be
        /// repaired.
        pub fn action_from_event(
            event: &Event,
            fault: &Fault,
            remedy: Remedy,
        ) -> Option<OperatorAction> {
            current::action_from_event(&event.clone().into(), &fault.clone().into(), remedy)
        }
    }
}

pub mod etcd {
    pub use super::operations::perform_on_etcd as perform;
}

pub mod final_checks {
    pub use super::history::{check_history_complete as is_whole, check_history_complete};
    pub use super::participants::{run_final_checks as conclude, run_final_checks};
    pub use kvraft_trial::final_checks::{
        EQUAL_REPLICAS as EQUAL, EQUAL_REPLICAS, FinalChecks as Concluded, FinalChecks,
    };
}

pub mod generator {
    pub use super::operations::{Generator, KeyPool as Keys, KeyPool};
    pub use kvraft_trial::generator::{
        lease_id_range as leases, lease_id_range, lock_service_prefix as beneath_locks,
        lock_service_prefix,
    };
}

pub mod history_handle {
    pub use super::history::{HistoryHandle as Tape, HistoryHandle};
    pub use kvraft_trial::history_handle::{ClockFaultGuard as Upset, ClockFaultGuard};
}

pub mod history_writer {
    pub use super::history::{
        HistoryWriter as Recorder, HistoryWriter, RecordedHistory as Recording, RecordedHistory,
    };
    pub use super::operations::{Invocation as Asked, Invocation};
    pub use kvraft_trial::history_writer::{
        OperationEnd as Ended, OperationEnd, TrialProgress as Progress, TrialProgress,
    };
}

pub mod leader_monitor {
    pub use super::participants::{LeaderMonitor as Watch, LeaderMonitor};
    pub use kvraft_trial::leader_monitor::Leadership;
}

pub mod lease_tracker {
    pub use super::operations::{LeaseTracker as Lives, LeaseTracker};
    pub use kvraft_trial::lease_tracker::{unknown_revoke_events as doubt, unknown_revoke_events};
}

pub mod load_generator {
    pub use super::participants::{
        LoadGenerator as Load, LoadGenerator, StoppedLoad as Left, StoppedLoad,
    };
}

pub mod lock_service {
    pub use kvraft_trial::lock_service::{acquire, release};
}

pub mod node_endpoints {
    pub use kvraft_trial::node_endpoints::{NodeEndpoints as Site, NodeEndpoints};
}

pub mod planned_operation {
    pub use super::operations::{PlannedOperation as Wish, PlannedOperation};
}

pub mod report {
    pub use super::recording::html;
}

pub mod run {
    pub use super::whole_trial::{Trial, TrialOptions as Setup, TrialOptions};
    pub use kvraft_trial::check::TrialError;
}

pub mod scenario_runner {
    pub use super::participants::{
        LiveScenarioRunner as Performance, LiveScenarioRunner, POLL_INTERVAL as GLANCE,
        POLL_INTERVAL,
    };
    pub use kvraft_trial::scenario_runner::{TimedMessage as Told, TimedMessage};
}

pub mod statistics {
    pub use super::recording::Statistics;
    pub use kvraft_trial::statistics::{
        Curves, FaultKindStatistics as OfKind, FaultKindStatistics, Gap, Latency,
        LeaderTime as Led, LeaderTime, Leaders, Spread,
    };
}

pub mod users {
    pub use kvraft_trial::users::UserTrial;
}

pub mod verdict {
    pub use super::recording::{TrialRecording as Record, TrialRecording};
    pub use kvraft_trial::check::{TrialCheck as Expectation, TrialCheck, Unmet};
    pub use kvraft_trial::verdict::{
        ClusterDescription as About, ClusterDescription, TrialResult as Judgement, TrialResult,
        TrialVerdict as Verdict, TrialVerdict,
    };
}

pub mod watchers {
    pub use super::participants::{Watchers as Onlookers, Watchers};
    pub use kvraft_trial::watchers::{
        WatchObservations as Seen, WatchObservations, WatchPeriod as Stand, WatchPeriod,
    };
}
