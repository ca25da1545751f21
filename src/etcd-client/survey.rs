//! Members of a cluster, each with its own status.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join_all, select_ok};

use super::{Client, Code, Error, Kind, Options, pb};
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

/// Time limit for a member's answer, once another member has answered.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a member that refuses connections is tried.
const REFUSED_TIMEOUT: Duration = Duration::from_millis(100);

/// State of a cluster, as its members report it.
#[derive(Debug)]
pub struct Survey {
    pub cluster: u64,
    /// Sorted by name.
    pub members: Vec<SurveyedMember>,
}

#[derive(Debug)]
pub struct SurveyedMember {
    pub listed: pb::Member,
    /// The member's answer, or the reason why there is none.
    pub contact: Result<Contact, String>,
}

/// Member that has answered.
#[derive(Clone, Debug)]
pub struct Contact {
    /// Client that uses only this member.
    pub client: Client,
    pub status: pb::StatusResponse,
}

impl Contact {
    async fn open(client: Client) -> Result<Contact, Error> {
        let within = |timeout| client.with_options(Options { timeout, attempt_timeout: timeout });
        let status = match within(REFUSED_TIMEOUT).status().await {
            Err(error) if !error.is_unreachable() => within(MEMBER_TIMEOUT).status().await,
            answer => answer,
        };
        Ok(Contact { status: status?, client })
    }

    pub fn header(&self) -> pb::ResponseHeader {
        self.status.header.unwrap_or_default()
    }

    pub fn node(&self) -> NodeId {
        NodeId(self.header().member_id)
    }

    /// True if the member believes that it leads.
    pub fn leads(&self) -> bool {
        self.status.leader == self.node().0
    }
}

impl Survey {
    /// Asks the endpoints of `client`, and the remaining members at the URLs that they advertise.
    /// Needs no quorum, except for a login.
    pub async fn take(client: &Client, tls: Option<&Credentials>) -> Result<Survey, Error> {
        let cluster = client.status().await?.header.unwrap_or_default().cluster_id;
        let origin = client.endpoint().to_owned();
        let given = join_all(client.each().into_iter().map(Contact::open)).await;
        if let Some(other) = given.iter().flatten().find(|it| it.header().cluster_id != cluster) {
            return Err(Error {
                kind: Kind::Refused,
                endpoint: other.client.endpoint().to_owned(),
                code: Code::FailedPrecondition,
                text: format!("it belongs to another cluster than {origin}"),
                waited: Duration::ZERO,
            });
        }
        let ask = async |url: &String, id| {
            let one = Client::with_tls([url], client.options.clone(), tls)?;
            let mut failures = given.iter().filter_map(|it| it.as_ref().err());
            let answer = match failures.find(|error| error.endpoint == one.endpoint()) {
                Some(error) => Err(error.clone()),
                None => Contact::open(one.with_login(client.login.clone())).await,
            };
            let contact = answer.map_err(|error| format!("{url}: {}", error.text))?;
            match (contact.header().cluster_id, contact.node().0) == (cluster, id) {
                true => Ok(contact),
                false => Err(format!("{url}: another server answers there")),
            }
        };
        let find = async |listed: pb::Member| {
            let contact = match given.iter().flatten().find(|it| it.node().0 == listed.id) {
                Some(contact) => Ok(contact.clone()),
                None if listed.client_ur_ls.is_empty() => Err("it has never started".to_owned()),
                None => {
                    let all = listed.client_ur_ls.iter().map(|url| Box::pin(ask(url, listed.id)));
                    select_ok(all).await.map(|(contact, _)| contact)
                }
            };
            SurveyedMember { listed, contact }
        };
        let mut members = join_all(client.member_list(false).await?.into_iter().map(find)).await;
        members.sort_by(|one, other| one.listed.name.cmp(&other.listed.name));
        Ok(Survey { cluster, members })
    }

    /// Returns the members that have answered.
    pub fn contacts(&self) -> impl Iterator<Item = &Contact> {
        self.members.iter().flat_map(|member| &member.contact)
    }

    /// Returns the voters that have answered.
    pub fn voters(&self) -> impl Iterator<Item = &Contact> {
        self.contacts().filter(|contact| !contact.status.is_learner)
    }

    /// Returns the versions of the members that have answered, each once.
    pub fn versions(&self) -> Vec<&str> {
        Vec::from_iter(BTreeSet::from_iter(self.contacts().map(|it| it.status.version.as_str())))
    }

    /// Returns the leader, if there is one, and the term.
    pub fn leadership(&self) -> (Option<NodeId>, u64) {
        leadership(self.contacts().map(|contact| &contact.status))
    }
}

/// Returns the newest leader that a member follows and its term, or else the highest term. An
/// isolated member's term may be higher than the leader's.
pub fn leadership<'a>(
    statuses: impl Iterator<Item = &'a pb::StatusResponse>,
) -> (Option<NodeId>, u64) {
    let newest = statuses.max_by_key(|it| (it.leader != 0, it.raft_term));
    newest.map_or((None, 0), |it| ((it.leader != 0).then_some(NodeId(it.leader)), it.raft_term))
}
