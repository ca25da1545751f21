//! Former names of methods, for programs written against the released library.

use crate::disruptions::{DisruptionTotals, Disruptions};
use crate::history_handle::ClockFaultGuard;
use crate::lease_tracker::LeaseTracker;
use crate::scenario_runner::TimedMessage;
use crate::watchers::WatchPeriod;
use crate::{HistoryHandle, InjectedFault, LeaderMonitor, LiveScenarioRunner, Nemesis};
use kvraft_types::LeaseId;

#[doc(hidden)]
impl Disruptions {
    #[deprecated(note = "renamed to `totals`")]
    pub fn toll(&self, stands: &[WatchPeriod]) -> DisruptionTotals {
        self.totals(stands)
    }
}

#[doc(hidden)]
impl LeaseTracker {
    #[deprecated(note = "renamed to `begin_clock_fault`")]
    pub fn upset(&mut self, now: u64) -> Vec<LeaseId> {
        self.begin_clock_fault(now)
    }

    #[deprecated(note = "renamed to `end_clock_fault`")]
    pub fn calm(&mut self) {
        self.end_clock_fault()
    }
}

#[doc(hidden)]
impl Nemesis {
    #[deprecated(note = "renamed to `injected_faults`")]
    pub fn injuries(&self) -> Vec<InjectedFault> {
        self.injected_faults()
    }
}

#[doc(hidden)]
impl LiveScenarioRunner {
    #[deprecated(note = "renamed to `poll`")]
    pub async fn glance(&mut self) -> Vec<TimedMessage> {
        self.poll().await
    }

    #[deprecated(note = "renamed to `injected_faults`")]
    pub fn injuries(&self) -> Vec<InjectedFault> {
        self.injected_faults()
    }
}

#[doc(hidden)]
impl HistoryHandle {
    #[deprecated(note = "renamed to `begin_clock_fault`")]
    pub fn upset(&self) -> ClockFaultGuard {
        self.begin_clock_fault()
    }
}

#[doc(hidden)]
impl LeaderMonitor {
    #[deprecated(note = "renamed to `disruptions`")]
    pub fn casualties(&self) -> Disruptions {
        self.disruptions()
    }
}
