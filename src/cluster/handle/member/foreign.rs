//! Changes of the members of an etcd that somebody else runs. The operator starts and stops its
//! processes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Addition, Change, MemberName, Removal};
use crate::error::MemberError;
use crate::etcd_cluster::{self, EtcdCluster, voter, with_timeout};
use crate::{Activity, ClusterHandle, HandleError, Notice};
use kvraft_consensus::FaultModel;
use kvraft_consensus::roster::{self, Absence, Member, Roster};
use kvraft_control::LeaderTransfer;
use kvraft_engine::{RefusedChange, etcd_refusal};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_etcd_client::{Reason, pb};
use kvraft_types::{NodeId, Term};

/// Interval between attempts to promote a learner.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time for which an addition is tried although too many voters are down. Only an etcd without
/// `--strict-reconfig-check` accepts it, and that does so at once.
const DOUBTFUL_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn transfer(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    to: Option<&MemberName>,
    timeout: Duration,
) -> Result<LeaderTransfer, HandleError> {
    let survey = etcd.survey().await?;
    let from = etcd_cluster::leader(&survey)?;
    // A leader drops writes while it waits for the target, so the target must have answered.
    let target = match to {
        Some(to) => etcd_cluster::contact(&survey, to.among_members(&survey)?)?,
        None => voter(&survey, Some(from))?,
    };
    let leader = with_timeout(&etcd_cluster::contact(&survey, from)?.client, timeout);
    let to = target.node();
    let began = Instant::now();
    leader.move_leader(to).await.map_err(|error| MemberError::Transfer {
        cluster: cluster.selection.clone(),
        cause: Box::new(error.into()),
    })?;
    let took_millis = began.elapsed().as_millis() as u64;
    let status = target.client.status().await;
    let status = status.map_err(|source| MemberError::SilentLeader { node: to, source })?;
    Ok(LeaderTransfer { from, to, term: Term(status.raft_term), took_millis })
}

pub async fn add(
    cluster: &ClusterHandle,
    survey: &Survey,
    addition: Addition,
) -> Result<Change, HandleError> {
    if addition.node.is_some() {
        return Err(HandleError::needs_kvraft("--id"));
    }
    // A voter counts for the quorum before it runs, so a mistyped URL could stop the cluster.
    let Some(peer_url) = addition.peer_url.filter(|_| addition.is_learner) else {
        return Err(MemberError::NeedsLearnerAndUrl.into());
    };
    check_quorum(survey)?;
    let progress = cluster.operator.begin(Activity::AddingLearner);
    let roster = roster(survey);
    let limit = match roster.absent_voters().next() {
        None => addition.timeout,
        Some(_) if etcd_refusal::can_grow(&roster) => {
            addition.timeout.min(etcd_refusal::SETTLING_TIME + DOUBTFUL_TIMEOUT)
        }
        Some(_) => addition.timeout.min(DOUBTFUL_TIMEOUT),
    };
    let client = with_timeout(&voter(survey, None)?.client, limit);
    let request = pb::MemberAddRequest { peer_ur_ls: vec![peer_url.clone()], is_learner: true };
    let added = client.member_add(request).await.map_err(|error| explain(survey, error, true))?;
    drop(progress);
    let id = added.member.unwrap_or_default().id;
    let peers = added.members.iter().flat_map(|member| {
        let name = if member.id == id { "NAME" } else { &member.name };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    let initial_cluster = Vec::from_iter(peers).join(",");
    cluster.operator.notify(Notice::LearnerToStart { peer_url, initial_cluster });
    Ok(Change::Made { node: NodeId(id), voters: None })
}

pub async fn promote(
    cluster: &ClusterHandle,
    survey: &Survey,
    member: &MemberName,
    timeout: Duration,
) -> Result<Change, HandleError> {
    let node = member.among_members(survey)?;
    if !etcd_cluster::member(survey, node)?.listed.is_learner {
        return Ok(Change::Unneeded(node));
    }
    check_quorum(survey)?;
    let _progress = cluster.operator.begin(Activity::Promoting(node));
    let client = with_timeout(&voter(survey, None)?.client, timeout);
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        match client.member_promote(node).await {
            Err(error) if Reason::LearnerBehind.caused(&error) => sleep(POLL_INTERVAL).await,
            done => return Ok(done.map(|_| Change::Made { node, voters: None })?),
        }
    }
    Err(MemberError::NotCaughtUp(node).into())
}

pub async fn remove(
    cluster: &ClusterHandle,
    survey: &Survey,
    removal: Removal,
) -> Result<Change, HandleError> {
    if removal.purges {
        return Err(HandleError::needs_kvraft("--purge"));
    }
    let node = removal.member.among_members(survey)?;
    let member = etcd_cluster::member(survey, node)?;
    check_quorum(survey)?;
    // The removed member may stop before it answers, so another one gets the request.
    let other = voter(survey, Some(node))?;
    if !removal.is_confirmed {
        // etcd refuses a removal that may stop the cluster only with its strict check.
        let roster = roster(survey);
        let counts = roster.member(node).is_some_and(Member::counts);
        if counts && !roster.survives([roster::Change::Remove(node)]) {
            let down = silent_voters(survey);
            return Err(MemberError::NeededForQuorum { member: member.name(), down }.into());
        }
        cluster.operator.confirm_removal(member).await.map_err(HandleError::Operator)?;
    }
    let _progress = cluster.operator.begin(Activity::Removing(node));
    if let Some(leader) = member.contact.as_ref().ok().filter(|it| it.leads()) {
        with_timeout(&leader.client, removal.timeout).move_leader(other.node()).await?;
    }
    let removed = with_timeout(&other.client, removal.timeout).member_remove(node).await;
    removed.map_err(|error| explain(survey, error, false))?;
    Ok(Change::Made { node, voters: None })
}

fn roster(survey: &Survey) -> Roster {
    let absence = |node| etcd_cluster::contact(survey, node).err().map(|_| Absence::Silent);
    Roster::new(FaultModel::Crash, &survey.configuration(), absence)
}

fn silent_voters(survey: &Survey) -> Vec<String> {
    let silent = survey.members.iter().filter(|member| member.contact.is_err());
    silent.filter(|member| !member.listed.is_learner).map(SurveyedMember::name).collect()
}

/// Fails if no change can be committed, so that the operator does not wait for the time limit.
fn check_quorum(survey: &Survey) -> Result<(), MemberError> {
    if survey.leadership().0.is_none() && !roster(survey).has_quorum() {
        return Err(MemberError::MembersDown { down: silent_voters(survey) });
    }
    Ok(())
}

/// Replaces etcd's refusal of a change with the steps that the operator must take first.
fn explain(survey: &Survey, error: kvraft_etcd_client::Error, is_addition: bool) -> MemberError {
    let refused = RefusedChange {
        message: &error.text,
        is_addition,
        lasted: error.waited,
        roster: &roster(survey),
        name: &|node| {
            etcd_cluster::member(survey, node).map(SurveyedMember::name).unwrap_or_default()
        },
    };
    match etcd_refusal::explain(&refused) {
        Some(advice) => MemberError::LastingRefusal(advice),
        None => MemberError::Refused { down: silent_voters(survey), source: error },
    }
}
