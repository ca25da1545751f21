//! `kvctl member` for an etcd. The operator starts and stops its processes.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Add, ChangeOutput, Member, Promote, Remove, print, seconds};
use crate::cluster::etcd::state;
use crate::etcd_cluster::{self, EtcdCluster, unsupported, voter, with_timeout};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::{Global, confirmation};
use kvraft_etcd_client::pb;
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_supervisor::engine::RefusedChange;
use kvraft_supervisor::engine::etcd_refusal;
use kvraft_types::NodeId;

/// Interval between attempts to promote a learner.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time for which an addition is tried although a voter is down. Only an etcd without
/// `--strict-reconfig-check` accepts it, and that does so at once.
const DOUBTFUL_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn run(global: &Global, etcd: &EtcdCluster, command: Member) -> CommandResult {
    let (began, survey) = (Instant::now(), etcd.survey().await?);
    let (action, role, changed) = match command {
        Member::List(_) => return list(global, &survey).map(|()| 0),
        Member::Retain(_) => return Err(unsupported("`member retain`")),
        Member::Add(command) => ("add", Some("learner"), add(&survey, command).await),
        Member::Promote(command) => match voter_named(&survey, &command) {
            Some(node) => return super::print_unchanged(global, "promote", node, "voter"),
            None => ("promote", Some("voter"), promote(&survey, command).await),
        },
        Member::Remove(command) => ("remove", None, remove(&survey, command).await),
    };
    let hint = format!("check the members: kvctl{} member list", global.flag());
    let node = changed.map_err(|failure| failure.next(hint))?;
    print(global, ChangeOutput { action, node, role, seconds: seconds(began) }).map(|()| 0)
}

async fn add(survey: &Survey, command: Add) -> Result<NodeId, Failure> {
    if command.id.is_some() {
        return Err(unsupported("--id"));
    }
    // A voter counts for the quorum before it runs, so a mistyped URL could stop the cluster.
    let Some(url) = command.peer_url.filter(|_| command.learner) else {
        return Err(Failure::usage("a new member of an etcd needs --learner and --peer-url")
            .next("add it with both, start its process, and then run `kvctl member promote`"));
    };
    check_quorum(survey)?;
    let progress = Progress::spinner("adding a learner");
    let limit = match silent_voters(survey).next() {
        Some(_) => command.timeout.min(DOUBTFUL_TIMEOUT),
        None => command.timeout,
    };
    let client = with_timeout(&voter(survey, None)?.client, limit);
    let request = pb::MemberAddRequest { peer_ur_ls: vec![url.clone()], is_learner: true };
    let added = client.member_add(request).await.map_err(|error| explain(survey, error, true))?;
    drop(progress);
    let id = added.member.unwrap_or_default().id;
    let peers = added.members.iter().flat_map(|member| {
        let name = if member.id == id { "NAME" } else { &member.name };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    output::note(format!(
        "start it with its own --listen-… options and: --name NAME --initial-cluster-state \
         existing --initial-advertise-peer-urls {url} --initial-cluster {}",
        Vec::from_iter(peers).join(",")
    ));
    Ok(NodeId(id))
}

/// Returns the member to promote if it has its vote already.
fn voter_named(survey: &Survey, command: &Promote) -> Option<NodeId> {
    let node = command.node.among_members(survey).ok()?;
    (!etcd_cluster::member(survey, node).ok()?.listed.is_learner).then_some(node)
}

async fn promote(survey: &Survey, Promote { node, timeout }: Promote) -> Result<NodeId, Failure> {
    let node = node.among_members(survey)?;
    check_quorum(survey)?;
    let _progress = Progress::spinner(format!("promoting node {node}"));
    let client = with_timeout(&voter(survey, None)?.client, timeout);
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        match client.member_promote(node).await {
            Err(error) if error.text.ends_with("in sync with leader") => sleep(POLL_INTERVAL).await,
            done => return Ok(done.map(|_| node)?),
        }
    }
    Err(Failure::new(Exit::NoQuorum, format!("node {node} has not caught up, and stays a learner")))
}

async fn remove(survey: &Survey, command: Remove) -> Result<NodeId, Failure> {
    if command.purge {
        return Err(unsupported("--purge"));
    }
    let node = command.node.among_members(survey)?;
    let member = etcd_cluster::member(survey, node)?;
    check_quorum(survey)?;
    // The removed member may stop before it answers, so another one gets the request.
    let other = voter(survey, Some(node))?;
    if !command.yes {
        check_remaining_voters(survey, member)?;
        confirm_removal(member).await?;
    }
    let _progress = Progress::spinner(format!("removing node {node}"));
    if let Some(leader) = member.contact.as_ref().ok().filter(|it| it.leads()) {
        with_timeout(&leader.client, command.timeout).move_leader(other.node()).await?;
    }
    let removed = with_timeout(&other.client, command.timeout).member_remove(node).await;
    removed.map(|_| node).map_err(|error| explain(survey, error, false))
}

/// Returns the name of a member, or its hexadecimal ID if it has never started.
fn name_of(member: &SurveyedMember) -> String {
    match member.listed.name.as_str() {
        "" => format!("{:x}", member.listed.id),
        name => name.to_owned(),
    }
}

fn silent_voters(survey: &Survey) -> impl Iterator<Item = &SurveyedMember> {
    survey.members.iter().filter(|it| !it.listed.is_learner && it.contact.is_err())
}

/// Fails if no change can be committed, so that the operator does not wait for the time limit.
fn check_quorum(survey: &Survey) -> Result<(), Failure> {
    let silent: Vec<_> = silent_voters(survey).map(name_of).collect();
    match survey.leadership().0.is_none() && silent.len() >= survey.voters().count() {
        true => Err(lost_quorum(&silent)
            .next("if their data is lost, start a survivor with --force-new-cluster")),
        false => Ok(()),
    }
}

/// Creates the failure for an etcd that has no quorum without the voters that are `down`.
pub(super) fn lost_quorum(down: &[String]) -> Failure {
    let what = format!("the members cannot change without a quorum; down: {}", down.join(", "));
    Failure::new(Exit::NoQuorum, what).next("start those members if they still have their data")
}

/// Refuses a removal that may stop the cluster. etcd refuses it only with its strict check.
fn check_remaining_voters(survey: &Survey, member: &SurveyedMember) -> Result<(), Failure> {
    let silent: Vec<_> = silent_voters(survey).map(name_of).collect();
    let is_needed = !member.listed.is_learner && member.contact.is_ok();
    if !is_needed || survey.voters().count() > silent.len() + 1 {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "nothing was changed: without {}, no majority of the voters answers",
        name_of(member)
    ))
    .next(format!("first start or remove: {}", silent.join(", ")))
    .next("if they run, and only this machine cannot reach them, pass --yes"))
}

