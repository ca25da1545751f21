//! Health of an etcd that no supervisor watches: a survey as input to the
//! [judgement](kvraft_health).

use std::time::Duration;

use futures::future::join_all;

use super::condition::{alarms_in, idle_state};
use super::survey::{Contact, Survey, SurveyedMember};
use super::{Kind, Options, pb};
use kvraft_consensus::FaultModel;
use kvraft_health::{ClusterObservation, Condition, HealthReport, MemberObservation};
use kvraft_types::NodeId;

/// Time limit for each question to a member.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Asks the surveyed members for their condition, and judges the cluster. Writes nothing.
pub async fn judge(survey: &Survey) -> HealthReport {
    let leader = survey.leadership().0;
    let members = join_all(survey.members.iter().map(|member| observe(survey, member))).await;
    let voters = survey.members.iter().filter(|member| !member.listed.is_learner);
    let voters = voters.map(|member| NodeId(member.listed.id)).collect();
    kvraft_health::judge(&ClusterObservation { model: FaultModel::Crash, leader, voters, members })
}

async fn observe(survey: &Survey, member: &SurveyedMember) -> MemberObservation {
    let leader = survey.leadership().0;
    let (not_ready, condition) = match &member.contact {
        Ok(contact) => {
            let options = Options { timeout: TIMEOUT, attempt_timeout: TIMEOUT };
            let contact =
                Contact { client: contact.client.with_options(options), ..contact.clone() };
            // A state takes several calls, which a proxy would spread over its members.
            let state = async {
                match survey.is_proxied {
                    true => None,
                    false => idle_state(&contact.client, &contact.status).await,
                }
            };
            let (not_ready, state) = futures::join!(why_not_ready(&contact, leader), state);
            let alarms = alarms_in(&contact.status.errors.concat());
            (not_ready, Some(Condition { alarms, state, ..Condition::default() }))
        }
        Err(why) => (Some(format!("unresponsive ({why})")), None),
    };
    let node = NodeId(member.listed.id);
    MemberObservation { node, not_ready, should_run: true, is_disk_full: false, condition }
}

/// A member names its leader even while its disk hangs or its messages are lost, so it must also
/// answer a linearizable read. A refusal, such as that of a user without rights, is an answer.
async fn why_not_ready(contact: &Contact, leader: Option<NodeId>) -> Option<String> {
    if Some(NodeId(contact.status.leader)) != leader {
        return Some("not caught up (it does not follow a leader)".to_owned());
    }
    if contact.status.is_learner {
        return None;
    }
    let read = pb::RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
    let error = contact.client.range(read).await.err().filter(|it| it.kind != Kind::Refused)?;
    Some(format!("not caught up (a linearizable read failed: {})", error.text))
}
