//! Health of an etcd that no supervisor watches: a survey as input to the
//! [judgement](kvraft_health).

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::condition::{alarms_in, idle_state, quota};
use super::scrape::Metrics;
use super::survey::{Contact, Survey, SurveyedMember};
use super::{Client, Error, Kind, Options, pb};
use kvraft_core_api::FaultModel;
use kvraft_core_api::roster::Absence;
use kvraft_health::{
    ClusterObservation, Condition, DatabaseSize, HealthReport, MemberObservation, Silence,
};
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_net::tls::Credentials;
use kvraft_types::NodeId;

/// Time limit for each question to a member.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Facts about a member that has answered the survey.
struct Witness {
    observation: MemberObservation,
    metrics: Option<Metrics>,
    has_served_read: bool,
}

/// Asks the surveyed members for their condition, and judges the cluster. Writes nothing.
pub async fn judge(survey: &Survey, tls: Option<&Credentials>) -> HealthReport {
    let witnesses = join_all(survey.contacts().map(|contact| observe(survey, contact, tls))).await;
    let observation = |member: &SurveyedMember| match &member.contact {
        Ok(contact) => {
            let witness = witnesses.iter().find(|it| it.observation.node == contact.node());
            witness.map(|it| it.observation.clone())
        }
        Err(why) => Some(observe_silent(&member.listed, why, &witnesses)),
    };
    kvraft_health::judge(&ClusterObservation {
        model: FaultModel::Crash,
        leader: survey.leadership().0,
        configuration: survey.configuration(),
        joining: Vec::new(),
        members: survey.members.iter().filter_map(observation).collect(),
        has_served_read: witnesses.iter().any(|witness| witness.has_served_read),
    })
}

/// Returns the members that answer, and whose database has no room for a put.
pub async fn members_over_quota(survey: &Survey, tls: Option<&Credentials>) -> Vec<NodeId> {
    let if_full = async |contact: &Contact| {
        let metrics = metrics_of(survey, contact, tls).await;
        database_size(contact, metrics.as_ref())?.is_full().then(|| contact.node())
    };
    join_all(survey.contacts().map(if_full)).await.into_iter().flatten().collect()
}

/// Fails unless `member` answers a linearizable read, for which a quorum must confirm the leader.
/// etcd checks the user's rights only after that, so a refusal proves the quorum too.
pub async fn prove_quorum(member: &Client) -> Result<(), Error> {
    let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT };
    read_from(&member.with_options(options), false).await
}

/// Waits until `member` answers a read. A refusal, such as that of a user without rights, counts.
pub async fn read_from(member: &Client, serializable: bool) -> Result<(), Error> {
    let key = "health".into();
    let read = pb::RangeRequest { key, serializable, count_only: true, ..Default::default() };
    match member.range(read).await {
        Err(error) if error.kind != Kind::Refused => Err(error),
        _ => Ok(()),
    }
}

async fn observe(survey: &Survey, contact: &Contact, tls: Option<&Credentials>) -> Witness {
    let state = async {
        // A state takes several calls, which a proxy would spread over its members.
        if survey.is_proxied {
            return None;
        }
        let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT };
        idle_state(&contact.client.with_options(options), &contact.status).await
    };
    let (not_ready, state, metrics) = futures::join!(
        why_not_ready(contact, survey.leadership().0),
        state,
        metrics_of(survey, contact, tls)
    );
    let has_served_read = not_ready.is_none() && !contact.status.is_learner;
    let condition = Condition {
        not_ready,
        alarms: alarms_in(&contact.status.errors.concat()),
        state,
        database: database_size(contact, metrics.as_ref()),
        ..Condition::default()
    };
    let observation = MemberObservation::answering(contact.node(), condition);
    Witness { observation, metrics, has_served_read }
}

fn observe_silent(member: &pb::Member, why: &str, witnesses: &[Witness]) -> MemberObservation {
    let has_lost_it = |witness: &Witness| {
        witness.metrics.as_ref().is_some_and(|metrics| !metrics.is_connected_to(member.id))
    };
    let has_never_started = member.client_ur_ls.is_empty();
    let is_lost = has_never_started || (!witnesses.is_empty() && witnesses.iter().all(has_lost_it));
    let silence = Some(if is_lost { Silence::Confirmed } else { Silence::Unconfirmed });
    let detail = format!("unresponsive ({why})");
    let absent = MemberObservation::absent(NodeId(member.id), Absence::Silent, detail);
    MemberObservation { silence, ..absent }
}

/// A member names its leader even while its disk hangs or its messages are lost, so it must also
/// answer a linearizable read.
async fn why_not_ready(contact: &Contact, leader: Option<NodeId>) -> Option<String> {
    if Some(NodeId(contact.status.leader)) != leader {
        return Some("it does not follow a leader".to_owned());
    }
    if contact.status.is_learner {
        return None;
    }
    let error = prove_quorum(&contact.client).await.err()?;
    Some(format!("a linearizable read failed: {}", error.text))
}

async fn metrics_of(
    survey: &Survey,
    contact: &Contact,
    tls: Option<&Credentials>,
) -> Option<Metrics> {
    let page = timeout(TIMEOUT, Metrics::fetch(contact.client.endpoint(), tls)).await.ok()?.ok()?;
    // A proxy always passes on the page of the same member.
    (!survey.is_proxied || page.member_id() == Some(contact.node().0)).then_some(page)
}

fn database_size(contact: &Contact, metrics: Option<&Metrics>) -> Option<DatabaseSize> {
    let quota_bytes = quota(Some(&contact.status), metrics).filter(|bytes| *bytes > 0)?;
    Some(DatabaseSize { bytes: unsigned(contact.status.db_size), quota_bytes })
}
