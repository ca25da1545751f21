//! Members that are dead, and whose data directories are gone.
//!
//! The drill only hides the directories, so that it can give them back. That is safe only while the
//! members are the same:
//!
//! 1. Nodes 2 and 3 lose their disks, and the operator forces a new cluster from node 1.
//! 2. The drill ends, and nodes 2 and 3 start with their old data.
//! 3. They form the old majority, beside the new cluster.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use super::members::{Members, failed};
use crate::drill::cancel;
use crate::drill::hidden_fault::FAULT_OWNER;
use kvraft_chaos::{FaultSpec, Injection, NodeFault, NodeSelector};
use kvraft_config::etcd::{data_directory, has_log};
use kvraft_config::ignore_not_found;
use kvraft_control::{Action, SupervisorClient};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::launch::with_leader;
use kvraft_types::{NodeId, Random};

pub struct LostDisks {
    nodes: BTreeSet<NodeId>,
    /// etcd's IDs of all members before the loss.
    member_ids: BTreeSet<u64>,
    /// Directory with the hidden data.
    hidden: PathBuf,
}

impl LostDisks {
    /// Kills one follower that `random` chooses, or without it all followers, and hides their data.
    /// The supervisor keeps them down for `duration`.
    pub async fn cause(
        members: &Members,
        random: Option<&mut Random>,
        duration: Duration,
    ) -> Result<LostDisks, Failure> {
        let member_ids = member_ids(members).await?;
        let supervisor = members.supervisor().await?;
        let status = supervisor.status().await?;
        let nodes = status.nodes.iter().map(|node| node.node);
        let followers: Vec<_> = nodes.filter(|node| Some(*node) != status.leader).collect();
        // The leader has every acknowledged write, so a correct repair loses none.
        let victims = random.map_or(NodeSelector::Followers, |random| {
            NodeSelector::Node(followers[random.below(followers.len() as u64) as usize])
        });
        let hidden = members.directory.path().join(".lost-disks");
        ignore_not_found(fs::remove_dir_all(&hidden)).map_err(cannot_move)?;
        fs::create_dir(&hidden).map_err(cannot_move)?;
        let mut injection = Injection::new(
            FaultSpec::Node { nodes: vec![victims], fault: NodeFault::Kill },
            FAULT_OWNER.to_owned(),
        );
        injection.duration_millis = Some(duration.as_millis() as u64);
        injection.blind = true;
        let injected = with_leader(&supervisor, || supervisor.inject(&injection, true)).await?;
        let nodes = injected.fault.nodes;
        for node in &nodes {
            let data = data_directory(members.directory.node(*node).path());
            fs::rename(data, hidden.join(node.to_string())).map_err(cannot_move)?;
        }
        Ok(LostDisks { nodes, member_ids, hidden })
    }

    pub fn describe(&self) -> String {
        let nodes: Vec<_> = self.nodes.iter().map(NodeId::to_string).collect();
        format!("the data of node {} is gone", nodes.join(", "))
    }

    /// Deletes the hidden data, after the operator has replaced it.
    pub async fn discard(&self, members: &Members) -> Result<(), Failure> {
        self.end_fault(members, &members.supervisor().await?).await?;
        ignore_not_found(fs::remove_dir_all(&self.hidden)).map_err(cannot_move)
    }

    /// Gives the nodes their data back, unless the operator has changed the members.
    pub async fn undo(&self, members: &Members) -> Result<(), Failure> {
        let supervisor = members.supervisor().await?;
        let empty = self.end_fault(members, &supervisor).await?;
        if empty != self.nodes || member_ids(members).await? != self.member_ids {
            let why = "the repair has begun, so the old data cannot return: finish it";
            return Err(Failure::failed(why));
        }
        for node in &self.nodes {
            // A failed start leaves a directory without a log.
            let data = data_directory(members.directory.node(*node).path());
            ignore_not_found(fs::remove_dir_all(&data)).map_err(cannot_move)?;
            fs::rename(self.hidden.join(node.to_string()), data).map_err(cannot_move)?;
        }
        for node in &self.nodes {
            supervisor.act(Some(*node), Action::Start, true).await?;
        }
        fs::remove_dir(&self.hidden).map_err(cannot_move)
    }

    /// Ends the fault without starting a node that has no data. Returns those nodes.
    async fn end_fault(
        &self,
        members: &Members,
        supervisor: &SupervisorClient,
    ) -> Result<BTreeSet<NodeId>, Failure> {
        let status = supervisor.status().await?;
        let is_empty = |node: &NodeId| !has_log(members.directory.node(*node).path());
        let mut empty = self.nodes.clone();
        empty.retain(|node| status.node(*node).is_some() && is_empty(node));
        for node in &empty {
            supervisor.act(Some(*node), Action::Stop, true).await?;
        }
        cancel(&members.directory.supervisor_address()).await?;
        // A node may have been starting.
        empty.retain(is_empty);
        Ok(empty)
    }
}

async fn member_ids(members: &Members) -> Result<BTreeSet<u64>, Failure> {
    let listed = members.client(&members.status().await?)?.member_list(false).await;
    Ok(listed.map_err(failed)?.iter().map(|member| member.id).collect())
}

fn cannot_move(error: io::Error) -> Failure {
    Failure::failed(format!("cannot move a member's data: {error}"))
}
