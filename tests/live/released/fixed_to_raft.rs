//! Items that are generic over the core need no type argument under their released paths.

#![allow(deprecated)]

use std::rc::Rc;

use kvraft::consensus::raft::{HardState, Message};
use kvraft::node::desk::{Desk, DeskLimits};
use kvraft::node::inbox::Inbox;
use kvraft::node::outgoing::{Measured, Outgoing};
use kvraft::node::sender::PeerLink;
use kvraft::replica::PeerMessage;
use kvraft::sim::properties::Properties;
use kvraft::sim::properties::mirror::Log;
use kvraft::sim::world::World;
use kvraft::sim::{Coverage, Plan, Seen, draw, words};
use kvraft::types::{NodeId, Term};

#[test]
fn parts_of_a_node_are_inferred() {
    let inbox = Rc::new(Inbox::default());
    assert_eq!(Desk::new(inbox.clone(), DeskLimits::default()).waiting(), 0);
    assert!(inbox.pop().is_none());
    assert!(Outgoing::default().is_empty());
    let link = PeerLink::default();
    link.push(Measured::from(PeerMessage::Supports { version: 1 }));
    let size = kvraft::rpc::peer::size(&PeerMessage::Supports { version: 1 });
    assert_eq!(link.queued_bytes(), size);
}

#[test]
fn parts_of_the_simulator_are_inferred() {
    assert_eq!(World::new(draw(1, &Plan::default()), false).unwrap().steps, 0);
    assert_eq!(Properties::new(true).hands_over(NodeId(1), NodeId(2)), Ok(()));
    assert_eq!(Log::default().hard, HardState::default());
    assert!(!words::is_worth_telling(&PeerMessage::Supports { version: 1 }));
    let mut coverage = Coverage::default();
    coverage.count_message(&Message::TimeoutNow { term: Term(1) });
    assert_eq!(coverage.of(Seen::TransferBegun), 1);
}
