//! `kvctl member` for an etcd. The operator starts and stops its processes.

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Add, ChangeOutput, Member, POLL_INTERVAL, Promote, Remove, print, seconds};
use crate::Global;
use crate::cluster::etcd::state;
use crate::etcd_cluster::{self, EtcdCluster, unsupported, voter, with_timeout};
use crate::failure::{CommandResult, Exit, Failure};
use crate::node::NodeTarget;
use crate::output::{self, Format, Progress};
use kvraft_etcd_client::pb;
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_types::NodeId;

pub async fn run(global: &Global, etcd: &EtcdCluster, command: Member) -> CommandResult {
    let (began, survey) = (Instant::now(), etcd.survey().await?);
    let (action, role, changed) = match command {
        Member::List(_) => return list(global, &survey).map(|()| 0),
        Member::Retain(_) => return Err(unsupported("`member retain`")),
        Member::Add(command) => ("add", Some("learner"), add(&survey, command).await),
        Member::Promote(command) => ("promote", Some("voter"), promote(&survey, command).await),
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
    let progress = Progress::spinner("adding a learner");
    let client = with_timeout(&voter(survey, None)?.client, command.timeout);
    let request = pb::MemberAddRequest { peer_ur_ls: vec![url.clone()], is_learner: true };
    let added = client.member_add(request).await?;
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

async fn promote(survey: &Survey, Promote { node, timeout }: Promote) -> Result<NodeId, Failure> {
    etcd_cluster::member(survey, node)?;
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
    let node = match command.node {
        NodeTarget::Node(node) => node,
        NodeTarget::Leader => etcd_cluster::leader(survey)?,
    };
    let member = etcd_cluster::member(survey, node)?;
    let _progress = Progress::spinner(format!("removing node {node}"));
    // The removed member may stop before it answers, so another one gets the request.
    let other = voter(survey, Some(node))?;
    if let Some(leader) = member.contact.as_ref().ok().filter(|it| it.leads()) {
        with_timeout(&leader.client, command.timeout).move_leader(other.node()).await?;
    }
    with_timeout(&other.client, command.timeout).member_remove(node).await?;
    Ok(node)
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
