//! Estimates by replicas of what their cluster has committed. A node that lacks much of that is not
//! ready.

use std::time::Duration;

use kvraft_core_api::GroupCommit;
use kvraft_types::{LogIndex, NodeId};

use crate::replica::world::{TestResult, World};

fn commit(world: &World, id: NodeId) -> Option<GroupCommit> {
    world.replica(id)?.group_commit()
}

fn committed(world: &World, id: NodeId) -> LogIndex {
    world.status(id).map(|status| status.consensus.commit_index).unwrap_or_default()
}

/// A follower that learns the commit index but receives no entries must not believe that it has
/// them all.
#[test]
fn a_follower_without_the_log_knows_how_much_it_lacks() -> TestResult {
    let mut world = World::new(3, 1)?;
    let leader = world.leader()?;
    let follower = NodeId(leader.0 % 3 + 1);
    world.script().lose_entries_to = Some(follower);
    world.write(100)?;
    world.idle(Duration::from_millis(200))?;
    let group = committed(&world, leader);
    assert!(committed(&world, follower) + 50 < group, "it lacks much of the log");
    assert_eq!(commit(&world, follower).map(|commit| commit.index), Some(group));
    Ok(())
}

/// This holds from the leader's first message on, whether it compares the logs or sends a snapshot.
#[test]
fn a_restarted_follower_never_underestimates_the_group_commit_index() -> TestResult {
    for seed in 0..20 {
        let mut world = World::new(3, seed)?;
        let leader = world.leader()?;
        let follower = NodeId(leader.0 % 3 + 1);
        world.write(20)?;
        world.crash(follower)?;
        world.write(100)?;
        let group = committed(&world, leader);
        world.start(follower)?;
        let mut was_behind = false;
        let deadline = world.now() + Duration::from_secs(5);
        while committed(&world, follower) < group {
            assert!(world.step(deadline)?, "seed {seed}: the follower does not catch up");
            let follows = world.status(follower).and_then(|it| it.consensus.leader);
            let Some(commit) = commit(&world, follower).filter(|_| follows.is_some()) else {
                continue;
            };
            assert!(
                commit.index >= group || !commit.is_of_this_term,
                "seed {seed}: {commit:?} of {group}"
            );
            was_behind |= committed(&world, follower) < group;
        }
        assert!(was_behind, "seed {seed}: no update arrived in between");
    }
    Ok(())
}
