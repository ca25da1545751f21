//! A node whose disk has gone back to an earlier state.

use std::time::Duration;

use kvraft_core_api::{Consensus, CoreHardState};
use kvraft_types::NodeId;

use crate::group::{Group, Setup};

const VICTIM: NodeId = NodeId(2);
const OTHER: NodeId = NodeId(4);

/// Returns a group in which [`VICTIM`] has forgotten its votes for some writes that needed them.
fn group_after_a_loss(is_noticed: bool) -> Group {
    let mut group = Group::new(4, Setup::default());
    let mut older = None;
    group.with(VICTIM, |node, _| older = Some(node.disk.clone()));
    group.with(OTHER, |node, _| node.crash(0));
    for number in 0..5 {
        group.request(NodeId(1), Some(format!("x={number}")));
        group.run(Duration::from_secs(2));
    }
    group.with(VICTIM, |node, now| {
        node.crash(0);
        node.disk = older.take().unwrap();
        if is_noticed {
            node.disk.set_hard_state(node.disk.hard_state().after_loss());
        }
        node.start(now);
    });
    group
}

#[test]
fn it_signs_nothing_until_a_quorum_of_the_others_has_moved_on() {
    for is_noticed in [true, false] {
        let mut group = group_after_a_loss(is_noticed);
        let state = |group: &mut Group| {
            let mut state = None;
            group.with(VICTIM, |node, _| {
                let core = node.core.as_ref().unwrap();
                state = Some((core.recovering().is_some(), core.hard_state().statements.len()));
            });
            state.unwrap()
        };
        group.run(Duration::from_secs(5));
        assert_eq!(state(&mut group), (true, 0), "{is_noticed}");

        group.with(OTHER, |node, now| node.start(now));
        group.run(Duration::from_secs(20));
        assert!(!state(&mut group).0);

        group.with(OTHER, |node, _| node.crash(0));
        let before = group.blocks.len();
        group.request(NodeId(1), Some("y=1".to_owned()));
        group.run(Duration::from_secs(5));
        let last = group.blocks[before..].last().unwrap().last_index();
        group.with(VICTIM, |node, _| assert_eq!(node.machine.index, last));
    }
}
