//! Transfer of a snapshot to a replica that [repairs](super::repair) its log.
//!
//! If every peer has compacted an entry that is damaged here, no log contains that entry. Its
//! effect is in the peers' snapshots. The entry was certainly committed, because snapshots cover
//! only committed entries.
//!
//! ```text
//!   here                          a peer
//!    │ SnapshotRequest, newest, 0    │
//!    ├──────────────────────────────►│
//!    │ SnapshotReply 93/4, 0, bytes  │   written, and durable, before the next is asked for
//!    │◄──────────────────────────────┤
//!    │ SnapshotRequest, 93, 1 MiB    │
//!    ├──────────────────────────────►│
//! ```
//!
//! Any message may be lost, duplicated or late. The replica ignores parts that do not continue the
//! received data, and repeats its requests. If a peer stops answering, the replica starts again
//! with another one. Two members' snapshots of the same entry have the same content, but not the
//! same bytes.

use super::repair::Repairing;
use super::{Output, PeerMessage, RepairVerdict};
use crate::consensus::{Chunk, Consensus, SnapshotMark};
use crate::storage::Disk;
use crate::types::{LogIndex, NodeId, Term};

/// State of the transfer.
#[derive(Debug, Default)]
pub struct Fetch {
    coming: Option<Coming>,
    /// Counter that selects the peer to ask.
    turn: usize,
}

#[derive(Debug)]
struct Coming {
    from: NodeId,
    index: LogIndex,
    term: Term,
    /// Number of bytes received.
    bytes: u64,
    /// All parts were received, and the log is verifying them.
    whole: bool,
    /// Number of repeated requests since the last part arrived.
    repeats: u32,
}

/// Number of unanswered requests after which another peer is asked. It is high because a change of
/// peer discards the received data.
const PATIENCE: u32 = 10;

impl Fetch {
    /// Returns the next request for a snapshot that covers the entry `covers`. It goes to the
    /// current peer, or to one of the peers in `able`.
    pub fn ask<M>(
        &mut self,
        covers: LogIndex,
        able: &[NodeId],
    ) -> Option<(NodeId, PeerMessage<M>)> {
        match &mut self.coming {
            Some(coming) if coming.whole => None,
            Some(coming) if coming.index >= covers && coming.repeats < PATIENCE => {
                coming.repeats += 1;
                self.go_on(covers)
            }
            _ => {
                self.coming = None;
                self.turn += 1;
                let to = *able.get(self.turn % able.len().max(1))?;
                let question = PeerMessage::SnapshotRequest { covers, snapshot: None, offset: 0 };
                Some((to, question))
            }
        }
    }

    /// Returns the request for the next part of the current transfer.
    fn go_on<M>(&self, covers: LogIndex) -> Option<(NodeId, PeerMessage<M>)> {
        let coming = self.coming.as_ref().filter(|coming| !coming.whole)?;
        let (snapshot, offset) = (Some(coming.index), coming.bytes);
        Some((coming.from, PeerMessage::SnapshotRequest { covers, snapshot, offset }))
    }

    /// Records a part that a peer has sent. Returns true if the part must be written.
    pub fn takes(
        &mut self,
        from: NodeId,
        (index, term): (LogIndex, Term),
        offset: u64,
        chunk: &Chunk,
    ) -> bool {
        let is_same = |it: &Coming| (it.from, it.index, it.term) == (from, index, term);
        if offset == 0 && !self.coming.as_ref().is_some_and(is_same) {
            self.coming = Some(Coming { from, index, term, bytes: 0, whole: false, repeats: 0 });
        }
        let follows = |it: &&mut Coming| is_same(it) && it.bytes == offset && !it.whole;
        let Some(coming) = self.coming.as_mut().filter(follows) else { return false };
        if chunk.data.is_empty() {
            return false;
        }
        coming.bytes += chunk.data.len() as u64;
        coming.whole = chunk.done;
        coming.repeats = 0;
        true
    }

    /// Returns the request for the next part, after `bytes` of the snapshot have become durable.
    pub fn written<M>(
        &mut self,
        covers: LogIndex,
        index: LogIndex,
        bytes: u64,
    ) -> Option<(NodeId, PeerMessage<M>)> {
        let coming = self.coming.as_mut().filter(|coming| coming.index == index)?;
        coming.bytes = bytes;
        self.go_on(covers)
    }

    /// Ends the transfer of a snapshot that is complete or was rejected.
    pub fn over(&mut self) {
        self.coming = None;
    }

    /// Returns the sender, the snapshot's index and the number of bytes received, for operators.
    pub fn progress(&self) -> Option<(NodeId, LogIndex, u64)> {
        self.coming.as_ref().map(|it| (it.from, it.index, it.bytes))
    }
}

