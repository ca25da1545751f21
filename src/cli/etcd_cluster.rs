//! An etcd that a command manages through its endpoints.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::failure::{Exit, Failure};
use super::{Global, output};
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember, is_list_of_proxies};
use kvraft_etcd_client::{Client, Error, Kind, Options, pb};
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

/// Pause between two surveys of members that are behind.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct EtcdCluster {
    pub client: Client,
    pub tls: Option<Credentials>,
    has_named_proxy: Cell<bool>,
}

impl EtcdCluster {
    pub fn new(global: &Global, client: &Client) -> Result<EtcdCluster, Failure> {
        let client = client.with_options(Options::default()).with_login(global.login.get()?);
        let tls = global.tls.credentials(None)?;
        Ok(EtcdCluster { client, tls, has_named_proxy: Cell::new(false) })
    }

    pub async fn survey(&self) -> Result<Survey, Failure> {
        let survey = Survey::take(&self.client, self.tls.as_ref()).await;
        let survey = survey.map_err(|error| match lacks_role(&error) {
            true => Failure::from(error)
                .with_context("this command needs the status of etcd's members")
                .next("log in as a user with the role root: --user NAME"),
            false => error.into(),
        })?;
        if survey.is_proxied && !self.has_named_proxy.replace(true) {
            output::note(format!(
                "{} is a gRPC proxy: it chooses the member for each call, and hides those that \
                 are down or not among its endpoints",
                self.client.endpoint()
            ));
        }
        Ok(survey)
    }

    /// True if the endpoints are proxies. A refusal is left to the survey, which explains it.
    async fn is_proxy(&self) -> Result<bool, Error> {
        match self.client.member_list(false).await {
            Err(error) if error.kind == Kind::Refused => Ok(false),
            listed => Ok(is_list_of_proxies(&listed?)),
        }
    }

    /// Refuses `what` through a proxy, because it needs the list of members or a certain member.
    pub async fn refuse_proxy(&self, what: &str) -> Result<&EtcdCluster, Failure> {
        match self.is_proxy().await? {
            true => Err(behind_proxy(what)),
            false => Ok(self),
        }
    }

    /// Waits until every member behind a proxy has applied the writes that are acknowledged by now.
    /// The proxy may take a backup from any of them.
    pub async fn catch_up_behind_proxy(&self, timeout: Duration) -> Result<(), Failure> {
        if !self.is_proxy().await? {
            return Ok(());
        }
        let deadline = Instant::now() + timeout;
        let stale = "to save what any member has, even if it is behind, add --stale";
        let read = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let answer = with_timeout(&self.client, timeout).range(read).await;
        let answer = answer.map_err(|error| match Failure::from(error) {
            failure if failure.exit == Exit::NoQuorum => failure.next(stale),
            failure => failure,
        })?;
        let revision = answer.header.unwrap_or_default().revision;
        loop {
            let survey = self.survey().await?;
            let Some(behind) = survey.voters().find(|it| it.header().revision < revision) else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                let why = format!(
                    "the proxy may choose node {}, which lacks acknowledged writes",
                    behind.node()
                );
                return Err(Failure::new(Exit::NoQuorum, why).next(NAME_MEMBERS).next(stale));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// True if etcd has refused a call because of its user.
pub fn lacks_role(error: &Error) -> bool {
    ["permission denied", "user name not found"].iter().any(|it| error.text.ends_with(it))
}

/// Next step for what does not work through a proxy.
pub const NAME_MEMBERS: &str = "name the members themselves in --endpoints";

fn behind_proxy(what: &str) -> Failure {
    Failure::usage(format!("{what} does not work through a gRPC proxy, which hides the members"))
        .next(NAME_MEMBERS)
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
    if survey.is_proxied {
        return Err(behind_proxy("choosing a node"));
    }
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
