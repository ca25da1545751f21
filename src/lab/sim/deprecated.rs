//! Former names of methods, for programs written against the released library.

use crate::node::Node;
use crate::properties::PropertyResult;
use crate::schedule::OperatorRequest;
use crate::script::InFlightMessage;
use crate::simulation::{ScheduledEvent, Simulation};
use crate::trace::Trace;
use crate::{Coverage, SimulatedCore};
use kvraft_consensus::Configuration;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_storage::LogError;
use kvraft_types::{Instant, NodeId};

#[doc(hidden)]
impl Node<Raft> {
    #[deprecated(note = "renamed to `create_log`")]
    pub fn bear(&mut self, initial: Option<&Configuration>) -> Result<(), LogError> {
        self.create_log(initial)
    }

    #[deprecated(note = "renamed to `flip_bit`")]
    pub fn rot(&mut self, share: f64) -> bool {
        self.flip_bit(share)
    }
}

#[doc(hidden)]
impl Coverage {
    #[deprecated(note = "use `SimulatedCore::coverage_of`")]
    pub fn count_message(&mut self, message: &Message) {
        if let Some(kind) = Raft::coverage_of(message) {
            self.count(kind);
        }
    }
}

#[doc(hidden)]
impl Trace {
    #[deprecated(note = "renamed to `record`")]
    pub fn tell(&mut self, now: Instant, says: impl FnOnce() -> String) {
        self.record(now, says)
    }
}

#[doc(hidden)]
impl Simulation<Raft> {
    #[deprecated(note = "renamed to `resume`")]
    pub fn go_on(&mut self, place: usize) -> PropertyResult {
        self.resume(place)
    }

    #[deprecated(note = "renamed to `end_all_faults`")]
    pub fn make_peace(&mut self) -> PropertyResult {
        self.end_all_faults()
    }

    #[deprecated(note = "renamed to `send_admin_request`")]
    pub fn run_errand(&mut self, errand: OperatorRequest) -> PropertyResult {
        self.send_admin_request(errand)
    }

    #[deprecated(note = "renamed to `run_scenario`")]
    pub fn perform(&mut self) -> PropertyResult {
        self.run_scenario()
    }

    #[deprecated(note = "renamed to `poll_scenario`")]
    pub fn scene(&mut self) -> PropertyResult {
        self.poll_scenario()
    }

    #[deprecated(note = "renamed to `should_trace`")]
    pub fn is_news(&mut self, from: NodeId, to: NodeId, message: &InFlightMessage<Raft>) -> bool {
        self.should_trace(from, to, message)
    }

    #[deprecated(note = "renamed to `trace_commit`")]
    pub fn tell_commit(&mut self, place: usize) {
        self.trace_commit(place)
    }

    #[deprecated(note = "renamed to `trace_logs`")]
    pub fn tell_logs(&mut self) {
        self.trace_logs()
    }

    #[deprecated(note = "renamed to `enqueue`")]
    pub fn arrange(&mut self, at: Instant, happening: ScheduledEvent) {
        self.enqueue(at, happening)
    }
}
