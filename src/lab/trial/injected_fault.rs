//! Records of a run's faults and requests, for the statistics and the report.

use std::ops::Range;

use serde::Serialize;

use kvraft_chaos::scenario::AdminAction;
use kvraft_chaos::{FaultId, FaultKind};

/// Kind of fault that consists of several records: forgetful disks, and one kill or more.
pub(crate) const POWER_CUT: &str = "power-cut";

/// Fault of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct InjectedFault {
    /// Name under which the report counts it.
    pub kind: String,
    /// Empty for an operator's request, and for a fault of only clients or services.
    #[serde(skip)]
    pub kinds: Vec<FaultKind>,
    /// Description of the fault.
    pub what: String,
    /// Id that the supervisor assigned. `None` for a refused fault or an operator's request.
    pub id: Option<FaultId>,
    /// Start in nanoseconds of the trial. For a refused fault, the time of the refusal.
    pub begun: u64,
    /// Actual or planned end.
    pub ended: u64,
    /// Reason why it does not count: it was refused, or had no effect.
    pub refused: Option<String>,
    /// True if a user has caused it, and not the run.
    pub is_users: bool,
}

/// Operator's request of a run, with its period in nanoseconds of the trial.
#[derive(Clone, Debug)]
pub struct TimedRequest {
    pub action: AdminAction,
    pub period: Range<u64>,
}

impl InjectedFault {
    /// True for the forgetful disks before a power cut. The run may end before the kill follows.
    pub(crate) fn prepares_power_cut(&self) -> bool {
        let loses_data = |it: &FaultKind| matches!(it, FaultKind::DiskForget | FaultKind::DiskTear);
        self.kind == POWER_CUT && self.kinds.iter().any(loses_data)
    }
}
