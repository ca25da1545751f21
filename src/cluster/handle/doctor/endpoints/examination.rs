//! Facts about the members, from which the checks start.
//!
//! Some versions of etcd give their status only to the role root. Most facts are also in the
//! metrics, so without a status the endpoints stand in for the members.

use std::collections::BTreeMap;

use futures::future::join_all;

use super::Endpoints;
use crate::doctor::finding::DoctorCheck;
use kvraft_core_api::roster::{self, Absence};
use kvraft_etcd_client::scrape::{Metrics, ScrapeError};
use kvraft_etcd_client::survey::{Contact, Survey, lacks_role};
use kvraft_etcd_client::{AuthError, Client, Code, Error, Kind, Reason, pb};
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_text::advice::{Advice, Kvctl};

/// Reason why a check cannot run, and the way around it.
#[derive(Clone)]
pub struct Obstacle {
    pub why: String,
    pub advice: Advice,
}

impl Obstacle {
    /// Explains the failure of the call that asked for `what`.
    pub fn of_call(what: &str, error: &Error, kvctl: &Kvctl) -> Obstacle {
        let is_anonymous = Reason::of(error) == Some(Reason::Auth(AuthError::NoUser));
        let advice = match error.kind {
            _ if lacks_role(error) || is_anonymous => Advice::run(
                "log in as a user with the role root",
                kvctl.as_user("root").command("doctor"),
            ),
            _ if Reason::Learner.caused(error) => {
                "this is a learner, which lists no members: name a voter in --endpoints".into()
            }
            Kind::Refused if error.code == Code::InvalidArgument => {
                "check the user's name and password".into()
            }
            Kind::Refused => "check the endpoints, and run the command again".into(),
            Kind::Unavailable | Kind::Unknown => {
                "check that the members run, and that this machine can reach them".into()
            }
        };
        Obstacle { why: format!("cannot get {what}: {error}"), advice }
    }

    /// Explains why the metrics of a member lack what a check needs.
    pub fn of_metrics(member: &Member, metrics: &Result<Metrics, ScrapeError>) -> Obstacle {
        let why = match metrics {
            Ok(_) => format!("the metrics of {} do not show it", member.name),
            Err(error) => format!("cannot get the metrics of {}: {error}", member.name),
        };
        let advice = "this check needs /metrics at the client port, without a token; or see these \
                      figures in your monitoring";
        Obstacle { why, advice: advice.into() }
    }

    /// Returns the finding of a check that did not run.
    pub fn skip(&self, name: &str) -> DoctorCheck {
        DoctorCheck::warn(name, format!("not checked: {}", self.why), self.advice.clone())
    }
}

/// Member that has answered, or an endpoint in its place.
pub struct Member {
    pub name: String,
    pub endpoint: String,
    pub status: Option<pb::StatusResponse>,
    pub metrics: Result<Metrics, ScrapeError>,
}

impl Member {
    /// Returns the value of a metric.
    pub fn metric(&self, name: &str) -> Option<i64> {
        Some(self.metrics.as_ref().ok()?.value(name)? as i64)
    }

    pub fn is_hidden(&self) -> bool {
        matches!(self.metrics, Err(ScrapeError::Hidden))
    }

    /// Explains why a fact is unknown that the metrics should have had.
    pub fn obstacle(&self) -> Obstacle {
        Obstacle::of_metrics(self, &self.metrics)
    }
}

pub struct Examination<'a> {
    pub cluster: Endpoints<'a>,
    pub survey: Result<Survey, Obstacle>,
    /// In the order of the survey's contacts, or else of the endpoints.
    pub members: Vec<Member>,
}

impl Examination<'_> {
    /// Leaves out the `members` under repair, which have no data to examine yet.
    pub async fn of<'a>(cluster: Endpoints<'a>, members: &[roster::Member]) -> Examination<'a> {
        let mut survey = Survey::take(cluster.client, cluster.tls).await;
        for surveyed in survey.iter_mut().flat_map(|survey| &mut survey.members) {
            let member = members.iter().find(|member| member.node.0 == surveyed.listed.id);
            if let Some(absence @ Absence::Repairing) = member.and_then(|member| member.absence) {
                surveyed.contact = Err(format!("it {}", absence.describe()));
            }
        }
        let survey =
            survey.map_err(|error| Obstacle::of_call("the members' status", &error, cluster.kvctl));
        let mut examination = Examination { cluster, survey, members: Vec::new() };
        let pages = examination.scrape().await;
        examination.members = match &examination.survey {
            Ok(survey) => {
                let member = |(contact, metrics): (&Contact, _)| Member {
                    name: name_of(survey, contact.node().0),
                    endpoint: contact.client.endpoint().to_owned(),
                    status: Some(contact.status.clone()),
                    metrics,
                };
                survey.contacts().zip(pages).map(member).collect()
            }
            Err(_) => {
                let member = |(client, metrics): (Client, _)| {
                    let endpoint = client.endpoint().to_owned();
                    Member { name: endpoint.clone(), endpoint, status: None, metrics }
                };
                cluster.client.each().into_iter().zip(pages).map(member).collect()
            }
        };
        examination
    }

    /// Returns the current metrics, in the order of the members.
    pub async fn scrape(&self) -> Vec<Result<Metrics, ScrapeError>> {
        let tls = self.cluster.tls;
        let clients = match &self.survey {
            Ok(survey) => survey.contacts().map(|it| it.client.clone()).collect(),
            Err(_) => self.cluster.client.each(),
        };
        let mut pages = join_all(clients.iter().map(|it| Metrics::fetch(it.endpoint(), tls))).await;
        // A proxy always passes on the page of the same member.
        if let Ok(survey @ Survey { is_proxied: true, .. }) = &self.survey {
            for (contact, page) in survey.contacts().zip(&mut pages) {
                if page.as_ref().is_ok_and(|it| it.member_id() != Some(contact.node().0)) {
                    *page = Err(ScrapeError::Hidden);
                }
            }
        }
        pages
    }

    /// Returns the members whose metrics no proxy hides, or all if it hides all.
    pub fn visible_members(&self) -> impl Iterator<Item = &Member> {
        let are_all_hidden = self.members.iter().all(Member::is_hidden);
        self.members.iter().filter(move |member| are_all_hidden || !member.is_hidden())
    }

    pub fn store(&self) -> Store<'_> {
        if self.cluster.is_etcd {
            Store::ForeignEtcd(self.survey.as_ref().ok())
        } else {
            Store::Kvraft
        }
    }
}

/// Returns the name of a member, or its ID if the name is unknown.
pub fn name_of(survey: &Survey, id: u64) -> String {
    let listed = survey.members.iter().map(|member| &member.listed).find(|it| it.id == id);
    match listed.filter(|it| !it.name.is_empty()) {
        Some(listed) => listed.name.clone(),
        None => format!("node {id}"),
    }
}

/// Returns the current status of each member that still answers, by its ID.
pub async fn statuses(survey: &Survey) -> BTreeMap<u64, pb::StatusResponse> {
    let ask = async |client: &Client| client.status().await;
    let answers = survey.ask_each(survey.contacts(), ask, |it| Some(it.header?.member_id)).await;
    answers.into_iter().filter_map(|(id, answer)| Some((id, answer.ok()?))).collect()
}
