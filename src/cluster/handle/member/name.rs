//! A member as the user names it. etcd's members also have names and hexadecimal IDs.

use std::str::FromStr;

use super::etcd_nodes;
use crate::{ClusterHandle, Kind, etcd_cluster};
use kvraft_config::MAX_NODES;
use kvraft_config::etcd::NAME_PREFIX;
use kvraft_control::{ClusterStatus, SupervisorClient};
use kvraft_etcd_client::pb;
use kvraft_etcd_client::survey::Survey;
use kvraft_supervisor::failure::Failure;
use kvraft_types::NodeId;

const LEADER: &str = "leader";

/// Number, name or hexadecimal ID of a member, its region, or `leader`.
#[derive(Clone, Debug)]
pub struct MemberName(String);

#[derive(Debug, thiserror::Error)]
#[error("expected a node ID (1 or greater), or the name of a member of etcd")]
pub struct InvalidName;

impl FromStr for MemberName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<MemberName, InvalidName> {
        if text.is_empty() || text.parse() == Ok(0_u64) {
            return Err(InvalidName);
        }
        Ok(MemberName(text.to_owned()))
    }
}

fn node_number(text: &str) -> Option<NodeId> {
    text.parse().ok().filter(|number| *number > 0).map(NodeId)
}

impl MemberName {
    /// Returns the nodes of the region with this name.
    pub(super) fn region_nodes(&self, status: &ClusterStatus) -> Vec<NodeId> {
        let placed = status.network.nodes.iter();
        placed.filter(|(_, region)| self.0.parse() == Ok(**region)).map(|(node, _)| *node).collect()
    }

    /// Returns the node of a cluster with a supervisor. The supervisor refuses an unknown number.
    pub(super) async fn among_nodes(
        &self,
        cluster: &ClusterHandle,
        supervisor: &SupervisorClient,
    ) -> Result<NodeId, Failure> {
        let status = supervisor.status().await?;
        if self.0 == LEADER {
            return status
                .leader
                .ok_or_else(|| Failure::no_quorum("no leader is known: name a node by its ID"));
        }
        match self.region_nodes(&status)[..] {
            [] => {}
            [node] => return Ok(node),
            [first, ..] => {
                let problem = format!("{} has several nodes: name one, such as {first}", self.0);
                return Err(Failure::usage(problem));
            }
        }
        let unknown = |why| Failure::usage(format!("there is no node {}: {why}", self.0));
        let number = node_number(&self.0);
        if !matches!(cluster.kind, Kind::LocalEtcd) {
            return number.ok_or_else(|| unknown("a node ID must be a number, 1 or greater"));
        }
        // A member has no name in etcd before its first start.
        if let Some(node) = self.0.strip_prefix(NAME_PREFIX).and_then(node_number) {
            return Ok(node);
        }
        // etcd's own IDs are random, so none is as small as the number of a node.
        let highest = status.nodes.iter().map(|it| it.node.0).max().unwrap_or_default();
        if let Some(node) = number.filter(|it| it.0 <= highest + u64::from(MAX_NODES)) {
            return Ok(node);
        }
        let members = etcd_nodes::members(cluster, supervisor).await?;
        let node = etcd_nodes::node_of(cluster, self.find(members.iter())?);
        node.ok_or_else(|| unknown("that member was added at an address of no node"))
    }

    /// Returns the ID of a member of an etcd that somebody else runs.
    pub(super) fn among_members(&self, survey: &Survey) -> Result<NodeId, Failure> {
        if self.0 == LEADER {
            return etcd_cluster::leader(survey);
        }
        Ok(NodeId(self.find(survey.members.iter().map(|it| &it.listed))?.id))
    }

    fn find<'a>(
        &self,
        members: impl Iterator<Item = &'a pb::Member> + Clone,
    ) -> Result<&'a pb::Member, Failure> {
        let ids = [self.0.parse().ok(), u64::from_str_radix(&self.0, 16).ok()];
        let is_meant =
            |member: &&pb::Member| member.name == self.0 || ids.contains(&Some(member.id));
        let meant: Vec<_> = members.clone().filter(is_meant).collect();
        if let [member] = meant[..] {
            return Ok(member);
        }
        let name = &self.0;
        let problem = match meant.is_empty() {
            true => format!("there is no node {name}"),
            false => format!("several members are called {name}, so name one by its ID"),
        };
        // A member that has never run has no name.
        let label =
            |member: &pb::Member| format!("{:x} {}", member.id, member.name).trim_end().to_owned();
        let all = Vec::from_iter(members.map(label)).join(", ");
        Err(Failure::usage(format!("{problem}; the nodes are {all}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_each_form_that_the_list_prints() {
        let member = |id, name: &str| pb::Member { id, name: name.into(), ..Default::default() };
        let members = [member(0xabc, "one"), member(0x1234, "twin"), member(7, "twin")];
        let find = |text| MemberName::from_str(text).unwrap().find(members.iter()).map(|it| it.id);
        for (text, id) in [("one", 0xabc), ("abc", 0xabc), ("2748", 0xabc), ("1234", 0x1234)] {
            assert_eq!(find(text).unwrap(), id, "{text}");
        }
        assert!(find("twin").unwrap_err().to_string().contains("several members"));
        assert!(find("two").unwrap_err().to_string().contains("the nodes are abc one, 1234 twin"));
    }
}
