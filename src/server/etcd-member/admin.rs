//! Leadership transfers and changes of the members, through etcd's JSON gateway.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use crate::http::fetch_as;
use crate::peers::peer_url;
use crate::status::Member;
use crate::token::{lent_token, operator_token};
use kvraft_control::NOT_ALLOWED;
use kvraft_core_api::MembershipChange::{self, AddLearner, Promote, Remove};
use kvraft_kv::protocol::AdminResult;
use kvraft_types::NodeId;

/// Endings of etcd's refusals that concern the user.
const DENIALS: [&str; 3] = ["user name is empty", "permission denied", "invalid auth token"];

pub async fn transfer(member: &Member, to: Option<NodeId>, limit: Duration) -> Result<AdminResult> {
    let status = member.status(&*member.observe().await?);
    let voters = status.peers.iter().filter(|it| status.voters.contains(&it.node));
    let best = voters.max_by_key(|it| (it.state == "replicate", it.match_index));
    let to = to.or(best.map(|it| it.node)).context("no other voter follows this node")?;
    let request = json!({ "targetID": id_of(member, to).await? });
    call(member, "/v3/maintenance/transfer-leadership", request, limit).await
}

pub async fn change(
    member: &Member,
    changes: &[MembershipChange],
    limit: Duration,
) -> Result<AdminResult> {
    let (verb, request) = match changes {
        // etcd promotes no learner by itself, so the supervisor asks for that later.
        [AddLearner { address, .. }] | [AddLearner { address, .. }, Promote { .. }] => {
            ("add", json!({ "peerURLs": [peer_url(&address.parse()?)?], "isLearner": true }))
        }
        [Promote { node }] => ("promote", json!({ "ID": id_of(member, *node).await? })),
        [Remove { node }] => ("remove", json!({ "ID": id_of(member, *node).await? })),
        _ => bail!("{NOT_ALLOWED}etcd can only add, promote or remove one member at a time"),
    };
    call(member, &format!("/v3/cluster/member/{verb}"), request, limit).await
}

async fn id_of(member: &Member, node: NodeId) -> Result<String> {
    let id = member.observe().await?.members.get(&node).map(|it| it.id.to_string());
    id.with_context(|| format!("node {node} is not a member"))
}

async fn call(member: &Member, path: &str, request: Value, limit: Duration) -> Result<AdminResult> {
    let directory = &member.peers.directory;
    let token = match lent_token(directory.path()) {
        None => operator_token(directory, member.client, limit).await,
        lent => lent,
    };
    let answer = fetch_as(token.as_deref(), member.client, path, Some(request), limit).await?;
    Ok(match serde_json::from_slice::<Value>(&answer)?["message"].as_str() {
        None => AdminResult::Done("done".to_owned()),
        Some(why) if DENIALS.iter().any(|denial| why.ends_with(denial)) => bail!(
            "{NOT_ALLOWED}etcd allows this only to a user with the role root ({why}): run the \
             command with --user NAME"
        ),
        Some(why) if why.contains("timed out") => AdminResult::Unknown(why.to_owned()),
        Some(why) => AdminResult::Refused { leader: None, message: why.to_owned() },
    })
}
