//! Section 7: log compaction.

use bytes::Bytes;
use kvraft_consensus::raft::{Message, SnapshotResult};
use kvraft_consensus::{Effect, Input, SnapshotChunk, SnapshotMetadata};
use kvraft_types::{LogIndex, NodeId, Term};

use crate::paper::server::{Server, append, entry, is_match, matched, voters};

fn part(term: u64, position: (u64, u64), offset: u64, data: &[u8], done: bool) -> Message {
    Message::InstallSnapshot {
        term: Term(term),
        snapshot_index: LogIndex(position.0),
        snapshot_term: Term(position.1),
        offset,
        data: Bytes::copy_from_slice(data),
        done,
    }
}

fn mark(index: u64, term: u64) -> SnapshotMetadata {
    SnapshotMetadata { index: LogIndex(index), term: Term(term), configuration: voters(1..=3) }
}

fn reports_installed(sent: &[(NodeId, Message)]) -> bool {
    let installed = |message: &Message| {
        matches!(message, Message::InstallSnapshotReply { result: SnapshotResult::Installed, .. })
    };
    sent.iter().any(|(_, message)| installed(message))
}

/// "Each server takes snapshots independently, covering just the committed entries in its log";
/// "once a server completes writing a snapshot, it may delete all log entries up through the last
/// included index". (This core can keep some of them: `keep_entries`.)
#[test]
fn a_follower_takes_its_own_snapshot_and_discards_entries() {
    let mut server = Server::keeping(0, &[2, 2, 2]);
    server.receive(2, append(2, (4, 2), vec![], 3));
    server.step(Input::SnapshotSaved { index: LogIndex(3) });
    assert_eq!(server.others, [Effect::Compact { to: LogIndex(3) }]);
    let status = server.status();
    assert_eq!((status.first_index, status.snapshot_index), (LogIndex(4), LogIndex(3)));
    // The last included term is remembered "to support the AppendEntries consistency check".
    assert!(is_match(server.answer(2, append(2, (3, 2), vec![entry(4, 2)], 3)), 4));

    let mut tail = Server::keeping(1, &[2, 2, 2]);
    tail.receive(2, append(2, (4, 2), vec![], 3));
    tail.step(Input::SnapshotSaved { index: LogIndex(3) });
    assert_eq!(tail.status().first_index, LogIndex(3), "one of the entries that it covers");
}

/// "The leader must occasionally send snapshots to followers that lag behind": "when the leader has
/// already discarded the next log entry that it needs to send".
#[test]
fn a_leader_sends_a_snapshot_instead_of_discarded_entries() {
    let mut server = Server::keeping(0, &[]);
    server.lead_with(2);
    server.step(Input::SnapshotSaved { index: LogIndex(2) });
    server.others.clear();
    let term = server.term();
    // Server 3 reports that its log is empty.
    let result = kvraft_consensus::raft::AppendResult::Conflict {
        rejected: LogIndex(1),
        term: Term(0),
        index: LogIndex(1),
    };
    server.receive(3, Message::AppendEntriesReply { term: Term(term), round: 0, result });
    let asked = server.others.iter().find_map(|effect| match effect {
        Effect::ReadSnapshot { to, index, offset, .. } => Some((*to, *index, *offset)),
        _ => None,
    });
    assert_eq!(asked, Some((NodeId(3), LogIndex(2), 0)), "{:?}", server.others);
    let chunk = Some(SnapshotChunk { data: b"half"[..].into(), done: false });
    let (to, index) = (NodeId(3), LogIndex(2));
    let sent = server.step(Input::SnapshotRead { to, index, offset: 0, chunk });
    assert_eq!(sent, [(NodeId(3), part(term, (2, term), 0, b"half", false))]);
}

/// Figure 13, steps 2 to 4: chunks are written at their offsets, in order and without gaps.
#[test]
fn snapshot_chunks_are_accepted_only_in_order() {
    let mut server = Server::keeping(0, &[]);
    let has = |server: &mut Server, message| match server.answer(2, message) {
        Some(Message::InstallSnapshotReply {
            result: SnapshotResult::Received { bytes }, ..
        }) => Some(bytes),
        _ => None,
    };
    assert_eq!(has(&mut server, part(3, (9, 2), 4, b"late", false)), Some(0));
    server.receive(2, part(3, (9, 2), 0, b"half", false));
    let written = matches!(server.others[..], [Effect::WriteSnapshot { offset: 0, .. }]);
    assert!(written, "{:?}", server.others);
    server.step(Input::SnapshotWritten { index: LogIndex(9), bytes: 4 });
    assert_eq!(has(&mut server, part(3, (9, 2), 8, b"far ", true)), Some(4));
}

