//! Polling of the nodes' status.
//!
//! A living process may still be stuck, suspended, or busy with a long recovery. So the supervisor
//! requests the status of each node several times per second, over a persistent connection. It
//! polls more often while the cluster is unsettled, because a client may be waiting for a change,
//! and in slow motion, because people are watching.
//!
//! # Paused nodes
//!
//! - A paused process keeps its sockets: connections succeed, but no response comes. So each
//!   request has a deadline, and a new connection is opened after a timeout.
//! - A response can be older than the pause:
//!   1. The supervisor requests a node's status.
//!   2. The node responds and is paused.
//!   3. The supervisor reads the response, and must not conclude that the pause is over.
//!
//!   So while a node is paused, only responses to requests made during the pause count. Such
//!   requests are sent only if the process is seen to run.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::fault_distribution::FaultDistributor;
use crate::leadership::Leadership;
use crate::nodes::{Nodes, SupervisedNode};
use crate::poll_interval;
use kvraft_control::{EventKind, NodeClient, NodeStatus, State};
use kvraft_host::process::Identity;
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Polling interval of a settled cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polling interval in slow motion. At 20x, a message takes five times as long, so no step is
/// missed.
const SLOW_MOTION_POLL_INTERVAL: Duration = Duration::from_millis(40);

/// Maximum time of fast polling after the last change, even if something is still missing.
const FAST_POLL_DURATION: Duration = Duration::from_secs(10);

/// Timeout of one request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Poller {
    pub cluster: Rc<Cluster>,
    pub nodes: Rc<Nodes>,
    pub leadership: Rc<Leadership>,
    pub distributor: Rc<FaultDistributor>,
}

impl Poller {
    /// Polls each node from its first change on, until it is removed. Runs forever.
    pub async fn poll_nodes(self: Rc<Self>) {
        let mut changes = self.nodes.changes.subscribe();
        let mut polls: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
        loop {
            // The id of a node that the cluster has refused is used again.
            polls.retain(|_, poll| !poll.is_finished());
            for id in self.nodes.ids() {
                let start = || tokio::task::spawn_local(self.clone().poll_node(id));
                polls.entry(id).or_insert_with(start);
            }
            let _ = changes.changed().await;
        }
    }

    async fn poll_node(self: Rc<Self>, id: NodeId) {
        let mut changes = self.nodes.changes.subscribe();
        let mut connection: Option<(Identity, NodeClient)> = None;
        let interval = if self.cluster.config().timings.slow.is_real_time() {
            POLL_INTERVAL
        } else {
            SLOW_MOTION_POLL_INTERVAL
        };
        loop {
            changes.borrow_and_update();
            let Some(state) = self.nodes.state_of(id) else { return };
            let Some(process) = self.nodes.process(id) else {
                connection = None;
                let _ = changes.changed().await;
                continue;
            };
            let start = Instant::now();
            if state != State::Paused || !(process.is_paused() || self.may_be_stopping(id)) {
                connection = connection
                    .filter(|(of, client)| *of == process.identity && !client.is_closed());
                match self.request_status(id, connection.take().map(|(_, client)| client)).await {
                    Ok((client, status)) => {
                        connection = Some((process.identity.clone(), client));
                        self.handle_status(id, &process.identity, status, state);
                    }
                    Err(error) => {
                        tracing::debug!(node = %id, %error, "no status");
                        let paused =
                            process.is_paused() && !self.cluster.state().chaos.may_be_throttled(id);
                        self.handle_poll_failure(id, paused);
                    }
                }
            }
            // A change of any node's state ends the long interval early. The short interval always
            // passes first: otherwise a node that changes its state would be polled in a tight
            // loop.
            let short_interval = poll_interval::after(start.elapsed()).min(interval);
            tokio::time::sleep(short_interval).await;
            if !self.is_unsettled() {
                let _ = tokio::time::timeout(interval - short_interval, changes.changed()).await;
            }
        }
    }

    /// True if a paused node may not have stopped yet.
    fn may_be_stopping(&self, id: NodeId) -> bool {
        let since = self.nodes.get(id).map_or(0, |node| node.since_millis);
        Duration::from_millis(unix_millis().abs_diff(since)) < self.cluster.engine.pause_delay()
    }

    async fn request_status(
        &self,
        id: NodeId,
        client: Option<NodeClient>,
    ) -> Result<(NodeClient, NodeStatus), kvraft_control::ControlError> {
        let client = match client {
            Some(client) => client,
            None => NodeClient::connect(id, &self.cluster.control_address(id)).await?,
        };
        let status = client.status(STATUS_TIMEOUT).await?;
        Ok((client, status))
    }

    fn handle_status(
        self: &Rc<Self>,
        id: NodeId,
        of: &Identity,
        status: NodeStatus,
        asked_in: State,
    ) {
        let is_same_process = self.nodes.process(id).is_some_and(|process| process.identity == *of);
        let is_paused = self.nodes.state_of(id) == Some(State::Paused);
        if is_same_process && (!is_paused || asked_in == State::Paused) {
            self.nodes.record_report(id, status);
            self.record_version(id);
            self.distributor.resend_faults_if_stale(id);
            self.leadership.update_leader();
        }
    }

    /// Records the version that a node has just reported, if it is news.
    fn record_version(&self, id: NodeId) {
        let change = self.nodes.update(id, |node| {
            let version = self.cluster.engine.version_of(&node.report.as_ref()?.0)?;
            let before = node.version.replace(version.to_owned());
            (before.as_deref() != Some(version)).then(|| (version.to_owned(), before))
        });
        if let Some((version, before)) = change.flatten() {
            let after = before.map(|before| format!(", after {before}")).unwrap_or_default();
            self.cluster.record(Some(id), EventKind::NodeVersion, format!("runs {version}{after}"));
        }
    }

    fn handle_poll_failure(self: &Rc<Self>, id: NodeId, paused: bool) {
        let threshold =
            Duration::from_millis(self.cluster.config().supervisor.unresponsive_after_millis);

        if paused {
            self.nodes.transition(id, |node, _| node.seen_paused());
            self.leadership.update_leader();
        } else if self.nodes.silence(id) > threshold {
            self.nodes.transition(id, |node, _| node.silent(threshold));
        }
    }

    /// True if a client may be waiting for a change.
    fn is_unsettled(&self) -> bool {
        let is_settled = |node: &SupervisedNode| {
            let is_ready = node.report.as_ref().is_some_and(|(report, _)| report.ready);
            node.lifecycle.stays_down() || (node.lifecycle.state() == State::Running && is_ready)
        };
        let is_missing_something = self.leadership.leader.get().is_none()
            || !self.nodes.table.borrow().values().all(is_settled);
        is_missing_something
            && self.nodes.now().since(self.nodes.last_change.get()) < FAST_POLL_DURATION
    }
}
