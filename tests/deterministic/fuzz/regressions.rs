//! Regression tests for bugs that the fuzzer has found in the core.

use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{
    Config, Configuration, Consensus, Effect, Input, PersistedState, Role, SnapshotMetadata,
};
use kvraft_types::{Instant, LogIndex, NodeId, Term};

/// 1. Node 2 sends node 1 the last part of a snapshot of entry 9. Node 1's disk begins to write it.
/// 2. Node 1 becomes a candidate. Node 3 votes for it, although node 3 has entry 9 and node 1 does
///    not. No correct member does that.
/// 3. The snapshot is complete. Node 1 is the leader, and must not replace its log with the
///    snapshot of an earlier leader.
#[test]
fn a_leader_installs_no_snapshot() {
    let now = Instant::from_millis(1000);
    let voters = [NodeId(1), NodeId(2), NodeId(3)].into();
    let configuration = Configuration { voters, ..Configuration::default() };
    let saved = PersistedState {
        configurations: vec![(LogIndex(1), configuration.clone())],
        term_runs: vec![(LogIndex(1), Term(1))],
        last_index: LogIndex(1),
        hard_state: Default::default(),
        snapshot: Default::default(),
        log_start: Default::default(),
    };
    let mut raft = Raft::recover(now, Config::new(NodeId(1), 7), saved);
    let mut feed = |input: Input<Raft>| {
        let before = raft.checkpoint();
        let effects = raft.step(now, input);
        raft.assert_invariants(&before);
        let write = effects.iter().find_map(|effect| match effect {
            Effect::Persist(write) => Some(write.seq),
            _ => None,
        });
        if let Some(seq) = write {
            raft.step(now, Input::Persisted { seq });
        }
        (raft.status(), effects)
    };
    let (index, snapshot_term) = (LogIndex(9), Term(2));
    let part = Message::InstallSnapshot {
        term: Term(2),
        snapshot_index: index,
        snapshot_term,
        offset: 0,
        data: bytes::Bytes::from_static(b"all"),
        done: true,
    };
    let (_, effects) = feed(Input::Receive { from: NodeId(2), message: part });
    assert!(effects.iter().any(|effect| matches!(effect, Effect::WriteSnapshot { .. })));
    feed(Input::Campaign);
    let vote = Message::RequestVoteReply { term: Term(3), granted: true };
    let (status, _) = feed(Input::Receive { from: NodeId(3), message: vote });
    assert_eq!((status.role, status.last_index), (Role::Leader, LogIndex(2)));

    let snapshot = SnapshotMetadata { index, term: snapshot_term, configuration };
    let (status, effects) = feed(Input::SnapshotReceived { snapshot });
    assert_eq!((status.role, status.last_index), (Role::Leader, LogIndex(2)));
    assert_eq!(effects, []);
}
