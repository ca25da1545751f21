//! Choice of a step's `follower`, when the step begins.

use super::action::{AdminStep, StepAction};
use kvraft_chaos::follower::{self, SelectsNodes};
use kvraft_chaos::{ClusterView, InvalidFault, NodeSelector};
use kvraft_types::NodeId;

impl StepAction {
    /// Returns the action with the ID of a node in the place of `follower`.
    pub fn with_follower(
        &self,
        view: &ClusterView,
        is_running: impl Fn(NodeId) -> bool,
        is_stopped: impl Fn(NodeId) -> bool,
    ) -> Result<StepAction, InvalidFault> {
        let choose = || match self {
            // A stopped node can be brought back without a leader.
            Self::Admin(AdminStep::Start { .. }) => follower::choose(view, is_stopped),
            _ if view.leader.is_none() => Err(InvalidFault::NoLeader(NodeSelector::Follower)),
            _ => follower::choose(view, is_running),
        };
        let mut action = self.clone();
        match &mut action {
            Self::Fault(spec) if spec.selects_follower() => spec.replace_follower(choose()?)?,
            Self::ClientFault(injection) if injection.selects_follower() => {
                injection.replace_follower(choose()?)?
            }
            Self::Admin(request) => {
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
        Promote { node } | Remove { node } => std::slice::from_mut(node),
        Add { .. } | Snapshot | Compact => &mut [],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spanned::SpannedText;

    fn parse(text: &str) -> StepAction {
        crate::action::parse(SpannedText { text, at: 0 }, &mut Default::default()).unwrap()
    }

    /// Node 2 is stopped, and node 3 is a learner.
    fn chosen(text: &str, leader: Option<u64>) -> Result<StepAction, InvalidFault> {
        let view = ClusterView {
            all: [1, 2, 3, 4, 5].map(NodeId).into(),
            voters: [1, 2, 4, 5].map(NodeId).into(),
            leader: leader.map(NodeId),
            ..ClusterView::default()
        };
        parse(text).with_follower(&view, |node| node.0 != 2, |node| node.0 == 2)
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
