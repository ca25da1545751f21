//! Choice of the nodes that a step's roles mean, when the step begins.

use std::collections::BTreeSet;

use super::action::{AdminStep, StepAction};
use super::admin_action::AdminAction;
use crate::follower::{self, SelectsNodes};
use crate::{ClusterView, InvalidFault, NodeSelector, select_nodes};
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

/// Facts about a cluster that decide the roles.
#[derive(Clone, Debug)]
pub struct Roles {
    pub view: ClusterView,
    pub fault_model: FaultModel,
    pub running: BTreeSet<NodeId>,
    pub stopped: BTreeSet<NodeId>,
}

impl Roles {
    fn select(&self, selectors: &[NodeSelector]) -> Result<Vec<NodeId>, String> {
        Ok(select_nodes(&self.view, selectors, self.fault_model)?.into_iter().collect())
    }

    fn select_one(&self, selector: NodeSelector) -> Result<NodeId, String> {
        let first = self.select(&[selector])?.first().copied();
        first.ok_or_else(|| format!("no node matches `{selector}`"))
    }

    pub(crate) fn resolve(&self, request: &AdminStep) -> Result<AdminAction, String> {
        Ok(match request {
            AdminStep::Kill { nodes } => AdminAction::Kill(self.select(nodes)?),
            AdminStep::Restart { nodes } => AdminAction::Restart(self.select(nodes)?),
            AdminStep::Stop { nodes } => AdminAction::Stop(self.select(nodes)?),
            AdminStep::Start { nodes } => AdminAction::Start(self.select(nodes)?),
            AdminStep::Transfer { to } => AdminAction::Transfer {
                from: self.view.leader,
                to: to.map(|node| self.select_one(node)).transpose()?,
            },
            &AdminStep::Add { learner, region } => AdminAction::Add { learner, region },
            AdminStep::Replace { node } => {
                let node = self.select_one(*node)?;
                AdminAction::Replace { node, region: self.view.regions.get(&node).copied() }
            }
            AdminStep::Configure { settings } => AdminAction::Configure(settings.clone()),
            AdminStep::RestartCluster => AdminAction::RestartCluster,
            AdminStep::Backup { file } => AdminAction::Backup(file.clone()),
            AdminStep::Run { command } => AdminAction::Run(command.clone()),
            AdminStep::Promote { node } => AdminAction::Promote(self.select_one(*node)?),
            AdminStep::Remove { node } => AdminAction::Remove(self.select_one(*node)?),
            AdminStep::Snapshot => AdminAction::Snapshot,
            AdminStep::Compact => {
                AdminAction::Compact { node: self.select_one(NodeSelector::Leader)?, keep: 0 }
            }
            AdminStep::Defragment { nodes } => AdminAction::Defragment(self.select(nodes)?),
        })
    }

    /// Returns the action with the ID of a node in the place of `follower`.
    pub(crate) fn choose_follower(&self, action: &StepAction) -> Result<StepAction, InvalidFault> {
        let among = |nodes: &BTreeSet<_>| follower::choose(&self.view, |id| nodes.contains(&id));
        let choose = || match action {
            // A stopped node can be brought back without a leader.
            StepAction::Admin(AdminStep::Start { .. }) => among(&self.stopped),
            _ if self.view.leader.is_none() => Err(InvalidFault::NoLeader(NodeSelector::Follower)),
            _ => among(&self.running),
        };
        let mut action = action.clone();
        match &mut action {
            StepAction::Fault(spec) if spec.selects_follower() => {
                spec.replace_follower(choose()?)?
            }
            StepAction::ClientFault(injection) if injection.selects_follower() => {
                injection.replace_follower(choose()?)?
            }
            StepAction::Admin(request) => {
                let selectors = selectors_of(request);
                if selectors.contains(&NodeSelector::Follower) {
                    follower::replace(selectors, choose()?)?;
                }
            }
            _ => {}
        }
        Ok(action)
    }
}

fn selectors_of(request: &mut AdminStep) -> &mut [NodeSelector] {
    use AdminStep::*;
    match request {
        Kill { nodes }
        | Restart { nodes }
        | Stop { nodes }
        | Start { nodes }
        | Defragment { nodes } => nodes,
        Transfer { to } => to.as_mut_slice(),
        Promote { node } | Remove { node } | Replace { node } => std::slice::from_mut(node),
        Add { .. }
        | Snapshot
        | Compact
        | Configure { .. }
        | RestartCluster
        | Backup { .. }
        | Run { .. } => &mut [],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::spanned::SpannedText;

    fn parse(text: &str) -> StepAction {
        crate::scenario::action::parse(SpannedText { text, at: 0 }, &mut Default::default())
            .unwrap()
    }

    impl Roles {
        /// Node 2 is stopped, and node 3 is a learner.
        pub(crate) fn of_five_nodes(leader: Option<u64>) -> Roles {
            Roles {
                view: ClusterView {
                    all: [1, 2, 3, 4, 5].map(NodeId).into(),
                    voters: [1, 2, 4, 5].map(NodeId).into(),
                    leader: leader.map(NodeId),
                    ..ClusterView::default()
                },
                fault_model: FaultModel::Crash,
                running: [1, 3, 4, 5].map(NodeId).into(),
                stopped: [NodeId(2)].into(),
            }
        }
    }

    fn chosen(text: &str, leader: Option<u64>) -> Result<StepAction, InvalidFault> {
        Roles::of_five_nodes(leader).choose_follower(&parse(text))
    }

    #[test]
    fn the_follower_is_the_first_running_voter_that_does_not_lead() {
        for text in [
            "isolate follower",
            "partition leader,follower|2",
            "partition follower,1,app|2",
            "one-way leader follower",
            "bridge follower",
            "cut leader:follower,follower-5",
            "client cut app --nodes follower,1",
            "node stop follower",
            "leader transfer follower",
            "member remove follower",
        ] {
            assert_eq!(chosen(text, Some(1)), Ok(parse(&text.replace("follower", "4"))), "{text}");
        }
    }

    #[test]
    fn only_a_start_needs_no_leader() {
        assert_eq!(chosen("node start follower", None), Ok(parse("node start 2")));
        assert_eq!(
            chosen("kill follower", None),
            Err(InvalidFault::NoLeader(NodeSelector::Follower))
        );
    }

    #[test]
    fn a_follower_that_is_also_named_by_its_id_is_refused() {
        let refusal = |text| chosen(text, Some(1)).unwrap_err();
        assert_eq!(refusal("kill follower,4"), InvalidFault::FollowerListedTwice(NodeId(4)));
        assert_eq!(refusal("cut 4:follower"), InvalidFault::FollowerLinkedToItself(NodeId(4)));
    }
}
