//! Actions on the nodes' processes, and waiting for their effect.

use std::time::Duration;

use super::nodes::Nodes;
use super::refusal::Refusal;
use kvraft_config::ignore_not_found;
use kvraft_control::{Action, State, Stopped};
use kvraft_host::process::lifecycle::Lifecycle;
use kvraft_types::NodeId;

/// Maximum wait for a started node to respond. After that, the client gets an error.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum wait of a new supervisor for the first status of the nodes that it adopts.
const FIRST_STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum wait for a process to exit after SIGKILL.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(5);

impl Nodes {
    /// Begins `action` on a node, and does not wait for its effect.
    pub fn request(&self, id: NodeId, action: Action) -> Result<(), Refusal> {
        self.state_of(id).ok_or_else(|| self.cluster.no_such_node(id))?;
        self.cluster.check_up()?;
        let grace = self.cluster.config().supervisor.stop_grace();
        self.try_transition(id, |node, now| node.act(now, action, grace))
            .map_err(|error| Refusal::Action { node: id, error })?;
        if action == Action::Resume {
            // A paused node could not respond.
            self.update(id, |node| node.last_response = self.now());
        }
        Ok(())
    }

    /// Performs `action` on a node. Returns when it is done.
    pub async fn act(&self, id: NodeId, action: Action) -> Result<(), Refusal> {
        let identity = || self.process(id).map(|process| process.identity.clone());
        let before = identity();
        let grace = self.cluster.config().supervisor.stop_grace();
        self.request(id, action)?;
        let is = |state| self.state_of(id) == Some(state);
        let is_settled = || !(is(State::Starting) || is(State::Stopping) || is(State::BackingOff));
        let is_done = || match action {
            Action::Start => is_settled(),
            Action::Restart => is_settled() && identity() != before,
            // The wait also ends if another request started the node again.
            Action::Stop => !is(State::Stopping),
            Action::Kill => identity() != before,
            Action::Pause => self.process(id).is_none_or(|process| process.is_paused()),
            Action::Resume => true,
        };
        let timeout = match action {
            Action::Start | Action::Restart => grace + START_TIMEOUT,
            Action::Stop => grace + KILL_TIMEOUT,
            _ => KILL_TIMEOUT,
        };
        self.cluster.updates.wait_until(timeout, is_done).await;
        self.cluster.wait_until_saved().await;
        match action {
            Action::Start | Action::Restart if !is(State::Running) => {
                let log = self.cluster.directory.node(id).log_file();
                Err(Refusal::NotStarted { node: id, condition: self.describe(id), log })
            }
            Action::Stop if is(State::Stopping) => Err(Refusal::NotStopped(id)),
            _ => Ok(()),
        }
    }

    /// Waits briefly until each adopted node has reported its status. Otherwise the first client of
    /// a new supervisor would be told that no leader is known.
    pub async fn wait_for_adopted_nodes(&self) {
        let heard = || {
            self.table.borrow().values().all(|node| {
                !node.adopted || node.report.is_some() || node.lifecycle.state() != State::Running
            })
        };
        self.cluster.updates.wait_until(FIRST_STATUS_TIMEOUT, heard).await;
    }

    pub async fn stop_all(&self, ids: &[NodeId], grace: Duration) -> Vec<Stopped> {
        let mut ran = Vec::new();
        for id in ids {
            ran.push((*id, self.process(*id).is_some()));
            let stop = |node: &mut Lifecycle, now| node.act(now, Action::Stop, grace);
            if let Err(why) = self.try_transition(*id, stop) {
                tracing::error!(node = %id, %why, "cannot stop the node");
            }
        }
        let gone = || ids.iter().all(|id| self.process(*id).is_none());
        self.cluster.updates.wait_until(grace + KILL_TIMEOUT, gone).await;
        let how = |(id, had): (NodeId, bool)| {
            let node = self.get(id)?;
            let how = match (had, &node.process, node.lifecycle.expired_grace()) {
                (false, ..) => "was not running".to_owned(),
                (true, Some(process), _) => format!("still there: pid {}", process.pid()),
                (true, None, Some(grace)) => format!("killed after {grace:?}"),
                (true, None, None) => "stopped".to_owned(),
            };
            Some(Stopped { node: id, how })
        };
        ran.into_iter().filter_map(how).collect()
    }
}

/// Removes the socket files that a node left behind.
pub(super) fn remove_sockets(node_directory: &kvraft_config::NodeDirectory) {
    for socket in node_directory.sockets() {
        if let Err(error) = ignore_not_found(std::fs::remove_file(&socket)) {
            tracing::warn!(%error, path = %socket.display(), "cannot remove a socket");
        }
    }
}
