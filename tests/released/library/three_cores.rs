//! 4: three Raft cores stepped by hand: they elect, replicate an entry, and show how they stand.
//! No process, no disk, no clock.

use std::collections::{BTreeMap, VecDeque};

use kvraft::consensus::raft::{HardState, Raft};
use kvraft::consensus::{
    Config, Configuration, Consensus, Effect, Entry, Input, Payload, Proposal, Role, Saved,
    SnapshotMark,
};
use kvraft::types::{Instant, LogIndex, NodeId, Term, Ticket};

struct Server {
    core: Raft,
    log: Vec<Entry>,
    applied: Vec<Entry>,
}

struct Group {
    now: Instant,
    servers: BTreeMap<NodeId, Server>,
    inputs: VecDeque<(NodeId, Input<Raft>)>,
}

impl Group {
    fn new(size: u64) -> Group {
        let now = Instant::from_millis(0);
        let nodes = (1..=size).map(NodeId);
        let configuration = Configuration { voters: nodes.clone().collect(), ..Default::default() };
        let first = Entry {
            term: Term(1),
            index: LogIndex(1),
            payload: Payload::Configuration(configuration.clone()),
        };
        let server = |id: NodeId| {
            let saved = Saved {
                hard_state: HardState { term: Term(1), voted_for: None },
                snapshot: SnapshotMark::default(),
                log_start: (LogIndex(0), Term(0)),
                configurations: vec![(LogIndex(1), configuration.clone())],
                term_runs: vec![(LogIndex(1), Term(1))],
                last_index: LogIndex(1),
            };
            let core = Raft::recover(now, Config::new(id, 7 + id.0), saved);
            (id, Server { core, log: vec![first.clone()], applied: vec![] })
        };
        Group { now, servers: nodes.map(server).collect(), inputs: VecDeque::new() }
    }

    /// Lets time pass until something wants to happen, and everything happen that follows.
    fn tick(&mut self) {
        let next = self.servers.iter().filter_map(|(id, s)| Some((s.core.next_deadline()?, *id)));
        let (deadline, id) = next.min().expect("some node always has a deadline");
        self.now = self.now.max(deadline);
        self.tell(id, Input::Elapsed);
    }

    fn tell(&mut self, id: NodeId, input: Input<Raft>) {
        self.inputs.push_back((id, input));
        while let Some((id, input)) = self.inputs.pop_front() {
            let server = self.servers.get_mut(&id).unwrap();
            for effect in server.core.step(self.now, input) {
                match effect {
                    Effect::Persist(write) => {
                        if let Some(from) = write.truncate_from {
                            server.log.retain(|entry| entry.index < from);
                        }
                        server.log.extend(write.entries);
                        self.inputs.push_back((id, Input::Persisted { seq: write.seq }));
                    }
                    // What was to be written before is written: nothing needs to wait.
                    Effect::Send { to, message, .. } => {
                        self.inputs.push_back((to, Input::Receive { from: id, message }));
                    }
                    Effect::Apply { entries, .. } => {
                        let index = entries.last().unwrap().index;
                        server.applied.extend(entries);
                        self.inputs.push_back((id, Input::Applied { index }));
                    }
                    Effect::ReadLog { from, to, .. } => {
                        let wanted = |entry: &&Entry| from <= entry.index && entry.index <= to;
                        let entries = server.log.iter().filter(wanted).cloned().collect();
                        self.inputs.push_back((id, Input::LogRead { from, entries }));
                    }
                    Effect::Accepted { ticket, index, term } => {
                        println!("{ticket:?} stands at {index} in term {term}");
                    }
                    other => panic!("not expected here: {other:?}"),
                }
            }
        }
    }

    fn leader(&self) -> Option<NodeId> {
        let leads = |server: &Server| server.core.status().role == Role::Leader;
        self.servers.iter().find(|(_, server)| leads(server)).map(|(id, _)| *id)
    }

    fn print(&self) {
        for (id, server) in &self.servers {
            let s = server.core.status();
            println!(
                "{:?} node {id}: {} in term {}, last {}, committed {}, applied {}",
                self.now.0, s.role, s.term, s.last_index, s.commit_index, s.applied_index
            );
        }
    }
}

#[test]
fn three_cores_elect_and_replicate() {
    let mut group = Group::new(3);
    group.print();
    while group.leader().is_none() {
        group.tick();
    }
    group.print();

    let leader = group.leader().unwrap();
    let proposal = Proposal { ticket: Ticket(1), command: "hello".into() };
    group.tell(leader, Input::Propose(vec![proposal]));
    for _ in 0..10 {
        group.tick(); // a heartbeat tells the others what is committed
    }
    group.print();

    for server in group.servers.values() {
        let last = server.applied.last().expect("the entry is applied everywhere");
        assert_eq!(last.payload, Payload::Command("hello".into()));
        assert_eq!(server.core.status().leader, Some(leader));
    }
}
