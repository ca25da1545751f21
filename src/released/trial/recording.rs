//! The observations of a trial in their released shape, with their statistics and their report.

use std::time::Duration;

use serde::Serialize;

use super::history::RecordedHistory;
use super::workload::Workload;
use kvraft_chaos::FaultId;
use kvraft_checker::history::Count;
use kvraft_checker::{History, Limits};
use kvraft_trial::disruptions::{DisruptionTotals, Disruptions};
use kvraft_trial::statistics::{Curves, FaultKindStatistics, Gap, Latency, Leaders};
use kvraft_trial::verdict::ClusterDescription;
use kvraft_trial::watchers::WatchObservations;
use kvraft_trial::{self as current, Leadership, TrialCheck, TrialResult};

/// Fault of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InjectedFault {
    pub kind: String,
    /// Description of the fault.
    pub what: String,
    /// Id that the supervisor assigned. `None` for a refused fault or an operator's request.
    pub id: Option<FaultId>,
    /// Start in nanoseconds of the trial. For a refused fault, the time of the refusal.
    pub begun: u64,
    /// Actual or planned end.
    pub ended: u64,
    /// Reason of the refusal.
    pub refused: Option<String>,
}

impl InjectedFault {
    pub(super) fn from_current(fault: current::InjectedFault) -> InjectedFault {
        let current::InjectedFault { kind, what, id, begun, ended, refused, .. } = fault;
        InjectedFault { kind, what, id, begun, ended, refused }
    }

    /// Only the search for known bugs of etcd reads the kinds, and it is not released.
    fn into_current(self) -> current::InjectedFault {
        let InjectedFault { kind, what, id, begun, ended, refused } = self;
        current::InjectedFault {
            kind,
            what,
            id,
            begun,
            ended,
            refused,
            kinds: Vec::new(),
            is_users: false,
        }
    }
}

/// All observations of a trial.
#[derive(Clone, Debug)]
pub struct TrialRecording {
    pub seed: u64,
    pub workload: Workload,
    /// Allowed kinds of fault.
    pub faults: Vec<String>,
    pub about: ClusterDescription,
    /// Unix time in milliseconds of time 0 in the history.
    pub began_unix_millis: u64,
    /// Time from the start until the clients were stopped. Only the final reads come after that.
    pub worked: Duration,
    pub lanes: u64,
    /// Number of lanes of the watch clients. These lanes follow those of the clients.
    pub onlookers: u64,
    /// Observations of the watch clients.
    pub seen: Option<WatchObservations>,
    pub recording: RecordedHistory,
    pub injuries: Vec<InjectedFault>,
    pub leaderships: Vec<Leadership>,
    /// Disruptions of the nodes.
    pub casualties: Disruptions,
    pub expectations: Vec<TrialCheck>,
}

impl TrialRecording {
    pub fn history(&self) -> &History {
        &self.recording.history
    }

    /// Checks the history for contradictions. This takes a while, so it must not run on an event
    /// loop.
    pub fn judge(&self, limits: Limits<'_>) -> TrialResult {
        self.clone().into_current().judge(limits)
    }

    pub(super) fn from_current(record: current::TrialRecording) -> TrialRecording {
        TrialRecording {
            workload: Workload::from_current(record.workload),
            recording: RecordedHistory::from_current(record.recording),
            seed: record.seed,
            faults: record.allowed_faults,
            about: record.cluster,
            began_unix_millis: record.began_unix_millis,
            worked: record.worked,
            lanes: record.lanes,
            onlookers: record.watcher_lanes,
            seen: record.watches,
            injuries: record.injected_faults.into_iter().map(InjectedFault::from_current).collect(),
            leaderships: record.leaderships,
            casualties: record.disruptions,
            expectations: record.checks,
        }
    }

    fn into_current(self) -> current::TrialRecording {
        current::TrialRecording {
            workload: self.workload.to_current(),
            recording: self.recording.into_current(),
            seed: self.seed,
            allowed_faults: self.faults,
            cluster: self.about,
            versions: Default::default(),
            began_unix_millis: self.began_unix_millis,
            worked: self.worked,
            lanes: self.lanes,
            watcher_lanes: self.onlookers,
            watches: self.seen,
            injected_faults: self.injuries.into_iter().map(InjectedFault::into_current).collect(),
            leaderships: self.leaderships,
            disruptions: self.casualties,
            rare_states: Vec::new(),
            first_broken_check: None,
            coverage: Default::default(),
            checks: self.expectations,
        }
    }
}

/// All statistics. Times are in seconds since the start.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Statistics {
    /// Time for which the clients worked.
    pub seconds: f64,
    pub operations: Vec<Count>,
    /// Number of reads after that, through every node. They are included in `operations`.
    pub final_reads: u64,
    pub ops_per_second: f64,
    pub latency_seconds: Latency,
    /// Longest time without an acknowledged write.
    pub longest_gap: Gap,
    /// Observations of the watch clients, if there were any.
    pub watches: Option<WatchObservations>,
    pub faults: Vec<FaultKindStatistics>,
    pub leaders: Leaders,
    /// Disruptions of the nodes.
    pub casualties: DisruptionTotals,
    #[serde(skip)]
    pub curves: Curves,
}

impl Statistics {
    pub fn of(record: &TrialRecording) -> Statistics {
        let statistics = current::Statistics::of(&record.clone().into_current());
        Statistics {
            seconds: statistics.seconds,
            operations: statistics.operations,
            final_reads: statistics.final_reads,
            ops_per_second: statistics.ops_per_second,
            latency_seconds: statistics.latency_seconds,
            longest_gap: statistics.longest_gap,
            watches: statistics.watches,
            faults: statistics.faults,
            leaders: statistics.leaders,
            casualties: statistics.casualties,
            curves: statistics.curves,
        }
    }

    /// Returns the number of injected faults of all kinds.
    pub fn injected(&self) -> usize {
        self.clone().into_current().injected()
    }

    fn into_current(self) -> current::Statistics {
        current::Statistics {
            seconds: self.seconds,
            operations: self.operations,
            final_reads: self.final_reads,
            ops_per_second: self.ops_per_second,
            latency_seconds: self.latency_seconds,
            longest_gap: self.longest_gap,
            watches: self.watches,
            faults: self.faults,
            leaders: self.leaders,
            casualties: self.casualties,
            curves: self.curves,
        }
    }
}

/// Returns the report as one HTML page. `history` is the path of the history's file.
pub fn html(
    record: &TrialRecording,
    result: &TrialResult,
    statistics: &Statistics,
    history: &str,
) -> String {
    let statistics = statistics.clone().into_current();
    current::report::html(&record.clone().into_current(), result, &statistics, history)
}
