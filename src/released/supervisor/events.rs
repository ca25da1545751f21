//! The history of a cluster, with kinds of events as text.

use std::fs::File;
use std::io;

use kvraft_chaos::released::Fault;
use kvraft_config::ClusterDirectory;
use kvraft_control::released::Event;
use kvraft_types::NodeId;

/// Kind of the event that names a node which has provably lied.
pub const LIAR_CONVICTED: &str = "liar-convicted";

/// Kinds of events about the nodes, faults and trials of a cluster with Raft.
pub const KINDS: [&str; 37] = [
    "alert-fires",
    "alert-over",
    "cluster-down",
    "cluster-going-down",
    "cluster-recovered",
    "cluster-up",
    "fault-began",
    "fault-ended",
    "leader-changed",
    "leader-lost",
    "leadership-transferred",
    "log-corrupted",
    "member-added",
    "member-joining",
    "member-promoted",
    "member-removed",
    "node-adopted",
    "node-crash-looping",
    "node-exited",
    "node-killed",
    "node-not-started",
    "node-paused",
    "node-responsive",
    "node-resumed",
    "node-running",
    "node-started",
    "node-stopped",
    "node-unresponsive",
    "port-changed",
    "snapshot-taken",
    "stale-state",
    "supervisor-replaced",
    "supervisor-started",
    "supervisor-stopped",
    "trial-unknown",
    "trial-valid",
    "trial-violation",
];

/// History of a cluster.
#[derive(Debug)]
pub struct EventLog(kvraft_supervisor::events::EventLog);

impl EventLog {
    /// Opens the history of the cluster in `directory`, or creates it.
    pub fn open(directory: &ClusterDirectory) -> io::Result<EventLog> {
        kvraft_supervisor::events::EventLog::open(directory).map(EventLog)
    }

    /// Appends an event of `node`, or of the whole cluster. `fault` is the fault that began or
    /// ended, if the event is about one.
    pub fn record(
        &mut self,
        time_millis: u64,
        node: Option<NodeId>,
        kind: &str,
        detail: &str,
        fault: Option<&Fault>,
    ) {
        let event = Event {
            sequence: 0,
            time_millis,
            node,
            kind: kind.to_owned(),
            detail: detail.to_owned(),
            fault: fault.cloned().map(Box::new),
        };
        self.0.push(event.into());
    }

    /// Returns the sequence number of the latest event, or 0 if there is none.
    pub fn last(&self) -> u64 {
        self.0.last()
    }

    /// Returns the first `limit` events after `after`, or the latest ones if `after` is 0.
    pub fn after(&self, after: u64, limit: usize) -> Vec<Event> {
        self.0.after(after, limit).into_iter().map(Event::from).collect()
    }

    /// Returns the last `limit` events before sequence number `before`.
    pub fn before(&self, before: u64, limit: usize) -> Vec<Event> {
        self.0.before(before, limit).into_iter().map(Event::from).collect()
    }

    /// Returns a handle to sync the file on another thread.
    pub fn to_sync(&self) -> Option<File> {
        self.0.to_sync()
    }
}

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