/// Asks before a removal, which cannot be undone.
async fn confirm_removal(member: &SurveyedMember) -> Result<(), Failure> {
    if !confirmation::is_typed_by_a_person() {
        return Ok(());
    }
    let name = name_of(member);
    output::note(format!(
        "{name} ({}) is {}. Once removed, it can return only as a new member, without its data.\n\
         Type its name to remove it:",
        member.listed.peer_ur_ls.join(","),
        state(member)
    ));
    confirmation::read_answer(|answer| answer == name).await
}

/// Replaces etcd's refusal of a change with the steps that the operator must take first.
fn explain(survey: &Survey, error: kvraft_etcd_client::Error, is_addition: bool) -> Failure {
    let learners = survey.members.iter().filter(|it| it.listed.is_learner);
    let refused = RefusedChange {
        message: &error.text,
        is_addition,
        lasted: error.waited,
        down: silent_voters(survey).map(name_of).collect(),
        cut_off: Vec::new(),
        learners: learners.map(name_of).collect(),
    };
    match etcd_refusal::explain(&refused) {
        Some(advice) => Failure::failed(advice),
        None if refused.down.is_empty() => error.into(),
        None => {
            let hint = format!("first start or remove: {}", refused.down.join(", "));
            Failure::from(error).next(hint)
        }
    }
}

fn list(global: &Global, survey: &Survey) -> Result<(), Failure> {
    let ((leader, term), mut members) = (survey.leadership(), survey.members.iter());
    let role = |it: &SurveyedMember| if it.listed.is_learner { "learner" } else { "voter" };
    match global.output {
        Format::Json => output::json(&json!({
            "engine": "etcd",
            "leader": leader,
            "term": term,
            "members": Vec::from_iter(members.map(|it| json!({
                "node": it.listed.id,
                "name": it.listed.name,
                "role": role(it),
                "state": state(it),
                "peer_urls": it.listed.peer_ur_ls,
                "client_urls": it.listed.client_ur_ls,
            }))),
        })),
        Format::Name => members.try_for_each(|it| output::line(it.listed.id.to_string())),
        Format::Table => {
            let mut table = output::table(&["id", "hex", "name", "role", "state", "address"]);
            for member @ SurveyedMember { listed, .. } in members {
                let leads = if leader == Some(NodeId(listed.id)) { " (leader)" } else { "" };
                table.add_row([
                    listed.id.to_string(),
                    format!("{:x}", listed.id),
                    output::escaped(&listed.name),
                    format!("{}{leads}", role(member)),
                    state(member).to_owned(),
                    output::escaped(listed.peer_ur_ls.join(",")),
                ]);
            }
            output::print_table(&mut table)
        }
    }
}
