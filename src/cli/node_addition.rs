//! Addition of a node to a cluster of this machine, for `member add` and `cluster recover`.

use std::time::Duration;

use super::connection::{self, local_etcd};
use super::etcd_nodes::{members, node_of};
use super::failure::Failure;
use super::supervisor_call::with_progress;
use super::{Global, etcd_commands, etcd_token, output};
use kvraft_config::etcd::NAME_PREFIX;
use kvraft_control::SupervisorClient;
use kvraft_types::NodeId;

/// Node that has joined a cluster of this machine.
pub struct Added {
    pub node: NodeId,
    /// Commands that do the same with etcd's programs, if it is a member of etcd.
    pub commands: Vec<String>,
}

/// Adds a new node, or finishes adding `node`.
pub async fn add_node(
    global: &Global,
    supervisor: &SupervisorClient,
    node: Option<NodeId>,
    is_learner: bool,
    timeout: Duration,
) -> Result<Added, Failure> {
    let _token = etcd_token::lend(global, supervisor).await?;
    let call = supervisor.member_add(node, is_learner, timeout);
    let node = with_progress(supervisor, "adding a node", call).await?;
    Ok(Added { node, commands: print_addition(global, supervisor, node, is_learner).await })
}

/// Prints and returns the commands with which an operator adds a member as `node` was added.
async fn print_addition(
    global: &Global,
    supervisor: &SupervisorClient,
    node: NodeId,
    is_learner: bool,
) -> Vec<String> {
    let directory = connection::directory(global).ok().filter(|_| local_etcd::is_named(global));
    let Some(start) = directory.and_then(|it| etcd_commands::start_of(&it, node)) else {
        return Vec::new();
    };
    // The member has joined, so a list that fails must not fail the command.
    let members = members(global, supervisor).await.unwrap_or_default();
    let member = members.iter().find(|member| node_of(global, member) == Some(node));
    let id = member.map_or("ID".to_owned(), |member| format!("{:x}", member.id));
    let url = member.map_or("URL".to_owned(), |member| member.peer_ur_ls.join(","));
    let add = format!("etcdctl member add {NAME_PREFIX}{node} --learner --peer-urls={url}");
    let mut commands = vec![add, start];
    commands.extend((!is_learner).then(|| format!("etcdctl member promote {id}")));
    output::note(format!("with etcd's own tools, node {node} is added like this:"));
    commands.iter().for_each(|line| etcd_commands::print(line));
    commands
}
