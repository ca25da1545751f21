//! Names of nodes, such as `leader` and `1,2`, as `kvctl` reads them.

use kvraft_types::NodeId;

/// State of the cluster on which the meaning of a command depends.
#[derive(Clone)]
pub struct Situation {
    /// Leader of the latest term.
    pub leader: Option<NodeId>,
    /// First follower that is up.
    pub follower: Option<NodeId>,
    pub all: Vec<NodeId>,
    pub voters: Vec<NodeId>,
    pub down: Vec<NodeId>,
    pub has_network_fault: bool,
}

impl Situation {
    /// Returns the numbers of the nodes in a list, such as `leader,2`. Unknown words stay, so that
    /// the command reports them.
    pub fn select(&self, list: &str) -> Result<Vec<String>, String> {
        let mut selected = Vec::new();
        for name in list.split(',') {
            match self.role(name) {
                Some(nodes) if nodes.is_empty() => {
                    return Err(format!("there is no {name} now; name a node by its number"));
                }
                Some(nodes) => selected.extend(nodes.iter().map(NodeId::to_string)),
                None => selected.push(name.to_owned()),
            }
        }
        Ok(selected)
    }

    /// Returns a list with numbers in place of roles.
    pub fn resolve(&self, list: &str) -> Result<String, String> {
        Ok(self.select(list)?.join(","))
    }

    fn role(&self, name: &str) -> Option<Vec<NodeId>> {
        let all_but =
            |nodes: &[NodeId]| self.all.iter().copied().filter(|id| !nodes.contains(id)).collect();
        Some(match name {
            "leader" => Vec::from_iter(self.leader),
            "follower" => Vec::from_iter(self.follower),
            "followers" => all_but(self.leader.as_slice()),
            "majority" => self.majority(),
            "minority" => all_but(&self.majority()),
            "all" => self.all.clone(),
            _ => return None,
        })
    }

    /// Returns the smallest majority of the voters: the leader, and then the lowest numbers.
    fn majority(&self) -> Vec<NodeId> {
        let mut voters = self.voters.clone();
        voters.sort_by_key(|id| Some(*id) != self.leader);
        voters.truncate(self.voters.len() / 2 + 1);
        voters.sort();
        voters
    }
}
