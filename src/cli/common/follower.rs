//! The selector `follower`, which kvctl replaces with the ID of one follower.
//!
//! The other roles name a fixed set of nodes, and the supervisor resolves them. This one is a
//! choice, and depends on the command: `kill` needs a follower that runs, `start` one that does
//! not.

use crate::failure::Failure;
use crate::output::{Progress, WAITING_FOR_LEADER};
use kvraft_control::{State, SupervisorClient};
use kvraft_supervisor::launch;
use kvraft_types::NodeId;

pub const WORD: &str = "follower";

/// Stands for the follower until the cluster is known. It has as many digits as [`WORD`] has
/// letters, so that the positions in a parser's errors stay right.
pub const PLACEHOLDER: NodeId = NodeId(99_999_999);

/// Replaces the word `follower` in a list of nodes or groups, where `-` may be part of a name.
pub fn replace_in_groups(text: &str, node: NodeId) -> String {
    replace(text, ",|/", node)
}

/// Replaces the word `follower` in a list of links.
pub fn replace_in_links(text: &str, node: NodeId) -> String {
    replace(text, ",:-", node)
}

/// Restores the user's word in a message.
pub fn without_placeholder(message: &str) -> String {
    message.replace(&PLACEHOLDER.to_string(), WORD)
}

fn replace(text: &str, separators: &str, node: NodeId) -> String {
    let is_separator = |c: char| c.is_whitespace() || separators.contains(c);
    let mut replaced = String::new();
    for part in text.split_inclusive(is_separator) {
        let word = part.strip_suffix(is_separator).unwrap_or(part);
        match word {
            WORD => replaced.push_str(&format!("{node}{}", &part[word.len()..])),
            _ => replaced.push_str(part),
        }
    }
    replaced
}

/// Returns a follower, if possible one whose process is in the state `preferred`, and then a voter.
/// The lowest ID decides the rest.
pub async fn pick(supervisor: &SupervisorClient, preferred: State) -> Result<NodeId, Failure> {
    let mut status = supervisor.status().await?;
    // A node that is down or paused can be brought back without a leader.
    if status.leader.is_none() && preferred == State::Running {
        let _progress = Progress::spinner(WAITING_FOR_LEADER);
        launch::wait_for_election(supervisor).await;
        status = supervisor.status().await?;
        if status.leader.is_none() {
            return Err(Failure::failed("`follower`: no leader is known; name a node by its ID"));
        }
    }
    let voters = status.view().voters;
    let followers = status.nodes.iter().filter(|it| Some(it.node) != status.leader);
    let best =
        followers.min_by_key(|it| (it.state != preferred, !voters.contains(&it.node), it.node));
    best.map(|it| it.node).ok_or_else(|| Failure::failed("this cluster has no follower"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_word_is_replaced() {
        let groups = "follower,followers|follower-app follower";
        assert_eq!(replace_in_groups(groups, NodeId(4)), "4,followers|follower-app 4");
        assert_eq!(replace_in_groups(groups, PLACEHOLDER).len(), groups.len());
        assert_eq!(replace_in_links("leader:follower,follower-2", NodeId(4)), "leader:4,4-2");
    }
}
