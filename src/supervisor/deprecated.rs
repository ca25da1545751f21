//! Former names of methods, for programs written against the released library.

use std::time::Duration;

use crate::events::EventLog;
use crate::lifecycle::Lifecycle;
use crate::state::StateFile;
use kvraft_consensus::types::NodeId;
use kvraft_engine::chaos::Fault;

#[doc(hidden)]
impl EventLog {
    #[deprecated(note = "renamed to `record`")]
    pub fn tell(
        &mut self,
        time_millis: u64,
        node: Option<NodeId>,
        kind: &str,
        detail: &str,
        fault: Option<&Fault>,
    ) {
        self.record(time_millis, node, kind, detail, fault)
    }
}

#[doc(hidden)]
impl Lifecycle {
    #[deprecated(note = "renamed to `expired_grace`")]
    pub fn out_of_patience(&self) -> Option<Duration> {
        self.expired_grace()
    }
}

#[doc(hidden)]
impl StateFile {
    #[deprecated(note = "renamed to `describe_nodes`")]
    pub fn roll(&self) -> String {
        self.describe_nodes()
    }
}
