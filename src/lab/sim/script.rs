//! Scripted runs, in which a test sends the requests and starts the faults.
//!
//! A `Schedule` fixes its clients and faults in advance. A test of one particular race must react
//! instead: send a request, wait until the leader has stored it, and crash the leader just then.
//! Such a test creates a `Simulation::scripted`, advances it with `Simulation::run`, and reads
//! the [`ScriptEvent`]s. The [properties](super::properties) are checked as in any other run.

use std::collections::BTreeSet;

use super::SimulatedCore;
use kvraft_config::retention::Retention;
use kvraft_core_api::{Consensus, CoreMessage};
use kvraft_kv::protocol::{AdminResult, Response};
use kvraft_replica::{Counters, Observation, Options, PeerMessage};
use kvraft_types::{NodeId, RequestId, Revision};

/// Settings and events of a scripted run. A test may change the settings at any time.
#[derive(Debug)]
#[non_exhaustive]
pub struct Script<C: SimulatedCore> {
    /// Overrides [`Options::retention`] when a node starts.
    pub retention: Option<Retention>,
    /// Overrides [`Options::keep_log_bytes`] when a node starts.
    pub keep_log_bytes: Option<u64>,
    /// Node that receives no log entries, but all other messages.
    pub lose_entries_to: Option<NodeId>,
    /// Leaves it to the replicas to detect that their states differ.
    pub allow_divergence: bool,
    /// Lets the nodes that start from now on adapt their timeouts, as they do in all other runs.
    pub adapt_timeouts: bool,
    /// Events that the test has not removed yet, oldest first.
    pub events: Vec<(NodeId, ScriptEvent<C>)>,
}

/// Event at one node of a scripted run.
#[derive(Debug)]
pub enum ScriptEvent<C: SimulatedCore> {
    /// The node answered a client while its state had this `revision`.
    Response { ticket: RequestId, response: Response, revision: Revision },
    /// The node answered an operator.
    AdminResult { ticket: RequestId, result: AdminResult },
    /// The node's log or state machine changed.
    Observed(Observation<C>),
    /// The node crashed, and lost its counters and these client requests.
    Crashed { counters: Box<Counters>, unanswered: BTreeSet<RequestId> },
}

impl<C: SimulatedCore> Default for Script<C> {
    fn default() -> Script<C> {
        Script {
            retention: None,
            keep_log_bytes: None,
            lose_entries_to: None,
            allow_divergence: false,
            adapt_timeouts: false,
            events: Vec::new(),
        }
    }
}

impl<C: SimulatedCore> Script<C> {
    pub(crate) fn override_options(&self, options: &mut Options) {
        options.retention = self.retention.unwrap_or(options.retention);
        options.keep_log_bytes = self.keep_log_bytes.unwrap_or(options.keep_log_bytes);
    }

    pub(crate) fn loses(&self, to: NodeId, message: &InFlightMessage<C>) -> bool {
        self.lose_entries_to == Some(to)
            && matches!(message, PeerMessage::Consensus(message) if message.log_bytes() > 0)
    }
}

/// Message in flight.
pub type InFlightMessage<C> = PeerMessage<<C as Consensus>::Message>;
