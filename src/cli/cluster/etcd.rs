//! `kvctl cluster status` and `wait` for an etcd.

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::wait::{POLL_INTERVAL, Wait};
use crate::Global;
use crate::etcd_cluster::{EtcdCluster, unsupported};
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::units::short_size;
use kvraft_control::Health;
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember};
use kvraft_protocol::etcd::unsigned;

pub async fn status(global: &Global, etcd: &EtcdCluster) -> CommandResult {
    print(global, &etcd.survey().await?).map(|()| 0)
}

pub async fn wait(global: &Global, etcd: &EtcdCluster, command: Wait) -> CommandResult {
    if command.can_stop.is_some() {
        return Err(unsupported("--can-stop"));
    }
    let what = if command.leader { "a leader" } else { "every node to be ready" };
    let (progress, mut missing) = (Progress::spinner(format!("waiting for {what}")), Vec::new());
    let poll = async {
        loop {
            match etcd.survey().await {
                Ok(it) if health(&it) == Health::Ready => return Ok(it),
                Ok(it) if command.leader && health(&it) != Health::NotReady => return Ok(it),
                Ok(it) => missing = problems(&it).collect(),
                Err(failure) if failure.exit == Exit::NoQuorum => missing = vec![failure.message],
                Err(failure) => return Err(failure),
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let Ok(survey) = timeout(command.timeout, poll).await else {
        missing.insert(0, format!("timed out waiting for {what}"));
        return Err(Failure::new(Exit::NoQuorum, missing.join("\n       "))
            .next(format!("check the nodes: kvctl{} cluster status", global.flag())));
    };
    drop(progress);
    match global.output {
        Format::Table => output::line(describe_leader(&survey?))?,
        Format::Json | Format::Name => print(global, &survey?)?,
    }
    Ok(0)
}

/// Counts only the members that kvctl reaches. A member with an alarm is not ready.
fn health(survey: &Survey) -> Health {
    let Some(leader) = survey.leadership().0 else { return Health::NotReady };
    let follows = |it: &&Contact| it.status.leader == leader.0;
    let voters = survey.members.iter().filter(|it| !it.listed.is_learner).count();
    let ready = survey.contacts().filter(follows).filter(|it| it.status.errors.is_empty()).count();
    match survey.members.len() {
        _ if 2 * survey.voters().filter(follows).count() <= voters => Health::NotReady,
        nodes if ready < nodes => Health::Degraded { ready, nodes },
        _ => Health::Ready,
    }
}

fn problem(member: &SurveyedMember) -> Option<String> {
    match &member.contact {
        Ok(contact) => Some(contact.status.errors.join("; ")).filter(|it| !it.is_empty()),
        Err(why) => Some(why.clone()),
    }
}

fn problems(survey: &Survey) -> impl Iterator<Item = String> {
    survey.members.iter().filter_map(|it| Some(format!("node {}: {}", it.listed.id, problem(it)?)))
}

fn describe_leader(survey: &Survey) -> String {
    match survey.leadership() {
        (Some(leader), term) => format!("node {leader} leads in term {term}"),
        (None, _) => "no leader".to_owned(),
    }
}

pub fn state(member: &SurveyedMember) -> &'static str {
    if member.contact.is_ok() { "running" } else { "unresponsive" }
}

fn role(contact: &Contact) -> &'static str {
    match (contact.leads(), contact.status.is_learner) {
        (true, _) => "leader",
        (false, true) => "learner",
        (false, false) => "follower",
    }
}

fn print(global: &Global, survey: &Survey) -> Result<(), Failure> {
    let ((leader, term), health) = (survey.leadership(), health(survey));
    match global.output {
        Format::Json => output::json(&json!({
            "engine": "etcd",
            "cluster": survey.cluster,
            "leader": leader,
            "term": term,
            "ready": health == Health::Ready,
            "health": health.as_str(),
            "nodes": Vec::from_iter(survey.members.iter().map(node_json)),
        })),
        Format::Name => {
            survey.members.iter().try_for_each(|it| output::line(it.listed.id.to_string()))
        }
        Format::Table => print_table(survey, health),
    }
}

fn node_json(member: &SurveyedMember) -> Value {
    let contact = member.contact.as_ref().ok();
    json!({
        "node": member.listed.id,
        "name": member.listed.name,
        "state": state(member),
        "grpc": contact.map(|it| it.client.endpoint()),
        "problem": problem(member),
        "report": contact.map(|it| json!({
            "role": role(it),
            "term": it.status.raft_term,
            "leader": Some(it.status.leader).filter(|id| *id != 0),
            "commit_index": it.status.raft_index,
            "applied_index": it.status.raft_applied_index,
            "revision": it.header().revision,
            "database_bytes": it.status.db_size,
            "build": it.status.version,
        })),
    })
}

fn print_table(survey: &Survey, health: Health) -> Result<(), Failure> {
    output::line(format!(
        "etcd cluster {}: {} of {} nodes running, {}, {health}",
        survey.cluster,
        survey.contacts().count(),
        survey.members.len(),
        describe_leader(survey),
    ))?;
    let head = [
        "node", "name", "state", "role", "term", "commit", "applied", "size", "version", "endpoint",
    ];
    let mut table = output::table(&head);
    for member in &survey.members {
        let listed = &member.listed;
        let mut row = vec![listed.id.to_string(), listed.name.clone(), state(member).to_owned()];
        if let Ok(contact @ Contact { status, client }) = &member.contact {
            row.extend([
                role(contact).to_owned(),
                status.raft_term.to_string(),
                status.raft_index.to_string(),
                status.raft_applied_index.to_string(),
                short_size(unsigned(status.db_size)),
                status.version.clone(),
                client.endpoint().to_owned(),
            ]);
        }
        row.resize(head.len(), "-".to_owned());
        table.add_row(row.iter().map(output::escaped));
    }
    output::print_table(&mut table)?;
    problems(survey).for_each(output::warn);
    Ok(())
}
