//! Servers whose disks lose the end of their logs. The paper assumes that this never happens.

use std::collections::{BTreeSet, VecDeque};

use kvraft_consensus::raft::{HardState, Message};
use kvraft_consensus::{Config, Consensus, CoreHardState, Input, Role};
use kvraft_types::{Instant, NodeId};

use crate::paper::server::{Server, configuration, pre_vote, request_vote, voters};

/// Servers that exchange messages at once, except those that are down.
struct Group {
    servers: Vec<Server>,
    down: BTreeSet<u64>,
    cuts: Vec<[u64; 2]>,
    loses_entries: bool,
    starts: u64,
}

impl Group {
    /// Returns a group that server 1 leads.
    fn new(size: u64) -> Group {
        let start = |id| {
            let log = vec![configuration(1, 1, voters(1..=size))];
            Server::start(
                Config::new(NodeId(id), id),
                Instant::default(),
                log,
                HardState::default(),
            )
        };
        let servers = (1..=size).map(start).collect();
        let mut group = Group {
            servers,
            down: BTreeSet::new(),
            cuts: Vec::new(),
            loses_entries: false,
            starts: size,
        };
        group.act(1, Server::campaign);
        assert_eq!(group.server(1).role(), Role::Leader);
        group
    }

    fn server(&mut self, id: u64) -> &mut Server {
        &mut self.servers[id as usize - 1]
    }

