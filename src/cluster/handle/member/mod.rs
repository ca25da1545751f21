//! The members of a running cluster: their list, their changes, and their leader.
//!
//! A supervisor changes the members for its callers. An etcd that somebody else runs has none, so
//! the handle surveys its members and calls one of them.

mod etcd_nodes;
mod foreign;
mod name;
mod supervised;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ClusterHandle, Kind};
use kvraft_config::HostPort;
use kvraft_config::Region;
use kvraft_control::LeaderTransfer;
use kvraft_core_api::FaultModel;
use kvraft_etcd_client::survey::Survey;
use kvraft_supervisor::engine::Feature;
use kvraft_supervisor::failure::{Cause, Exit, Failure};
use kvraft_text::advice::Command;
use kvraft_types::NodeId;

pub use name::{InvalidName, MemberName};
pub(crate) use supervised::add_node;

pub struct Members<'a> {
    cluster: &'a ClusterHandle,
}

pub struct Addition {
    /// Node whose interrupted addition to continue.
    pub node: Option<NodeId>,
    pub is_learner: bool,
    pub region: Option<Region>,
    /// Address of a member whose process the operator starts.
    pub peer_url: Option<String>,
    pub timeout: Duration,
}

pub struct Removal {
    pub member: MemberName,
    /// True to delete the member's data too.
    pub purges: bool,
    /// True if the operator accepts the risks without being asked.
    pub is_confirmed: bool,
    pub timeout: Duration,
}

pub enum Change {
    /// `voters` describes the voters afterwards, if a supervisor reports them.
    Made { node: NodeId, voters: Option<Voters> },
    /// This node had the requested role already.
    Unneeded(NodeId),
}

pub struct Voters {
    pub count: usize,
    pub model: FaultModel,
}

impl<'a> Members<'a> {
    pub(crate) fn new(cluster: &'a ClusterHandle) -> Members<'a> {
        Members { cluster }
    }

    /// Returns the host of each member, for a change that names hosts.
    pub async fn hosts(&self) -> Result<BTreeMap<NodeId, HostPort>, Failure> {
        if self.survey().await?.is_some() {
            return Err(Failure::needs_kvraft("`member retain`"));
        }
        self.cluster.engine().require(Feature::MemberRetain, "`kvctl member retain`")?;
        let Some(hosts) = self.cluster.hosts() else {
            return Err(Failure::usage("this command needs --endpoints")
                .next("on this machine, use `member remove ID`"));
        };
        Ok(hosts.member_hosts())
    }

    pub async fn add(&self, addition: Addition) -> Result<Change, Failure> {
        match self.survey().await? {
            Some(_) if addition.region.is_some() => {
                Err(Failure::usage("--region needs a cluster on this machine"))
            }
            Some(survey) => self.conclude(foreign::add(self.cluster, &survey, addition).await),
            None => supervised::add(self.cluster, addition).await,
        }
    }

    pub async fn promote(&self, name: &MemberName, timeout: Duration) -> Result<Change, Failure> {
        match self.survey().await? {
            Some(survey) => {
                self.conclude(foreign::promote(self.cluster, &survey, name, timeout).await)
            }
            None => supervised::promote(self.cluster, name, timeout).await,
        }
    }

    pub async fn remove(&self, removal: Removal) -> Result<Change, Failure> {
        match self.survey().await? {
            Some(survey) => self.conclude(foreign::remove(self.cluster, &survey, removal).await),
            None => supervised::remove(self.cluster, removal).await,
        }
    }

    /// Makes `to` the leader, or else the other voter with the most advanced log.
    pub async fn transfer_leadership(
        &self,
        to: Option<&MemberName>,
        timeout: Duration,
    ) -> Result<LeaderTransfer, Failure> {
        let Kind::ForeignEtcd(etcd) = &self.cluster.kind else {
            return supervised::transfer(self.cluster, to, timeout).await;
        };
        foreign::transfer(self.cluster, etcd.refuse_proxy("`kvctl leader`").await?, to, timeout)
            .await
    }

    /// Surveys the members, if the cluster has no supervisor.
    pub async fn survey(&self) -> Result<Option<Survey>, Failure> {
        let Kind::ForeignEtcd(etcd) = &self.cluster.kind else { return Ok(None) };
        etcd.refuse_proxy("`kvctl member`").await?.survey().await.map(Some)
    }

    fn conclude(&self, changed: Result<Change, Failure>) -> Result<Change, Failure> {
        changed.map_err(|failure| failed_change(self.cluster, failure, None))
    }
}

/// Adds the next steps to the failure of a change. `resumption` is the command that continues it.
fn failed_change(
    cluster: &ClusterHandle,
    failure: Failure,
    resumption: Option<Command>,
) -> Failure {
    let mut failure = with_open_outcome(failure, "change");
    if let Some(command) = resumption
        && matches!(failure.exit, Exit::NoQuorum | Exit::Interrupted)
    {
        failure = failure.suggest("resume the change", command);
    }
    failure.suggest("check the members", cluster.selection.kvctl.command("member list"))
}

fn failed_transfer(cluster: &ClusterHandle, failure: Failure) -> Failure {
    let list = cluster.selection.kvctl.command("member list");
    with_open_outcome(failure, "transfer").suggest("check the leader and the voters", list)
}

/// The supervisor tries until its time is over, and does not say whether a leader got the request.
fn with_open_outcome(mut failure: Failure, what: &str) -> Failure {
    if failure.exit == Exit::NoQuorum && matches!(failure.cause, Cause::Supervisor) {
        failure.message += &format!("; the {what} may still take effect");
    }
    failure
}

/// Creates the failure of a change that the voters `down` prevent.
fn lacks_quorum(down: &str) -> Failure {
    Failure::no_quorum(format!("the members cannot change without a quorum; down: {down}"))
}
