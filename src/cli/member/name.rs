//! A member as the user names it. etcd's members also have names and hexadecimal IDs.

use crate::connection::{self, parse_node};
use crate::failure::{Exit, Failure};
use crate::{Global, etcd_cluster, etcd_nodes};
use kvraft_config::MAX_NODES;
use kvraft_config::etcd::NAME_PREFIX;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::pb;
use kvraft_etcd_client::survey::Survey;
use kvraft_types::NodeId;

const LEADER: &str = "leader";

/// Number, name or hexadecimal ID of a member, or `leader`.
#[derive(Clone, Debug)]
pub struct MemberName(String);

pub fn parse_name(text: &str) -> Result<MemberName, String> {
    match text.is_empty() || text.parse() == Ok(0_u64) {
        true => {
            Err("expected a node ID (1 or greater), or the name of a member of etcd".to_owned())
        }
        false => Ok(MemberName(text.to_owned())),
    }
}

impl MemberName {
    /// Returns the node of a cluster with a supervisor. The supervisor refuses an unknown number.
    pub async fn among_nodes(
        &self,
        global: &Global,
        supervisor: &SupervisorClient,
    ) -> Result<NodeId, Failure> {
        let status = supervisor.status().await?;
        if self.0 == LEADER {
            let why = "no leader is known: name a node by its ID";
            return status.leader.ok_or_else(|| Failure::new(Exit::NoQuorum, why));
        }
        let number = parse_node(&self.0);
        let unknown = |why| Failure::usage(format!("there is no node {}: {why}", self.0));
        if !connection::local_etcd::is_named(global) {
            return number.map_err(unknown);
        }
        // A member has no name in etcd before its first start.
        if let Some(Ok(node)) = self.0.strip_prefix(NAME_PREFIX).map(parse_node) {
            return Ok(node);
        }
        // etcd's own IDs are random, so none is as small as the number of a node.
        let highest = status.nodes.iter().map(|it| it.node.0).max().unwrap_or_default();
        if let Some(node) = number.ok().filter(|it| it.0 <= highest + u64::from(MAX_NODES)) {
            return Ok(node);
        }
        let members = etcd_nodes::members(global, supervisor).await?;
        etcd_nodes::node_of(global, self.find(members.iter())?)
            .ok_or_else(|| unknown("that member was added at an address of no node".to_owned()))
    }

    /// Returns the ID of a member of an etcd that somebody else runs.
    pub fn among_members(&self, survey: &Survey) -> Result<NodeId, Failure> {
        match self.0 == LEADER {
            true => etcd_cluster::leader(survey),
            false => self.find(survey.members.iter().map(|it| &it.listed)).map(|it| NodeId(it.id)),
        }
    }

    fn find<'a>(
        &self,
        members: impl Iterator<Item = &'a pb::Member> + Clone,
    ) -> Result<&'a pb::Member, Failure> {
        let ids = [self.0.parse().ok(), u64::from_str_radix(&self.0, 16).ok()];
        let is_meant =
            |member: &&pb::Member| member.name == self.0 || ids.contains(&Some(member.id));
        let problem = match members.clone().filter(is_meant).collect::<Vec<_>>()[..] {
            [member] => return Ok(member),
            [] => format!("there is no node {}", self.0),
            _ => format!("several members are called {}, so name one by its ID", self.0),
        };
        let all: Vec<_> = members.map(|it| format!("{:x} {}", it.id, it.name)).collect();
        let all: Vec<_> = all.iter().map(|member| member.trim_end()).collect();
        Err(Failure::usage(format!("{problem}; the nodes are {}", all.join(", "))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_each_form_that_the_list_prints() {
        let member = |id, name: &str| pb::Member { id, name: name.into(), ..Default::default() };
        let members = [member(0xabc, "one"), member(0x1234, "twin"), member(7, "twin")];
        let find = |text| parse_name(text).unwrap().find(members.iter()).map(|it| it.id);
        for (text, id) in [("one", 0xabc), ("abc", 0xabc), ("2748", 0xabc), ("1234", 0x1234)] {
            assert_eq!(find(text).unwrap(), id, "{text}");
        }
        assert!(find("twin").unwrap_err().message.contains("several members"));
        assert!(find("two").unwrap_err().message.contains("the nodes are abc one, 1234 twin"));
    }
}
