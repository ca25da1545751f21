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
//! with another one.

use super::PeerMessage;
use kvraft_core_api::{SnapshotChunk, SnapshotTransfer};
use kvraft_types::{LogIndex, NodeId, Term};

/// State of the transfer.
#[derive(Debug, Default)]
pub struct SnapshotFetch {
    download: Option<SnapshotTransfer>,
    /// Number of repeated requests since the last part arrived.
    retries: u32,
    /// Counter that selects the peer to ask.
    peer_cursor: usize,
    /// Peer that was last given up.
    abandoned: Option<NodeId>,
    /// Number of times that such a peer turned out to be merely slow. Each doubles the retries.
    doublings: u32,
    /// Number of received snapshots that were rejected, for example for lack of space.
    rejections: u32,
    /// Number of requests to leave out before the next transfer.
    pause: u32,
}

/// Number of unanswered requests after which another peer is asked. It is high because a change of
/// peer discards the received data.
const MAX_RETRIES: u32 = 10;

const MAX_DOUBLINGS: u32 = 4;

/// Number of rejections after which the pause stops doubling.
const MAX_REJECTIONS: u32 = 7;

impl SnapshotFetch {
    /// Returns the next request for a snapshot that covers the entry `covers`. It goes to the
    /// current peer, or to one of the peers in `candidates`.
    pub fn ask<M>(
        &mut self,
        covers: LogIndex,
        candidates: &[NodeId],
    ) -> Option<(NodeId, PeerMessage<M>)> {
        match &mut self.download {
            None if self.pause > 0 => {
                self.pause -= 1;
                None
            }
            Some(download) if download.is_complete => None,
            Some(download)
                if download.index >= covers && self.retries < MAX_RETRIES << self.doublings =>
            {
                self.retries += 1;
                self.next_request(covers)
            }
            _ => {
                self.abandoned = self.download.take().map(|it| it.from).or(self.abandoned);
                self.peer_cursor += 1;
                let to = *candidates.get(self.peer_cursor % candidates.len().max(1))?;
                let request = PeerMessage::SnapshotRequest { covers, snapshot: None, offset: 0 };
                Some((to, request))
            }
        }
    }

    /// Returns the request for the next part of the current transfer.
    fn next_request<M>(&self, covers: LogIndex) -> Option<(NodeId, PeerMessage<M>)> {
        let download = self.download.as_ref().filter(|download| !download.is_complete)?;
        let (snapshot, offset) = (Some(download.index), download.next);
        Some((download.from, PeerMessage::SnapshotRequest { covers, snapshot, offset }))
    }

    /// Records a part that a peer has sent. Returns true if the part must be written.
    pub fn takes(
        &mut self,
        from: NodeId,
        (index, term): (LogIndex, Term),
        offset: u64,
        chunk: &SnapshotChunk,
    ) -> bool {
        if offset > 0 && self.abandoned.take_if(|peer| *peer == from).is_some() {
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        }
        let is_same = |it: &SnapshotTransfer| it.is_of(from, index, term);
        if offset == 0 && !self.download.as_ref().is_some_and(is_same) {
            (self.download, self.retries) = (Some(SnapshotTransfer::new(from, index, term)), 0);
        }
        let download = self.download.as_mut().filter(|it| is_same(it) && !chunk.data.is_empty());
        let continues = download.is_some_and(|it| it.accept(offset, chunk));
        if continues {
            self.retries = 0;
        }
        continues
    }

    /// Returns the request for the next part, after `bytes` of the snapshot have become durable.
    pub fn written<M>(
        &mut self,
        covers: LogIndex,
        index: LogIndex,
        bytes: u64,
    ) -> Option<(NodeId, PeerMessage<M>)> {
        let download = self.download.as_mut().filter(|download| download.index == index)?;
        download.next = bytes;
        self.next_request(covers)
    }

    /// Ends the transfer of a snapshot that is complete or was rejected.
    pub fn over(&mut self) {
        self.download = None;
    }

    /// Ends the transfer of a rejected snapshot. Each rejection doubles the pause that follows.
    pub(super) fn rejected(&mut self) {
        self.over();
        self.pause = (1 << self.rejections) - 1;
        self.rejections = (self.rejections + 1).min(MAX_REJECTIONS);
    }

    /// Returns the sender, the snapshot's index and the number of bytes received, for operators.
    pub fn progress(&self) -> Option<(NodeId, LogIndex, u64)> {
        self.download.as_ref().map(|it| (it.from, it.index, it.next))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const PEERS: [NodeId; 2] = [NodeId(1), NodeId(2)];
    const OF: (LogIndex, Term) = (LogIndex(9), Term(3));

    fn chunk(done: bool) -> SnapshotChunk {
        SnapshotChunk { data: Bytes::from_static(b"part"), done }
    }

    /// Returns the recipient of the next request, and the requested offset.
    fn asks(fetch: &mut SnapshotFetch) -> Option<(NodeId, u64)> {
        match fetch.ask::<()>(LogIndex(5), &PEERS) {
            Some((to, PeerMessage::SnapshotRequest { offset, .. })) => Some((to, offset)),
            _ => None,
        }
    }

    #[test]
    fn duplicate_chunks_are_ignored_and_requests_stop_after_the_last_chunk() {
        let mut fetch = SnapshotFetch::default();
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
    fn each_rejection_lengthens_the_pause_up_to_a_limit() {
        let mut fetch = SnapshotFetch::default();
        for pause in [0, 1, 3, 7, 15, 31, 63, 127, 127] {
            fetch.rejected();
            assert_eq!((0..).position(|_| asks(&mut fetch).is_some()), Some(pause));
        }
    }

    #[test]
    fn a_silent_peer_is_replaced_after_several_retries() {
        let mut fetch = SnapshotFetch::default();
        let (from, _) = asks(&mut fetch).expect("a peer is asked");
        assert!(fetch.takes(from, OF, 0, &chunk(false)));
        for _ in 0..MAX_RETRIES {
            assert_eq!(asks(&mut fetch), Some((from, 4)));
        }
        let (other, offset) = asks(&mut fetch).expect("another");
        assert!(other != from && offset == 0);
        // The part arrives after all, so the link is slow and the next peer gets more time.
        assert!(!fetch.takes(from, OF, 4, &chunk(false)));
        assert!(fetch.takes(other, OF, 0, &chunk(false)));
        assert!((0..2 * MAX_RETRIES).all(|_| asks(&mut fetch) == Some((other, 4))));
    }
}
