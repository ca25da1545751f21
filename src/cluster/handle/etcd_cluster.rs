//! An etcd that a command manages through its endpoints.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use super::nodes::not_among;
use super::{ClusterHandle, Operator};
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember, is_list_of_proxies, lacks_role};
use kvraft_etcd_client::{Client, Error, Kind, Options};
use kvraft_net::tls::Credentials;
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

/// Next step for what does not work through a proxy.
pub const NAME_MEMBERS: &str = "name the members themselves in --endpoints";

pub struct EtcdCluster {
    pub client: Client,
    pub tls: Option<Credentials>,
    operator: Rc<dyn Operator>,
    has_named_proxy: Cell<bool>,
}

impl EtcdCluster {
    pub fn new(cluster: &ClusterHandle, client: &Client) -> Result<EtcdCluster, Failure> {
        Ok(EtcdCluster {
            client: client.with_options(Options::default()).with_login(cluster.login()?),
            tls: cluster.credentials(None)?,
            operator: cluster.operator.clone(),
            has_named_proxy: Cell::new(false),
        })
    }

    pub async fn survey(&self) -> Result<Survey, Failure> {
        let survey = match Survey::take(&self.client, self.tls.as_ref()).await {
            Err(error) if lacks_role(&error) => {
                let failure = Failure::from(error).denied_by(None);
                return Err(failure
                    .with_context("this command needs the status of etcd's members")
                    .next("log in as a user with the role root: --user NAME"));
            }
            survey => survey?,
        };
        if survey.is_proxied && !self.has_named_proxy.replace(true) {
            self.operator.note(&format!(
                "{} is a gRPC proxy: it chooses the member for each call, and hides those that are \
                 down or not among its endpoints",
                self.client.endpoint()
            ));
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
    pub async fn refuse_proxy(&self, what: &str) -> Result<&EtcdCluster, Failure> {
        if self.is_proxy().await? { Err(behind_proxy(what)) } else { Ok(self) }
    }
}

/// Creates the failure for `what`, which the user has asked of a proxy.
pub fn behind_proxy(what: &str) -> Failure {
    Failure::usage(format!("{what} does not work through a gRPC proxy, which hides the members"))
        .next(NAME_MEMBERS)
}

pub fn with_timeout(client: &Client, timeout: Duration) -> Client {
    client.with_options(Options::default().with_timeout(timeout))
}

pub fn member(survey: &Survey, node: NodeId) -> Result<&SurveyedMember, Failure> {
    let found = survey.members.iter().find(|member| member.listed.id == node.0);
    found.ok_or_else(|| not_among(node, survey.members.iter().map(|other| NodeId(other.listed.id))))
}

pub fn contact(survey: &Survey, node: NodeId) -> Result<&Contact, Failure> {
    if survey.is_proxied {
        return Err(behind_proxy("choosing a node"));
    }
    let silent = |why| Failure::no_quorum(format!("node {node} does not answer: {why}"));
    member(survey, node)?.contact.as_ref().map_err(silent)
}

pub fn leader(survey: &Survey) -> Result<NodeId, Failure> {
    survey.leadership().0.ok_or_else(|| Failure::no_quorum("this etcd has no leader"))
}

/// Returns a voter other than `excluded` that has answered, the leader if possible.
pub fn voter(survey: &Survey, excluded: Option<NodeId>) -> Result<&Contact, Failure> {
    let others = survey.voters().filter(|it| Some(it.node()) != excluded);
    // A member that is cut off keeps its old term, and at first its claim to lead.
    let best =
        others.max_by_key(|voter| (voter.status.raft_term, voter.leads(), voter.status.raft_index));
    let whom = if excluded.is_some() { "other voter" } else { "voter" };
    best.ok_or_else(|| Failure::no_quorum(format!("no {whom} of this etcd answers")))
}
