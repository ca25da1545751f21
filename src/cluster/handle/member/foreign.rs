//! Changes of the members of an etcd that somebody else runs. The operator starts and stops its
//! processes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Addition, Change, MemberName, Removal};
use crate::error::MemberError;
use crate::etcd_cluster::{self, EtcdCluster, voter, with_timeout};
use crate::{Activity, ClusterHandle, HandleError, Notice};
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

pub async fn add(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    addition: Addition,
) -> Result<Change, HandleError> {
    let began = Instant::now();
    let survey = etcd.survey().await?;
    conclude(cluster, began, add_learner(cluster, &survey, addition).await)
}

pub async fn promote(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    member: &MemberName,
    timeout: Duration,
) -> Result<Change, HandleError> {
    let began = Instant::now();
    let survey = etcd.survey().await?;
    if let Some(node) = voter_named(&survey, member) {
        return Ok(Change::Unneeded(node));
    }
    conclude(cluster, began, promote_learner(cluster, &survey, member, timeout).await)
}

pub async fn remove(
    cluster: &ClusterHandle,
    etcd: &EtcdCluster,
    removal: Removal,
) -> Result<Change, HandleError> {
    let began = Instant::now();
    let survey = etcd.survey().await?;
    conclude(cluster, began, remove_member(cluster, &survey, removal).await)
}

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

fn conclude(
    cluster: &ClusterHandle,
    began: Instant,
    changed: Result<NodeId, HandleError>,
) -> Result<Change, HandleError> {
    let node = changed.map_err(|cause| MemberError::Change {
        cluster: cluster.selection.clone(),
        cause: Box::new(cause),
        retry: None,
    })?;
    Ok(Change::Made { node, took: began.elapsed(), voters: None })
}

async fn add_learner(
    cluster: &ClusterHandle,
    survey: &Survey,
    addition: Addition,
) -> Result<NodeId, HandleError> {
    if addition.node.is_some() {
        return Err(HandleError::needs_kvraft("--id"));
    }
    // A voter counts for the quorum before it runs, so a mistyped URL could stop the cluster.
    let Some(peer_url) = addition.peer_url.filter(|_| addition.is_learner) else {
        return Err(MemberError::NeedsLearnerAndUrl.into());
    };
    check_quorum(survey)?;
    let progress = cluster.operator.begin(Activity::AddingLearner);
    let limit = match silent_voters(survey).count() {
        0 => addition.timeout,
        down if etcd_refusal::can_grow(voter_count(survey), down) => {
            addition.timeout.min(etcd_refusal::SETTLING_TIME + DOUBTFUL_TIMEOUT)
        }
        _ => addition.timeout.min(DOUBTFUL_TIMEOUT),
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
    Ok(NodeId(id))
}

/// Returns the member to promote if it has its vote already.
fn voter_named(survey: &Survey, member: &MemberName) -> Option<NodeId> {
    let node = member.among_members(survey).ok()?;
    (!etcd_cluster::member(survey, node).ok()?.listed.is_learner).then_some(node)
}

async fn promote_learner(
    cluster: &ClusterHandle,
    survey: &Survey,
    member: &MemberName,
    timeout: Duration,
) -> Result<NodeId, HandleError> {
    let node = member.among_members(survey)?;
    check_quorum(survey)?;
    let _progress = cluster.operator.begin(Activity::Promoting(node));
    let client = with_timeout(&voter(survey, None)?.client, timeout);
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        match client.member_promote(node).await {
            Err(error) if Reason::LearnerBehind.caused(&error) => sleep(POLL_INTERVAL).await,
            done => return Ok(done.map(|_| node)?),
        }
    }
    Err(MemberError::NotCaughtUp(node).into())
}

async fn remove_member(
    cluster: &ClusterHandle,
    survey: &Survey,
    removal: Removal,
) -> Result<NodeId, HandleError> {
    if removal.purges {
        return Err(HandleError::needs_kvraft("--purge"));
    }
    let node = removal.member.among_members(survey)?;
    let member = etcd_cluster::member(survey, node)?;
    check_quorum(survey)?;
    // The removed member may stop before it answers, so another one gets the request.
    let other = voter(survey, Some(node))?;
    if !removal.is_confirmed {
        check_remaining_voters(survey, member)?;
        cluster.operator.confirm_removal(member).await.map_err(HandleError::Operator)?;
    }
    let _progress = cluster.operator.begin(Activity::Removing(node));
    if let Some(leader) = member.contact.as_ref().ok().filter(|it| it.leads()) {
        with_timeout(&leader.client, removal.timeout).move_leader(other.node()).await?;
    }
    let removed = with_timeout(&other.client, removal.timeout).member_remove(node).await;
    removed.map_err(|error| explain(survey, error, false))?;
    Ok(node)
}

fn voter_count(survey: &Survey) -> usize {
    survey.members.iter().filter(|it| !it.listed.is_learner).count()
}

fn silent_voters(survey: &Survey) -> impl Iterator<Item = &SurveyedMember> {
    survey.members.iter().filter(|it| !it.listed.is_learner && it.contact.is_err())
}

/// Fails if no change can be committed, so that the operator does not wait for the time limit.
fn check_quorum(survey: &Survey) -> Result<(), MemberError> {
    let down: Vec<_> = silent_voters(survey).map(SurveyedMember::name).collect();
    if survey.leadership().0.is_none() && down.len() >= survey.voters().count() {
        return Err(MemberError::MembersDown { down });
    }
    Ok(())
}

/// Refuses a removal that may stop the cluster. etcd refuses it only with its strict check.
fn check_remaining_voters(survey: &Survey, member: &SurveyedMember) -> Result<(), MemberError> {
    let down: Vec<_> = silent_voters(survey).map(SurveyedMember::name).collect();
    let is_needed = !member.listed.is_learner && member.contact.is_ok();
    if !is_needed || survey.voters().count() > down.len() + 1 {
        return Ok(());
    }
    Err(MemberError::NeededForQuorum { member: member.name(), down })
}

/// Replaces etcd's refusal of a change with the steps that the operator must take first.
fn explain(survey: &Survey, error: kvraft_etcd_client::Error, is_addition: bool) -> MemberError {
    let learners = survey.members.iter().filter(|it| it.listed.is_learner);
    let refused = RefusedChange {
        message: &error.text,
        is_addition,
        lasted: error.waited,
        voters: voter_count(survey),
        down: silent_voters(survey).map(SurveyedMember::name).collect(),
        cut_off: Vec::new(),
        learners: learners.map(SurveyedMember::name).collect(),
    };
    match etcd_refusal::explain(&refused) {
        Some(advice) => MemberError::LastingRefusal(advice),
        None => MemberError::Refused { down: refused.down, source: error },
    }
}
