//! `kvctl cluster status` for members that have told their own state.

use serde_json::{Value, json};

use crate::Global;
use crate::common::health;
use crate::common::units::short_size;
use crate::failure::Failure;
use crate::output::{self, Format, Table};
use kvraft_etcd_client::survey::{Contact, Survey, SurveyedMember};
use kvraft_health::HealthReport;
use kvraft_kv::protocol::etcd::unsigned;
use kvraft_supervisor::diagnosis::remedy::Store;
use kvraft_supervisor::diagnosis::{Access, Diagnosis};

fn problem(member: &SurveyedMember) -> Option<String> {
    match &member.contact {
        Ok(contact) => Some(contact.status.errors.join("; ")).filter(|it| !it.is_empty()),
        Err(why) => Some(why.clone()),
    }
}

pub fn describe_leader(survey: &Survey) -> String {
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

pub fn print(global: &Global, survey: &Survey, report: &HealthReport) -> Result<(), Failure> {
    let (leader, term) = survey.leadership();
    match global.output {
        Format::Json => output::json(&json!({
            "engine": "etcd",
            "cluster": survey.cluster,
            "leader": leader,
            "term": term,
            "ready": report.is_ready,
            "health": report.health.as_str(),
            "problems": report.problems,
            "members": report.members,
            "nodes": Vec::from_iter(survey.members.iter().map(node_json)),
        })),
        Format::Name => {
            survey.members.iter().try_for_each(|it| output::line(it.listed.id.to_string()))
        }
        Format::Table => print_table(global, survey, report),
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

fn print_table(global: &Global, survey: &Survey, report: &HealthReport) -> Result<(), Failure> {
    output::line(format!(
        "etcd cluster {}: {} of {} nodes {}, {}, {report}",
        survey.cluster,
        survey.contacts().count(),
        survey.members.len(),
        health::word_for_running(report),
        describe_leader(survey),
    ))?;
    let head = [
        "node", "name", "state", "role", "term", "commit", "applied", "size", "version", "endpoint",
    ];
    let mut table = Table::new(&head).optional(&["applied", "node", "size", "endpoint", "version"]);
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
        table.add_row(row);
    }
    table.print()?;
    let diagnosis = Diagnosis::of_health(report);
    let store = Store::ForeignEtcd(Some(survey));
    health::warn_with(&diagnosis, diagnosis.remedy(&global.kvctl(), store, Access::Endpoints));
    Ok(())
}
