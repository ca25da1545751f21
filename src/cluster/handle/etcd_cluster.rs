//! An etcd that a command manages through its endpoints.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::error::SurveyError;
use super::{ClusterHandle, HandleError, Notice, Operator};
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember, is_list_of_proxies, lacks_role};
use kvraft_etcd_client::{Client, Error, Kind, Options};
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

pub struct EtcdCluster {
    pub client: Client,
    pub tls: Option<Credentials>,
    operator: Rc<dyn Operator>,
    has_named_proxy: Cell<bool>,
}

impl EtcdCluster {
    pub fn new(cluster: &ClusterHandle, client: &Client) -> Result<EtcdCluster, HandleError> {
        Ok(EtcdCluster {
            client: client.with_options(Options::default()).with_login(cluster.login()?),
            tls: cluster.credentials(None)?,
            operator: cluster.operator.clone(),
            has_named_proxy: Cell::new(false),
        })
    }

    pub async fn survey(&self) -> Result<Survey, HandleError> {
        let survey = match Survey::take(&self.client, self.tls.as_ref()).await {
            Err(error) if lacks_role(&error) => return Err(SurveyError::LacksRole(error).into()),
            survey => survey?,
        };
        if survey.is_proxied && !self.has_named_proxy.replace(true) {
            self.operator.notify(Notice::Proxy(self.client.endpoint().to_owned()));
        }
        Ok(survey)
    }

    /// True if the endpoints are proxies. A refusal is left to the survey, which explains it.
    pub async fn is_proxy(&self) -> Result<bool, Error> {
        match self.client.member_list(false).await {
            Err(error) if error.kind == Kind::Refused => Ok(false),
            listed => Ok(is_list_of_proxies(&listed?)),
        }
    }

    /// Refuses `what` through a proxy, because it needs the list of members or a certain member.
    pub async fn refuse_proxy(&self, what: &'static str) -> Result<&EtcdCluster, HandleError> {
        if self.is_proxy().await? { Err(SurveyError::BehindProxy(what).into()) } else { Ok(self) }
    }
}

pub fn with_timeout(client: &Client, timeout: Duration) -> Client {
    client.with_options(Options::default().with_timeout(timeout))
}

pub fn member(survey: &Survey, node: NodeId) -> Result<&SurveyedMember, HandleError> {
    survey.members.iter().find(|member| member.listed.id == node.0).ok_or_else(|| {
        let nodes = survey.members.iter().map(|it| NodeId(it.listed.id)).collect();
        HandleError::NotAmong { node, nodes }
    })
}

pub fn contact(survey: &Survey, node: NodeId) -> Result<&Contact, HandleError> {
    if survey.is_proxied {
        return Err(SurveyError::BehindProxy("choosing a node").into());
    }
    let silent = |why: &String| SurveyError::Silent { node, why: why.clone() }.into();
    member(survey, node)?.contact.as_ref().map_err(silent)
}

pub fn leader(survey: &Survey) -> Result<NodeId, SurveyError> {
    survey.leadership().0.ok_or(SurveyError::NoLeader)
}

/// Returns a voter other than `excluded` that has answered, the leader if possible.
pub fn voter(survey: &Survey, excluded: Option<NodeId>) -> Result<&Contact, SurveyError> {
    let others = survey.voters().filter(|it| Some(it.node()) != excluded);
    let best = others.max_by_key(|it| (it.leads(), it.status.raft_index));
    best.ok_or(if excluded.is_some() { SurveyError::NoOtherVoter } else { SurveyError::NoVoter })
}
