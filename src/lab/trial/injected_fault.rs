//! Record of a fault, for the statistics and the report.

use serde::Serialize;

use kvraft_chaos::{FaultId, FaultKind};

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
