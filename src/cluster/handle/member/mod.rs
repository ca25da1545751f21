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

use super::error::MemberError;
use super::{ClusterHandle, HandleError, Kind};
use kvraft_config::HostPort;
use kvraft_consensus::FaultModel;
use kvraft_control::{ClusterStatus, LeaderTransfer};
use kvraft_engine::Feature;
use kvraft_etcd_client::survey::Survey;
use kvraft_types::NodeId;

pub use name::{InvalidName, MemberName};
pub(crate) use supervised::add_node;

pub struct Members<'a> {
    cluster: &'a ClusterHandle,
}

/// The members. A supervisor knows other facts than they tell about themselves.
pub enum MemberList {
    Reported(Box<ClusterStatus>),
    Surveyed(Survey),
}

pub struct Addition {
    /// Node whose interrupted addition to continue.
    pub node: Option<NodeId>,
    pub is_learner: bool,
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

    pub async fn list(&self) -> Result<MemberList, HandleError> {
        Ok(match self.survey().await? {
            Some(survey) => MemberList::Surveyed(survey),
            None => MemberList::Reported(Box::new(self.cluster.status().await?)),
        })
    }

    /// Returns the host of each member, for a change that names hosts.
    pub async fn hosts(&self) -> Result<BTreeMap<NodeId, HostPort>, HandleError> {
        if self.survey().await?.is_some() {
            return Err(HandleError::needs_kvraft("`member retain`"));
        }
        self.cluster.engine().require(Feature::MemberRetain, "`kvctl member retain`")?;
        Ok(self.cluster.hosts().ok_or(MemberError::NoHosts)?.of_members())
    }

    pub async fn add(&self, addition: Addition) -> Result<Change, HandleError> {
        match self.survey().await? {
            Some(survey) => self.conclude(foreign::add(self.cluster, &survey, addition).await),
            None => supervised::add(self.cluster, addition).await,
        }
    }

    pub async fn promote(
        &self,
        name: &MemberName,
        timeout: Duration,
    ) -> Result<Change, HandleError> {
        match self.survey().await? {
            Some(survey) => {
                self.conclude(foreign::promote(self.cluster, &survey, name, timeout).await)
            }
            None => supervised::promote(self.cluster, name, timeout).await,
        }
    }

    pub async fn remove(&self, removal: Removal) -> Result<Change, HandleError> {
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
    ) -> Result<LeaderTransfer, HandleError> {
        let Kind::ForeignEtcd(etcd) = &self.cluster.kind else {
            return supervised::transfer(self.cluster, to, timeout).await;
        };
        foreign::transfer(self.cluster, etcd.refuse_proxy("`kvctl leader`").await?, to, timeout)
            .await
    }

    /// Surveys the members, if the cluster has no supervisor.
    async fn survey(&self) -> Result<Option<Survey>, HandleError> {
        let Kind::ForeignEtcd(etcd) = &self.cluster.kind else { return Ok(None) };
        etcd.refuse_proxy("`kvctl member`").await?.survey().await.map(Some)
    }

    fn conclude(&self, changed: Result<Change, HandleError>) -> Result<Change, HandleError> {
        let cluster = self.cluster.selection.clone();
        Ok(changed.map_err(|cause| MemberError::Change {
            cluster,
            cause: cause.into(),
            retry: None,
        })?)
    }
}