    fn act(&mut self, id: u64, action: impl FnOnce(&mut Server) -> Vec<(NodeId, Message)>) {
        let mut outboxes = VecDeque::from([(id, action(self.server(id)))]);
        while let Some((from, messages)) = outboxes.pop_front() {
            for (NodeId(to), message) in messages {
                let is_lost = match &message {
                    Message::AppendEntries { entries, .. } => {
                        self.loses_entries && !entries.is_empty()
                    }
                    _ => false,
                };
                let is_cut = self.cuts.contains(&[from, to]) || self.cuts.contains(&[to, from]);
                if !self.down.contains(&to) && !is_lost && !is_cut {
                    outboxes.push_back((to, self.server(to).receive(from, message)));
                }
            }
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 10 {
            for id in 1..=self.servers.len() as u64 {
                if !self.down.contains(&id) {
                    self.act(id, |server| server.elapse(10));
                }
            }
        }
    }

    /// Restarts a server with its first `entries`, and with `hard_state`.
    fn restart(&mut self, id: u64, entries: usize, hard_state: HardState) {
        self.starts += 1;
        let config = Config::new(NodeId(id), self.starts);
        let server = self.server(id);
        *server = Server::start(config, server.now, server.log[..entries].to_vec(), hard_state);
    }

    /// Leaves a server only its first entry, and lets it know that.
    fn lose_end(&mut self, id: u64) {
        self.restart(id, 1, HardState::default().after_loss());
    }

    fn is_recovering(&mut self, id: u64) -> bool {
        self.server(id).raft.recovering().is_some()
    }

    fn leaders(&self) -> Vec<u64> {
        let ids = (1..).zip(&self.servers).filter(|(id, _)| !self.down.contains(id));
        ids.filter(|(_, server)| server.role() == Role::Leader).map(|(id, _)| id).collect()
    }
}

#[test]
fn a_server_that_has_lost_an_entry_elects_nobody_who_lacks_it() {
    let mut group = Group::new(3);
    group.down = [3].into();
    group.act(1, |leader| leader.propose("x"));
    let acknowledged = group.server(1).log[2].clone();
    assert_eq!(group.server(1).commit(), 3);

    group.lose_end(2);
    group.down = [1].into();
    group.run(3_000);
    assert_eq!(group.leaders(), [0; 0]);

    group.down.clear();
    group.run(3_000);
    assert!(!group.is_recovering(2));
    assert!(group.servers.iter().all(|server| server.applied.contains(&acknowledged)));
}

#[test]
fn its_responses_commit_nothing_until_every_voter_has_answered() {
    let mut group = Group::new(5);
    group.lose_end(2);
    group.down = [4, 5].into();
    group.act(1, |leader| leader.propose("x"));
    group.act(1, Server::read);
    group.run(1_000);
    assert_eq!(group.server(2).last(), 3, "it receives the entries");
    assert_eq!(group.server(1).commit(), 2);
    assert_eq!(group.server(1).served, []);

    group.down = [5].into();
    group.run(1_000);
    assert!(group.server(1).commit() >= 3);
    assert_eq!(group.server(2).raft.recovering(), Some([NodeId(5)].into()));

    group.down.clear();
    group.run(1_000);
    assert!(!group.is_recovering(2));
}

#[test]
fn its_own_read_is_not_confirmed_by_a_leader_that_it_has_helped_to_depose() {
    let mut group = Group::new(3);
    group.down = [1].into();
    group.run(3_000);
    assert_eq!(group.leaders().len(), 1);

    group.lose_end(2);
    group.down = [3].into();
    group.run(100);
    assert_eq!((group.leaders(), group.server(2).status().leader), (vec![1], Some(NodeId(1))));
    group.act(2, Server::read);
    assert_eq!(group.server(2).served, []);
}

/// The shortened log names only two voters, so the answer of the deposed leader seems enough.
#[test]
fn its_own_read_is_not_confirmed_after_it_has_lost_a_change_of_the_members() {
    let mut group = Group::new(3);
    group.down = [1].into();
    group.run(3_000);
    let [leader] = group.leaders()[..] else { panic!("there is no leader") };
    group.act(leader, |leader| leader.propose("unknown to server 1"));

    group.server(2).log[0] = configuration(1, 1, voters(1..=2));
    group.lose_end(2);
    group.down = [3].into();
    group.loses_entries = true;
    group.run(100);
    assert_eq!(group.server(2).status().leader, Some(NodeId(1)));
    assert_eq!(group.server(2).raft.recovering(), Some(BTreeSet::new()));
    let sent = group.server(2).read();
    assert!(!sent.iter().any(|(_, message)| matches!(message, Message::ReadIndex { .. })));
}

#[test]
fn a_leader_whose_majority_needs_it_makes_way_for_a_working_majority() {
    let mut group = Group::new(5);
    group.cuts = vec![[3, 4], [3, 5]];
    group.lose_end(3);
    group.run(1_000);
    assert_eq!((group.leaders(), group.is_recovering(3)), (vec![1], true));

    group.cuts.extend([[1, 4], [1, 5]]);
    group.run(3_000);
    let [leader] = group.leaders()[..] else { panic!("there is no leader") };
    group.act(leader, |leader| leader.propose("x"));
    assert_eq!(group.server(leader).commit(), group.server(leader).last());
}

#[test]
fn a_leader_stays_while_it_gives_the_entries_back() {
    let mut group = Group::new(2);
    group.lose_end(2);
    group.loses_entries = true;
    group.run(3_000);
    assert_eq!((group.leaders(), group.server(1).term()), (vec![1], 2));
}

#[test]
fn a_majority_that_has_forgotten_a_term_does_not_revive_the_deposed_leader() {
    let mut group = Group::new(3);
    group.down = [1].into();
    group.run(3_000);
    let [leader] = group.leaders()[..] else { panic!("there is no leader") };
    group.act(leader, |leader| leader.propose("unknown to server 1"));

    group.lose_end(2);
    group.lose_end(3);
    group.down.clear();
    group.run(100);
    assert_eq!(group.leaders(), [1]);
    group.act(1, Server::read);
    group.run(3_000);
    assert!(group.is_recovering(2) && group.is_recovering(3));
    assert_eq!(group.server(1).served, []);
}

#[test]
fn two_of_five_voters_recover_at_once() {
    let mut group = Group::new(5);
    group.lose_end(2);
    group.lose_end(3);
    group.run(1_000);
    assert!(!group.is_recovering(2) && !group.is_recovering(3));
}

#[test]
fn it_does_not_repeat_a_vote_that_only_the_candidate_knows() {
    let mut group = Group::new(5);
    group.down = [1, 3, 4].into();
    group.act(5, |server| server.step(Input::Campaign));
    let term = group.server(5).term();
    assert_eq!(group.server(2).hard_state.voted_for, Some(NodeId(5)));

    group.lose_end(2);
    group.down = [5].into();
    group.run(1_000);
    let mut request = request_vote(term, (9, 2));
    if let Message::RequestVote { transfer, .. } = &mut request {
        *transfer = true;
    }
    let reply = group.server(2).answer(3, request);
    assert!(matches!(reply, Some(Message::RequestVoteReply { granted: false, .. })), "{reply:?}");
}

#[test]
fn a_restart_does_not_end_the_recovery() {
    let mut group = Group::new(3);
    group.lose_end(2);
    group.down = [3].into();
    group.run(200);
    let (entries, hard_state) = (group.server(2).log.len(), group.server(2).hard_state.clone());
    assert_eq!((entries, hard_state.term.0), (2, 2));
    group.restart(2, entries, hard_state);
    let replies = group.server(2).receive(3, pre_vote(9, (9, 2)));
    let is_grant = |it: &Message| matches!(it, Message::PreVoteReply { granted: true, .. });
    assert!(group.is_recovering(2) && !replies.iter().any(|(_, it)| is_grant(it)));
}

#[test]
fn one_of_two_voters_recovers_even_with_the_longer_log() {
    let mut group = Group::new(2);
    group.down = [2].into();
    group.act(1, |leader| leader.propose("uncommitted"));
    group.restart(1, 3, HardState::default().after_loss());
    group.down.clear();
    group.run(3_000);
    assert_eq!(group.leaders(), [2]);
    assert!(!group.is_recovering(1));
}

#[test]
fn one_of_two_voters_recovers_from_the_other() {
    for damaged in [1, 2] {
        let mut group = Group::new(2);
        group.act(1, |leader| leader.propose("x"));
        let acknowledged = group.server(1).log[2].clone();
        group.lose_end(damaged);
        group.run(3_000);
        assert_eq!(group.leaders(), [3 - damaged]);
        assert!(!group.is_recovering(damaged));
        assert!(group.server(damaged).applied.contains(&acknowledged));
    }
}

#[test]
fn one_of_two_voters_asks_again_when_the_leader_has_become_a_candidate() {
    let mut group = Group::new(2);
    group.lose_end(2);
    group.loses_entries = true;
    group.run(100);
    assert_eq!(group.leaders(), [1]);
    group.act(1, |leader| leader.propose("after its answer"));
    group.down = [2].into();
    group.run(3_000);
    assert_eq!(group.leaders(), [0; 0]);

    group.down.clear();
    group.loses_entries = false;
    group.run(3_000);
    assert!(!group.is_recovering(2));
}

#[test]
fn the_leader_reveals_a_loss_that_the_follower_cannot_see() {
    let mut group = Group::new(3);
    let older = group.server(2).hard_state.clone();
    group.act(1, |leader| leader.propose("x"));
    group.restart(2, 2, older);
    assert!(!group.is_recovering(2));

    group.down = [3].into();
    group.run(100);
    assert!(group.is_recovering(2));
    group.down.clear();
    group.run(100);
    assert!(!group.is_recovering(2));
    assert_eq!((group.server(2).last(), group.server(2).term()), (3, 2));
}
