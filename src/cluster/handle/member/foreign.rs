//! Changes of the members of an etcd that somebody else runs. The operator starts and stops its
//! processes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Addition, Change, MemberName, Removal, failed_transfer, lacks_quorum};
use crate::ClusterHandle;
use crate::etcd_cluster::{self, EtcdCluster, voter, with_timeout};
use kvraft_control::LeaderTransfer;
use kvraft_core_api::FaultModel;
use kvraft_core_api::roster::{self, Absence, Member, Roster};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_etcd_client::{Reason, pb};
use kvraft_supervisor::engine::{RefusedChange, etcd_refusal};
use kvraft_supervisor::failure::Failure;
use kvraft_text::advice::Command;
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
) -> Result<LeaderTransfer, Failure> {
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
    leader.move_leader(to).await.map_err(|error| failed_transfer(cluster, error.into()))?;
    let took_millis = began.elapsed().as_millis() as u64;
    let status = target.client.status().await;
    let status = status.map_err(|error| {
        Failure::from(error).with_context(format!("node {to} became leader, but its status failed"))
    })?;
    Ok(LeaderTransfer { from, to, term: Term(status.raft_term), took_millis })
}

pub async fn add(
    cluster: &ClusterHandle,
    survey: &Survey,
    addition: Addition,
) -> Result<Change, Failure> {
    if addition.node.is_some() {
        return Err(Failure::needs_kvraft("--id"));
    }
    // A voter counts for the quorum before it runs, so a mistyped URL could stop the cluster.
    let Some(peer_url) = addition.peer_url.filter(|_| addition.is_learner) else {
        return Err(Failure::usage("a new member of an etcd needs --learner and --peer-url")
            .next("add it with both, start its process, and then use `member promote`"));
    };
    check_quorum(survey)?;
    let progress = cluster.operator.begin("adding a learner");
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
    cluster.operator.note(&format!(
        "start it with its own --listen-… options and: --name NAME --initial-cluster-state \
         existing --initial-advertise-peer-urls {peer_url} --initial-cluster {initial_cluster}"
    ));
    Ok(Change::Made { node: NodeId(id), voters: None })
}

pub async fn promote(
    cluster: &ClusterHandle,
    survey: &Survey,
    member: &MemberName,
    timeout: Duration,
) -> Result<Change, Failure> {
    let node = member.among_members(survey)?;
    if !etcd_cluster::member(survey, node)?.listed.is_learner {
        return Ok(Change::Unneeded(node));
    }
    check_quorum(survey)?;
    let _progress = cluster.operator.begin(&format!("promoting node {node}"));
    let client = with_timeout(&voter(survey, None)?.client, timeout);
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        match client.member_promote(node).await {
            Err(error) if Reason::LearnerBehind.caused(&error) => sleep(POLL_INTERVAL).await,
            done => return Ok(done.map(|_| Change::Made { node, voters: None })?),
        }
    }
    Err(Failure::no_quorum(format!("node {node} has not caught up, and stays a learner")))
}

pub async fn remove(
    cluster: &ClusterHandle,
    survey: &Survey,
    removal: Removal,
) -> Result<Change, Failure> {
    if removal.purges {
        return Err(Failure::needs_kvraft("--purge"));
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
            let name = member.name();
            let why =
                format!("nothing was changed: without {name}, no majority of the voters answers");
            return Err(Failure::failed(why)
                .next(start_or_remove(survey))
                .next("if they run, and only this machine cannot reach them, pass --yes"));
        }
        cluster.operator.confirm_removal(member).await?;
    }
    let _progress = cluster.operator.begin(&format!("removing node {node}"));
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
fn check_quorum(survey: &Survey) -> Result<(), Failure> {
    if survey.leadership().0.is_none() && !roster(survey).has_quorum() {
        return Err(lacks_quorum(&silent_voters(survey).join(", "))
            .next("check on their hosts that those members run, and that their links work")
            .suggest("only if their data is lost", Command::runbook("etcd-disasters")));
    }
    Ok(())
}

/// Replaces etcd's refusal of a change with the steps that the operator must take first.
fn explain(survey: &Survey, error: kvraft_etcd_client::Error, is_addition: bool) -> Failure {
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
        Some(advice) => Failure::failed(advice),
        None if silent_voters(survey).is_empty() => error.into(),
        None => Failure::from(error).next(start_or_remove(survey)),
    }
}

fn start_or_remove(survey: &Survey) -> String {
    format!("first start or remove: {}", silent_voters(survey).join(", "))
}
