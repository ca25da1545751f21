//! A node that was down verifies so few signatures that it can catch up with a busy group.

use std::time::Duration;

use kvraft_core_api::Signer;
use kvraft_simplex::keys::Keyring;
use kvraft_simplex::{Block, Message, Statement};
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{LogIndex, NodeId};

use crate::group::{Group, Setup};
use crate::node::{Action, FastScheme};
use crate::script::sign;

const CURRENT: NodeId = NodeId(1);
const LAGGING: NodeId = NodeId(2);

/// Returns a group that has committed a hundred small blocks without [`LAGGING`].
fn group_after_an_outage() -> Group {
    let mut group = Group::new(4, Setup::default());
    group.with(LAGGING, |node, _| node.crash(0));
    for number in 0..100 {
        group.request(CURRENT, Some(format!("x={number}")));
        group.run(Duration::from_secs(1));
    }
    group
}

#[test]
fn small_blocks_are_fetched_in_several_answers() {
    let mut group = group_after_an_outage();
    let newest = group.blocks.last().unwrap().clone();
    group.with(CURRENT, |node, now| {
        node.receive(now, LAGGING, Message::Fetch { from: LogIndex(2), view: newest.view() });
        node.complete_disk_work(now);
        let Some(Action::Sent { message, .. }) = node.actions.last() else { panic!("no answer") };
        let signatures = message.votes().count();
        assert!((100..300).contains(&signatures), "the answer has {signatures} signatures");
    });

    group.with(LAGGING, |node, now| node.start(now));
    group.deliver_all();
    group.with(LAGGING, |node, _| assert_eq!(node.machine.index, newest.last_index()));
}

#[test]
fn only_recent_votes_and_certificates_are_verified() {
    let mut group = group_after_an_outage();
    let messages_about = |block: &Block| {
        let statement = Statement::Notarize { view: block.view(), block: block.hash() };
        let certificate = block.justification().parent.clone().unwrap();
        [Message::Vote(sign(LAGGING, statement)), Message::Certificate(certificate)]
    };
    let old = messages_about(&group.blocks[10]);
    // These can still convict a liar.
    let recent = messages_about(&group.blocks[group.blocks.len() - 5]);

    let mut keys = Keyring::new(CURRENT, FastScheme(CURRENT), EnabledBug::none());
    group.with(CURRENT, |node, _| {
        let core = node.core.as_ref().unwrap();
        let mut is_verified = |message| keys.verify(core, &message, |_| Ok(())).unwrap();
        assert_eq!(old.map(&mut is_verified), [false; 2]);
        assert_eq!(recent.map(&mut is_verified), [true; 2]);
    });
}
