//! A server whose own vote is a quorum. The paper does not treat it.

use std::time::Duration;

use kvraft_consensus::raft::HardState;
use kvraft_consensus::{Config, Configuration, Consensus, Input, Lease, Role};
use kvraft_types::{Instant, NodeId};

use crate::paper::server::{Server, configuration, voters};

/// Starts server 1 with a log of these configurations, and lets no time pass.
fn start(configurations: Vec<Configuration>, has_leases: bool) -> Server {
    let lease = has_leases.then_some(Lease { clock_error: Duration::from_millis(5) });
    let mut config = Config::new(NodeId(1), 1);
    config.lease = lease;
    let log = configurations.into_iter().zip(1..).map(|(it, index)| configuration(index, 1, it));
    Server::start(config, Instant::default(), log.collect(), HardState::default())
}

fn leads_at_once(mut server: Server) -> bool {
    let is_due = server.raft.next_deadline() == Some(server.now);
    server.step(Input::Elapsed);
    is_due && server.role() == Role::Leader
}

#[test]
fn a_sole_voter_leads_at_once() {
    let with_learner = Configuration { learners: [NodeId(2)].into(), ..voters([1]) };
    for has_leases in [false, true] {
        assert!(leads_at_once(start(vec![voters([1])], has_leases)));
        assert!(leads_at_once(start(vec![voters([1]), with_learner.clone()], has_leases)));
    }
}

#[test]
fn a_server_that_needs_another_vote_waits_for_its_timeout() {
    let joint = Configuration { outgoing: voters([1, 2]).voters, ..voters([1]) };
    for configuration in [voters([1, 2]), voters([2]), joint] {
        let mut server = start(vec![configuration], false);
        assert_eq!(server.step(Input::Elapsed), []);
        assert_eq!(server.term(), 1);
    }
}

/// Server 2 led the change, and may not know yet that it is committed.
#[test]
fn a_sole_voter_waits_until_the_lease_of_its_former_leader_has_ended() {
    let joint = Configuration { outgoing: voters([1, 2]).voters, ..voters([1]) };
    let log = vec![voters([1, 2]), joint, voters([1])];
    assert!(leads_at_once(start(log.clone(), false)));
    let mut server = start(log, true);
    server.elapse(149);
    assert_eq!(server.role(), Role::Follower);
    server.elapse(1);
    assert_eq!(server.role(), Role::Leader);
}

#[test]
fn a_sole_voter_wins_however_slow_its_disk_is() {
    let mut server = start(vec![voters([1])], false);
    server.slow_disk = true;
    server.step(Input::Elapsed);
    for _ in 0..10 {
        server.elapse(300);
    }
    server.persist();
    assert_eq!((server.role(), server.term()), (Role::Leader, 2));
}
