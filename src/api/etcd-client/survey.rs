//! Members of a cluster, each with its own status.
//!
//! `etcd grpc-proxy` lists itself instead of the members, and passes each call to the next of its
//! endpoints. Only the header of an answer shows who gave it. Behind a proxy, a survey therefore
//! repeats its question, and has the members that answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, select_ok};

use super::{Client, Code, Error, Kind, Options, pb};
use crate::reason::Reason;
use kvraft_core_api::Configuration;
use kvraft_kv::auth::AuthError;
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

/// Time limit for a member's answer, once another member has answered.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a member that refuses connections is tried.
const REFUSED_TIMEOUT: Duration = Duration::from_millis(100);
/// Number of calls through a proxy that reach each of its members, even among other clients' calls.
const PROXY_CALLS: usize = 48;

/// State of a cluster, as its members report it.
#[derive(Debug)]
pub struct Survey {
    pub cluster: u64,
    /// Sorted by name.
    pub members: Vec<SurveyedMember>,
    /// True if the endpoints are proxies. The members then have no names and URLs, some may be
    /// missing, and the client of a [`Contact`] reaches any of them.
    pub is_proxied: bool,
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

impl SurveyedMember {
    /// Returns the name of the member, or its hexadecimal ID if it has none.
    pub fn name(&self) -> String {
        match self.listed.name.as_str() {
            "" => format!("{:x}", self.listed.id),
            name => name.to_owned(),
        }
    }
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
                found_no_server: false,
            });
        }
        // A learner refuses the list, and the client would ask it again until its time is up.
        let has_voter = given.iter().flatten().any(|it| !it.status.is_learner);
        if let Some(learner) = given.iter().flatten().next().filter(|_| !has_voter) {
            let once = Options { timeout: REFUSED_TIMEOUT, attempt_timeout: REFUSED_TIMEOUT };
            let answer = learner.client.with_options(once).member_list(false).await;
            if let Some(error) = answer.err().filter(|error| Reason::Learner.caused(error)) {
                return Err(error);
            }
        }
        let listed = client.member_list(false).await?;
        if is_list_of_proxies(&listed) {
            let members = members_behind(given.iter().flatten()).await;
            return Ok(Survey { cluster, members, is_proxied: true });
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
        let mut members = join_all(listed.into_iter().map(find)).await;
        members.sort_by(|one, other| one.listed.name.cmp(&other.listed.name));
        Ok(Survey { cluster, members, is_proxied: false })
    }

    /// Returns the answers of `contacts` to `ask`, by member ID. `sender` returns the member that
    /// gave an answer. Behind a proxy, a member that the proxy never chose is missing.
    pub async fn ask_each<'a, T, E: Clone>(
        &self,
        contacts: impl Iterator<Item = &'a Contact>,
        ask: impl AsyncFn(&Client) -> Result<T, E>,
        sender: impl Fn(&T) -> Option<u64>,
    ) -> BTreeMap<u64, Result<T, E>> {
        if !self.is_proxied {
            let ask = &ask;
            let answers = contacts.map(|it| async move { (it.node().0, ask(&it.client).await) });
            return join_all(answers).await.into_iter().collect();
        }
        let mut answers = BTreeMap::new();
        for contact in contacts {
            let id = contact.node().0;
            for _ in 0..PROXY_CALLS {
                if answers.contains_key(&id) {
                    break;
                }
                let answer = ask(&contact.client).await;
                let from = answer.as_ref().ok().and_then(&sender).unwrap_or(id);
                answers.insert(from, answer);
            }
        }
        answers
    }

    /// Returns the listed members, without their addresses.
    pub fn configuration(&self) -> Configuration {
        let with_role = |is_learner| {
            let listed = self.members.iter().map(|member| &member.listed);
            listed
                .filter(|member| member.is_learner == is_learner)
                .map(|member| NodeId(member.id))
                .collect()
        };
        Configuration { voters: with_role(false), learners: with_role(true), ..Default::default() }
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

/// True if a list of members comes from a proxy, whose entries have no IDs.
pub fn is_list_of_proxies(listed: &[pb::Member]) -> bool {
    listed.iter().any(|member| member.id == 0)
}

/// True if etcd has refused a call because of its user. Some versions give their status only to
/// the role root.
pub fn lacks_role(error: &Error) -> bool {
    matches!(
        Reason::of(error),
        Some(Reason::Auth(AuthError::PermissionDenied | AuthError::UserNotFound))
    )
}

/// Returns the members that answer through `proxies`, sorted by ID.
async fn members_behind(proxies: impl Iterator<Item = &Contact>) -> Vec<SurveyedMember> {
    let mut contacts = BTreeMap::new();
    for proxy in proxies {
        let calls = (0..PROXY_CALLS).map(|_| Contact::open(proxy.client.clone()));
        let others = join_all(calls).await.into_iter().flatten();
        contacts.extend([proxy.clone()].into_iter().chain(others).map(|it| (it.node().0, it)));
    }
    let member = |(id, contact): (u64, Contact)| SurveyedMember {
        listed: pb::Member { id, is_learner: contact.status.is_learner, ..Default::default() },
        contact: Ok(contact),
    };
    contacts.into_iter().map(member).collect()
}

/// Returns the newest leader that a member follows and its term, or else the highest term. An
/// isolated member's term may be higher than the leader's.
pub fn leadership<'a>(
    statuses: impl Iterator<Item = &'a pb::StatusResponse>,
) -> (Option<NodeId>, u64) {
    let newest = statuses.max_by_key(|it| (it.leader != 0, it.raft_term));
    newest.map_or((None, 0), |it| ((it.leader != 0).then_some(NodeId(it.leader)), it.raft_term))
}
