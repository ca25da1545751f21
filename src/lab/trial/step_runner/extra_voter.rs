//! Voter that the fault `member` adds and removes again.
//!
//! The nodes that were there before stay members, because ids are never reused: clients, later
//! faults and the user's scripts could not name a replacement.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use kvraft_config::Address;
use kvraft_control::{ClusterStatus, ControlError, MembershipIntent, SupervisorClient};
use kvraft_types::NodeId;

/// Time limit for one request. The supervisor continues an unfinished change at the next one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Adds and removes the extra voters of a run, one at a time.
pub(super) struct ExtraVoters {
    supervisor: Address,
    /// Voter that may have been added and is not yet removed, and the time limit of its changes.
    current: Cell<Option<(ExtraVoter, Duration)>>,
    is_stopped: watch::Sender<bool>,
}

impl ExtraVoters {
    pub fn new(supervisor: Address) -> ExtraVoters {
        ExtraVoters { supervisor, current: Cell::default(), is_stopped: watch::Sender::new(false) }
    }

    /// Ends [`ExtraVoters::add_and_remove`] after its current request. The voter stays.
    pub fn stop(&self) {
        self.is_stopped.send_replace(true);
    }

    pub async fn add_and_remove(
        self: Rc<Self>,
        leads: bool,
        stays: Duration,
        limit: Duration,
    ) -> Result<String, ControlError> {
        let is_stopped = || *self.is_stopped.borrow();
        self.remove(is_stopped).await?;
        let client = SupervisorClient::connect(&self.supervisor).await?;
        let voter = ExtraVoter::after(&client.status().await?)?;
        self.current.set(Some((voter, limit)));
        let added = self.repeat(async |client| voter.add(client).await, limit, is_stopped).await;
        let mut role = "a voter";
        if let Ok(node) = added {
            if leads && !is_stopped() && client.transfer(Some(node), ATTEMPT_TIMEOUT).await.is_ok()
            {
                role = "the leader";
            }
            let _ = timeout(stays, self.is_stopped.subscribe().wait_for(|stop| *stop)).await;
        }
        if !is_stopped() {
            // The end of the run tries again after it has healed the faults, and reports a failure.
            let _ = self.remove(is_stopped).await;
        }
        Ok(format!("node {} joins, becomes {role} and is removed", added?))
    }

    /// Removes the current voter, if there is one.
    pub async fn remove(&self, gives_up: impl Fn() -> bool) -> Result<(), ControlError> {
        if let Some((voter, limit)) = self.current.get() {
            self.repeat(async |client| voter.remove(client).await, limit, gives_up).await?;
            self.current.set(None);
        }
        Ok(())
    }

    /// Repeats a member change until it succeeds, because other faults can delay it.
    async fn repeat<T>(
        &self,
        change: impl AsyncFn(&SupervisorClient) -> Result<T, ControlError>,
        limit: Duration,
        gives_up: impl Fn() -> bool,
    ) -> Result<T, ControlError> {
        let end = Instant::now() + limit;
        loop {
            let attempt =
                async { change(&SupervisorClient::connect(&self.supervisor).await?).await };
            match attempt.await {
                Err(_) if Instant::now() < end && !gives_up() => sleep(RETRY_DELAY).await,
                result => return result,
            }
        }
    }
}

/// First node that joins after a certain moment. A request that fails may have created it without
/// returning its id.
#[derive(Clone, Copy, Debug)]
struct ExtraVoter {
    last_id_before: Option<NodeId>,
}

impl ExtraVoter {
    /// Fails while somebody else changes the members, whose node must not be taken for this one.
    fn after(status: &ClusterStatus) -> Result<ExtraVoter, ControlError> {
        match status.nodes.iter().find(|node| node.intent != MembershipIntent::Member) {
            Some(other) => {
                let why = format!("node {} is still {}", other.node, other.intent);
                Err(ControlError::Refused(why.into()))
            }
            None => Ok(ExtraVoter { last_id_before: used_ids(status).max() }),
        }
    }

    fn id(self, status: &ClusterStatus) -> Option<NodeId> {
        used_ids(status).filter(|id| Some(*id) > self.last_id_before).min()
    }

    /// Adds the node, or continues to add it. Safe to repeat.
    async fn add(self, supervisor: &SupervisorClient) -> Result<NodeId, ControlError> {
        let status = supervisor.status().await?;
        let id = self.id(&status);
        match id.and_then(|id| status.node(id)) {
            Some(state) if state.intent == MembershipIntent::Member => Ok(state.node),
            _ => supervisor.member_add(id, false, ATTEMPT_TIMEOUT).await,
        }
    }

    /// Removes the node with its data, if it was created. Safe to repeat.
    async fn remove(self, supervisor: &SupervisorClient) -> Result<(), ControlError> {
        let Some(id) = self.id(&supervisor.status().await?) else { return Ok(()) };
        supervisor.member_remove(id, true, ATTEMPT_TIMEOUT).await.map_err(|error| {
            ControlError::Unfinished(format!(
                "node {id}, which this run added, remains: {error}; \
                 remove it with `member remove {id} --purge`"
            ))
        })
    }
}

fn used_ids(status: &ClusterStatus) -> impl Iterator<Item = NodeId> {
    let members = status.nodes.iter().map(|member| member.node);
    members.chain(status.retired.iter().map(|retired| retired.node))
}
