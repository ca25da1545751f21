//! Operators' requests as faults: compaction, defragmentation and member changes.
//!
//! They accompany the other faults of a round, and the next round waits for them. etcd needs that
//! wait: it refuses a new member until all members have been connected for five seconds.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::extra_voter::ExtraVoter;
use super::{InjectedFault, RETRY_DELAY, Shared};
use crate::maintenance::Target;
use kvraft_chaos::NodeSelector;
use kvraft_chaos::catalog::LastingChange;
use kvraft_control::{ClusterStatus, ControlError, SupervisorClient};
use kvraft_scenario::action::AdminStep;
use kvraft_types::NodeId;

/// Time limit for a compaction, a defragmentation or a transfer, with default timings.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for adding or removing a voter, with default timings.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

/// Kind of fault that is an operator's request. Its effect outlasts the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminFaultKind {
    Compact,
    Defrag,
    Member,
}

impl AdminFaultKind {
    pub const ALL: [AdminFaultKind; 3] = [Self::Compact, Self::Defrag, Self::Member];

    /// Returns the name in `--faults`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Defrag => "defrag",
            Self::Member => "member",
        }
    }

    pub fn lasting_change(self) -> Option<LastingChange> {
        match self {
            Self::Compact => Some(LastingChange::LostHistory),
            Self::Defrag => None,
            Self::Member => Some(LastingChange::Members),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct PlannedAdminFault {
    pub kind: AdminFaultKind,
    /// Delay after the start of the round.
    pub after: Duration,
    /// Node that receives a compaction or a defragmentation.
    pub node: NodeId,
    /// Number of past revisions that a compaction keeps.
    pub keep: i64,
    /// Time for which a new voter stays.
    pub lasts: Duration,
    /// True if a new voter gets the leadership, so that a leader is removed.
    pub leads: bool,
}

impl Shared {
    /// Carries out one request and records it.
    pub(super) async fn run_admin_fault(&self, planned: &PlannedAdminFault) {
        if !self.sleep(planned.after).await {
            return;
        }
        let name = planned.kind.name();
        let begun = self.history_handle.now();
        let index = self.injected.borrow().len();
        self.injected.borrow_mut().push(InjectedFault {
            kind: name.to_owned(),
            kinds: Vec::new(),
            what: name.to_owned(),
            id: None,
            begun,
            ended: u64::MAX,
            refused: None,
            is_users: false,
        });
        let result = self.perform(planned).await;
        let record = &mut self.injected.borrow_mut()[index];
        record.ended = self.history_handle.now();
        match result {
            Ok(what) => record.what = what,
            Err(why) => record.refused = Some(why),
        }
    }

    async fn perform(&self, planned: &PlannedAdminFault) -> Result<String, String> {
        let timeout = self.pace.timeout(REQUEST_TIMEOUT);
        let target =
            async || Target::new(planned.node, &self.status().await?, &self.credentials, timeout);
        match planned.kind {
            AdminFaultKind::Compact => {
                self.note(AdminStep::Compact);
                target().await?.compact(planned.keep).await
            }
            AdminFaultKind::Defrag => {
                self.note(AdminStep::Defragment { nodes: vec![NodeSelector::Node(planned.node)] });
                target().await?.defragment().await
            }
            AdminFaultKind::Member => self.add_and_remove_voter(planned).await,
        }
    }

    pub(super) async fn status(&self) -> Result<ClusterStatus, String> {
        let status = async { SupervisorClient::connect(&self.supervisor).await?.status().await };
        status.await.map_err(|error| error.to_string())
    }

    async fn add_and_remove_voter(&self, planned: &PlannedAdminFault) -> Result<String, String> {
        let is_stopped = || *self.stopped.borrow();
        self.remove_extra_voter(is_stopped).await.map_err(|error| error.to_string())?;
        let voter = ExtraVoter::after(&self.status().await?)?;
        self.extra_voter.set(Some(voter));
        let added = self.repeat(async |it| voter.add(it).await, is_stopped).await;
        let mut role = "a voter";
        if let Ok(node) = added {
            let timeout = self.pace.timeout(REQUEST_TIMEOUT);
            if planned.leads
                && !is_stopped()
                && let Ok(supervisor) = SupervisorClient::connect(&self.supervisor).await
                && supervisor.transfer(Some(node), timeout).await.is_ok()
            {
                role = "the leader";
            }
            self.sleep(planned.lasts).await;
        }
        if !is_stopped() {
            // `Nemesis::stop` tries again after it has healed the faults, and reports a failure.
            let _ = self.remove_extra_voter(is_stopped).await;
        }
        let node = added.map_err(|error| error.to_string())?;
        Ok(format!("node {node} joins, becomes {role} and is removed"))
    }

    /// Removes the voter that this nemesis has added, if there is one.
    pub(super) async fn remove_extra_voter(
        &self,
        gives_up: impl Fn() -> bool,
    ) -> Result<(), ControlError> {
        if let Some(voter) = self.extra_voter.get() {
            self.repeat(async |it| voter.remove(it).await, gives_up).await?;
            self.extra_voter.set(None);
        }
        Ok(())
    }

    /// Repeats a member change until it succeeds, because other faults can delay it.
    async fn repeat<T>(
        &self,
        change: impl AsyncFn(&SupervisorClient) -> Result<T, ControlError>,
        gives_up: impl Fn() -> bool,
    ) -> Result<T, ControlError> {
        let end = Instant::now() + self.pace.timeout(MEMBER_TIMEOUT);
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
