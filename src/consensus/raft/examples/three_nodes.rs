use std::collections::{BTreeMap, VecDeque};

use kvraft_consensus::raft::{HardState, Raft};
use kvraft_consensus::types::{Instant, LogIndex, NodeId, RequestId, Term};
use kvraft_consensus::{
    Config, Configuration, Consensus, Effect, Input, Payload, PersistedState, Proposal,
    SnapshotMetadata,
};

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Starts a core from an empty snapshot that lists the voters.
fn start(id: NodeId) -> Raft {
    let (index, term) = (LogIndex(1), Term(1));
    let configuration = Configuration { voters: NODES.into(), ..Default::default() };
    let state = PersistedState {
        hard_state: HardState { term, voted_for: None },
        snapshot: SnapshotMetadata { index, term, configuration },
        log_start: (index, term),
        last_index: index,
        configurations: Vec::new(),
        term_runs: Vec::new(),
    };
    Raft::recover(Instant::default(), Config::new(id, id.0), state)
}

/// Delivers one input and all that it causes. Returns how often a command was applied.
fn drive(cores: &mut BTreeMap<NodeId, Raft>, now: Instant, first: (NodeId, Input<Raft>)) -> usize {
    let (mut inputs, mut applied) = (VecDeque::from([first]), 0);
    while let Some((id, input)) = inputs.pop_front() {
        for effect in cores.get_mut(&id).unwrap().step(now, input) {
            inputs.push_back(match effect {
                // A real driver writes and syncs first.
                Effect::Persist(write) => (id, Input::Persisted { seq: write.seq }),
                // A real driver holds the message until the write `after` is durable.
                Effect::Send { to, message, .. } => (to, Input::Receive { from: id, message }),
                Effect::Apply { entries, .. } => {
                    for entry in &entries {
                        if let Payload::Command(command) = &entry.payload {
                            println!("node {id} applies {command:?} at index {}", entry.index);
                            applied += 1;
                        }
                    }
                    (id, Input::Applied { index: entries.last().unwrap().index })
                }
                Effect::Accepted { .. } => continue,
                other => panic!("this example has no faults, reads or snapshots: {other:?}"),
            });
        }
    }
    applied
}

fn main() {
    let mut cores = BTreeMap::from(NODES.map(|id| (id, start(id))));
    // The node whose election timeout expires first becomes the leader.
    let deadlines = cores.iter().filter_map(|(id, core)| Some((core.next_deadline()?, *id)));
    let (now, leader) = deadlines.min().unwrap();
    drive(&mut cores, now, (leader, Input::Elapsed));
    println!("node {leader} leads term {}", cores[&leader].status().term);

    let proposal = Proposal { ticket: RequestId(1), command: "hello".into() };
    let mut applied = drive(&mut cores, now, (leader, Input::Propose(vec![proposal])));
    // The leader's next message tells the followers that the entry is committed.
    let later = cores[&leader].next_deadline().unwrap();
    applied += drive(&mut cores, later, (leader, Input::Elapsed));
    assert_eq!(applied, NODES.len());
}
