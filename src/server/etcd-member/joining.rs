//! The members that a node without a log is to join.
//!
//! `etcdctl member add` prints the flags with which the operator must start the new member. Under
//! the supervisor, the sidecar finds the same flags by itself, whichever tool has added the member.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::select_ok;
use tokio::task::LocalSet;

use crate::http::fetch;
use crate::peers::{Peers, peer_url};
use crate::status::ListedMember;
use kvraft_config::NodeConfig;
use kvraft_config::etcd::NAME_PREFIX;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the entries of `--initial-cluster` if a peer lists this node as a member that has never
/// started. Starts no thread.
pub fn members_that_expect(config: &NodeConfig, peers: &Peers) -> Result<Option<Vec<String>>> {
    let own_url = peer_url(&config.peer)?;
    let is_own = |member: &ListedMember| member.peer_urls.contains(&own_url);
    let ask = async |peer: SocketAddr| {
        let listed = fetch(peer, "/members", None, TIMEOUT).await?;
        let members: Vec<ListedMember> = serde_json::from_slice(&listed)?;
        ensure!(members.iter().any(|it| is_own(it) && it.name.is_empty()), "it is not expected");
        Ok(members)
    };
    let others = peers.nodes().filter(|node| *node != config.node);
    let questions: Vec<_> =
        others.filter_map(|node| peers.address_of(node)).map(|it| Box::pin(ask(it))).collect();
    if questions.is_empty() {
        return Ok(None);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let Ok((members, _)) = LocalSet::new().block_on(&runtime, select_ok(questions)) else {
        return Ok(None);
    };
    let mut entries = Vec::new();
    for member in &members {
        let name = match member.name.as_str() {
            _ if is_own(member) => format!("{NAME_PREFIX}{}", config.node),
            "" => format!("{:x}", member.id),
            name => name.to_owned(),
        };
        entries.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    Ok(Some(entries))
}