/// Snapshot transfer during a repair.
impl<C: Consensus, D: Disk> Repairing<C, D> {
    /// True if a peer has reported that a snapshot covers `index`.
    fn is_compacted(&self, index: LogIndex) -> bool {
        self.said.get(&index).into_iter().flatten().any(|(_, verdict)| {
            matches!(verdict, RepairVerdict::CannotTell { compacted_to } if *compacted_to >= index)
        })
    }

    /// Requests a snapshot if the first damaged entry has been compacted elsewhere.
    pub(super) fn fetch_what_is_compacted(&mut self) {
        let Some(first) = self.log.damaged().first().map(|damaged| damaged.index) else { return };
        if !self.is_compacted(first) {
            return;
        }
        // Other peers may have a snapshot as well, possibly a newer one.
        let able: Vec<NodeId> = self.peers().into_iter().collect();
        if let Some((to, message)) = self.fetch.ask(first, &able) {
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Handles a part of a snapshot.
    pub(super) fn part_comes(
        &mut self,
        from: NodeId,
        of: (LogIndex, Term),
        offset: u64,
        chunk: Chunk,
    ) {
        let first = self.log.damaged().first().map(|damaged| damaged.index);
        let is_wanted = first.is_some_and(|first| of.0 >= first) && self.peers().contains(&from);
        if is_wanted && self.fetch.takes(from, of, offset, &chunk) {
            self.log.receive_snapshot(of.0, of.1, offset, chunk);
        }
    }

    /// Requests the next part after `bytes` of the snapshot have become durable.
    pub(super) fn part_is_written(&mut self, index: LogIndex, bytes: u64) {
        let Some(first) = self.log.damaged().first().map(|damaged| damaged.index) else { return };
        if let Some((to, message)) = self.fetch.written(first, index, bytes) {
            self.outputs.push(Output::Send { to, message });
        }
    }

    /// Uses a received snapshot in place of the entries that it covers. If the snapshot is
    /// unusable, a newer one may work, or another member may return.
    pub(super) fn adopt(&mut self, mark: SnapshotMark) {
        self.fetch.over();
        if self.log.adopt_snapshot(&mark).is_ok() {
            (self.log_start, self.term_runs) = self.log.terms();
            let kept = mark.index.next()..=self.log.status().last_index;
            self.configurations.retain(|(at, _)| kept.contains(at));
            self.repaired.retain(|index, _| kept.contains(index));
            self.said.clear();
            self.snapshot = mark;
            self.outputs.push(Output::Configuration(self.newest_configuration().clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const PEERS: [NodeId; 2] = [NodeId(1), NodeId(2)];
    const OF: (LogIndex, Term) = (LogIndex(9), Term(3));

    fn chunk(done: bool) -> Chunk {
        Chunk { data: Bytes::from_static(b"part"), done }
    }

    /// Returns the recipient of the next request, and the requested offset.
    fn asks(fetch: &mut Fetch) -> Option<(NodeId, u64)> {
        match fetch.ask::<()>(LogIndex(5), &PEERS) {
            Some((to, PeerMessage::SnapshotRequest { offset, .. })) => Some((to, offset)),
            _ => None,
        }
    }

    #[test]
    fn duplicate_chunks_are_ignored_and_requests_stop_after_the_last_chunk() {
        let mut fetch = Fetch::default();
        let (from, _) = asks(&mut fetch).expect("a peer is asked");
        assert!(!fetch.takes(from, OF, 4, &chunk(false)), "it has not begun");
        assert!(fetch.takes(from, OF, 0, &chunk(false)));
        assert!(!fetch.takes(from, OF, 0, &chunk(false)), "duplicate");
        assert!(!fetch.takes(NodeId(7), OF, 4, &chunk(false)), "from another peer");
        assert_eq!(asks(&mut fetch), Some((from, 4)));
        assert!(fetch.takes(from, OF, 4, &chunk(true)));
        assert_eq!(asks(&mut fetch), None, "the log verifies it");
        fetch.over();
        assert!(asks(&mut fetch).is_some());
    }

    #[test]
    fn a_silent_peer_is_replaced_after_several_retries() {
        let mut fetch = Fetch::default();
        let (from, _) = asks(&mut fetch).expect("a peer is asked");
        assert!(fetch.takes(from, OF, 0, &chunk(false)));
        for _ in 0..PATIENCE {
            assert_eq!(asks(&mut fetch), Some((from, 4)));
        }
        let (other, offset) = asks(&mut fetch).expect("another");
        assert!(other != from && offset == 0);
    }
}
