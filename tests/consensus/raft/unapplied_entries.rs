//! Memory of a follower whose state machine is busy, as it is while it installs a snapshot.

use std::collections::VecDeque;

use bytes::Bytes;
use kvraft_consensus::raft::{HardState, Message, Raft};
use kvraft_consensus::{
    Config, Configuration, Consensus, Effect, Entry, Input, Payload, PersistedState,
    SnapshotMetadata,
};
use kvraft_types::{Instant, LogIndex, NodeId, Term};

const NOW: Instant = Instant::from_millis(0);
const TERM: Term = Term(1);
const ENTRY_BYTES: usize = 4096;
const ENTRIES: u64 = 1000;

struct Follower {
    core: Raft,
    /// Entries that the core has delivered.
    delivered: Vec<Entry>,
}

fn command(index: u64) -> Bytes {
    vec![index as u8; ENTRY_BYTES].into()
}

fn entry(index: u64, command: Bytes) -> Entry {
    Entry { index: LogIndex(index), term: TERM, payload: Payload::Command(command) }
}

impl Follower {
    fn new(config: Config) -> Follower {
        let voters = [NodeId(1), NodeId(2)].into();
        let configuration = Configuration { voters, ..Configuration::default() };
        let saved = PersistedState {
            hard_state: HardState { term: TERM, voted_for: None },
            snapshot: SnapshotMetadata { index: LogIndex(1), term: TERM, configuration },
            log_start: (LogIndex(1), TERM),
            configurations: Vec::new(),
            term_runs: Vec::new(),
            last_index: LogIndex(1),
        };
        Follower { core: Raft::recover(NOW, config, saved), delivered: Vec::new() }
    }

    /// Steps the core with a disk that answers at once.
    fn step(&mut self, input: Input<Raft>) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            for effect in self.core.step(NOW, input) {
                match effect {
                    Effect::Persist(write) => inputs.push_back(Input::Persisted { seq: write.seq }),
                    Effect::Apply { entries, .. } => self.delivered.extend(entries),
                    Effect::ReadLog { from, .. } => {
                        let entries = vec![entry(from.0, command(from.0))];
                        inputs.push_back(Input::LogRead { from, entries });
                    }
                    _ => {}
                }
            }
        }
    }
}

#[test]
fn a_follower_holds_few_unapplied_entries_and_later_applies_all() {
    let mut config = Config::new(NodeId(2), 1);
    config.cache_bytes = 4 * ENTRY_BYTES;
    config.max_applying_bytes = 4 * ENTRY_BYTES;
    config.max_uncommitted_bytes = 16 * ENTRY_BYTES;
    let mut follower = Follower::new(config);
    let indexes = 2..2 + ENTRIES;
    let commands: Vec<Bytes> = indexes.clone().map(command).collect();
    for (index, command) in indexes.clone().zip(&commands) {
        let message = Message::AppendEntries {
            term: TERM,
            prev_log_index: LogIndex(index - 1),
            prev_log_term: TERM,
            entries: vec![entry(index, command.clone())],
            leader_commit: LogIndex(index),
            round: 0,
        };
        follower.step(Input::Receive { from: NodeId(1), message });
    }
    let held = commands.iter().filter(|command| !command.is_unique()).count();
    assert!(held <= 4 + 4 + 16, "{held} of {ENTRIES} entries are in memory");

    for index in indexes.clone() {
        follower.step(Input::Applied { index: LogIndex(index) });
    }
    assert!(follower.delivered.into_iter().eq(indexes.map(|index| entry(index, command(index)))));
}