/// Figure 13, steps 7 and 8: "discard the entire log", "reset state machine using snapshot contents
/// (and load snapshot's cluster configuration)". The response waits for the disk.
#[test]
fn a_snapshot_replaces_a_log_that_does_not_hold_its_last_entry() {
    let mut server = Server::keeping(0, &[2, 2]);
    server.receive(2, part(3, (9, 3), 0, b"state", true));
    server.slow_disk = true;
    let sent = server.step(Input::SnapshotReceived { snapshot: mark(9, 3) });
    assert!(!reports_installed(&sent), "not before it is durable");
    let status = server.status();
    assert_eq!((status.last_index.0, status.last_term.0, status.commit_index.0), (9, 3, 9));
    assert!(server.others.contains(&Effect::InstallSnapshot { index: LogIndex(9) }));
    assert!(reports_installed(&server.persist()));
    assert!(server.log.is_empty());
}

/// Figure 13, step 6: "if existing log entry has same index and term as snapshot's last included
/// entry, retain log entries following it and reply".
#[test]
fn a_log_that_holds_the_snapshots_last_entry_is_kept() {
    let mut server = Server::keeping(0, &[2, 2, 2]);
    let sent = server.receive(2, part(3, (3, 2), 0, b"state", true));
    assert!(reports_installed(&sent));
    assert_eq!((server.terms(), server.commit()), (vec![1, 2, 2, 2], 3));
    assert!(server.others.iter().all(|it| !matches!(it, Effect::WriteSnapshot { .. })));
}

/// A snapshot of entries that are already committed on this server changes nothing (§7:
/// "erroneously, due to retransmission").
#[test]
fn an_old_snapshot_changes_nothing() {
    let mut server = Server::keeping(0, &[2, 2, 2]);
    server.receive(2, append(2, (4, 2), vec![], 4));
    server.step(Input::SnapshotSaved { index: LogIndex(4) });
    server.others.clear();
    let sent = server.receive(2, part(2, (2, 2), 0, b"state", true));
    assert!(reports_installed(&sent));
    assert_eq!((server.commit(), server.others.len()), (4, 0));
}

/// A follower that has received the entries in another way does not need the snapshot.
#[test]
fn a_follower_that_catches_up_by_itself_gets_entries_again() {
    let mut server = Server::keeping(0, &[]);
    server.lead_with(2);
    let term = server.term();
    server.step(Input::SnapshotSaved { index: LogIndex(2) });
    server.receive(3, matched(term, 0));
    assert_eq!(server.status().peers[&NodeId(3)].state, "snapshot");
    server.receive(3, matched(term, 2));
    assert_eq!(server.status().peers[&NodeId(3)].state, "replicate");
}

/// Lets follower 3 report `bytes` of the snapshot of `index`.
fn report(server: &mut Server, index: u64, bytes: u64) {
    let (term, snapshot_index) = (Term(server.term()), LogIndex(index));
    let result = SnapshotResult::Received { bytes };
    server.receive(3, Message::InstallSnapshotReply { term, snapshot_index, result });
}

/// Answers the read of a first chunk, if the leader has requested one. Returns its snapshot.
fn read_first_chunk(server: &mut Server) -> Option<u64> {
    let index = server.others.drain(..).find_map(|effect| match effect {
        Effect::ReadSnapshot { index, offset: 0, .. } => Some(index),
        _ => None,
    })?;
    let chunk = Some(SnapshotChunk { data: Bytes::from_static(b"state"), done: false });
    server.step(Input::SnapshotRead { to: NodeId(3), index, offset: 0, chunk });
    Some(index.0)
}

/// Not in the paper: a follower may reject a snapshot each time, for example for lack of space.
#[test]
fn a_rejected_snapshot_is_followed_by_the_newest_after_a_growing_pause() {
    let mut server = Server::keeping(0, &[]);
    server.lead_with(2);
    let term = server.term();
    server.step(Input::SnapshotSaved { index: LogIndex(2) });
    server.receive(3, matched(term, 0));
    let mut sent = read_first_chunk(&mut server).unwrap();
    server.propose("x=1");
    server.receive(2, matched(term, 3));
    server.step(Input::SnapshotSaved { index: LogIndex(3) });
    let mut pauses = Vec::new();
    for _ in 0..8 {
        report(&mut server, sent, 5);
        report(&mut server, sent, 0);
        let mut heartbeats = 0;
        sent = loop {
            if let Some(index) = read_first_chunk(&mut server) {
                break index;
            }
            server.elapse(50);
            server.receive(2, matched(term, 3));
            server.receive(3, matched(term, 0));
            heartbeats += 1;
        };
        assert_eq!(sent, 3);
        pauses.push(heartbeats);
    }
    // An election timeout is six heartbeats.
    assert_eq!(pauses, [0, 7, 13, 25, 49, 97, 97, 97]);
}
