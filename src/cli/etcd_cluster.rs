//! An etcd that a command manages through its endpoints.

use std::time::Duration;

use super::Global;
use super::failure::{Exit, Failure};
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember};
use kvraft_etcd_client::{Client, Options};
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

pub struct EtcdCluster {
    client: Client,
    pub tls: Option<Credentials>,
}

impl EtcdCluster {
    pub fn new(global: &Global, client: &Client) -> Result<EtcdCluster, Failure> {
        let client = client.with_options(Options::default()).with_login(global.login.get()?);
        Ok(EtcdCluster { client, tls: global.tls.credentials(None)? })
    }

    pub async fn survey(&self) -> Result<Survey, Failure> {
        Survey::take(&self.client, self.tls.as_ref()).await.map_err(|error| {
            let denials = ["permission denied", "user name not found"];
            match denials.iter().any(|it| error.text.ends_with(it)) {
                true => Failure::from(error)
                    .with_context("this command needs the status of etcd's members")
                    .next("log in as a user with the role root: --user NAME"),
                false => error.into(),
            }
        })
    }
}

pub fn with_timeout(client: &Client, timeout: Duration) -> Client {
    client.with_options(Options { timeout, ..Options::default() })
}

pub fn member(survey: &Survey, node: NodeId) -> Result<&SurveyedMember, Failure> {
    survey.members.iter().find(|member| member.listed.id == node.0).ok_or_else(|| {
        let ids: Vec<_> = survey.members.iter().map(|it| it.listed.id.to_string()).collect();
        Failure::usage(format!("there is no node {node}; the nodes are {}", ids.join(", ")))
    })
}

pub fn contact(survey: &Survey, node: NodeId) -> Result<&Contact, Failure> {
    let silent = |why| Failure::new(Exit::NoQuorum, format!("node {node} does not answer: {why}"));
    member(survey, node)?.contact.as_ref().map_err(silent)
}

pub fn leader(survey: &Survey) -> Result<NodeId, Failure> {
    survey.leadership().0.ok_or_else(|| Failure::new(Exit::NoQuorum, "this etcd has no leader"))
}

/// Returns a voter other than `excluded` that has answered, the leader if possible.
pub fn voter(survey: &Survey, excluded: Option<NodeId>) -> Result<&Contact, Failure> {
    let others = survey.voters().filter(|it| Some(it.node()) != excluded);
    let best = others.max_by_key(|it| (it.leads(), it.status.raft_index));
    let which = if excluded.is_some() { "other voter" } else { "voter" };
    best.ok_or_else(|| Failure::new(Exit::NoQuorum, format!("no {which} of this etcd answers")))
}

/// Creates the failure for a command or option that works only with kvraft.
pub fn unsupported(what: &str) -> Failure {
    Failure::usage(format!("the endpoints belong to an etcd, and {what} works only with kvraft"))
        .next("docs/real-etcd.md lists what works with an etcd")
}
