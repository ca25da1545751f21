//! Exactly-once writes (dissertation §6.3).
//!
//! A write whose answer was lost must be sent again, but must not be applied again. A client
//! therefore opens a *session* under an identity of 128 random bits and numbers its writes. The
//! replicas store each result under (session, sequence) and answer a repeated write from there.
//! They cannot store results for ever, so the client reports its *mark* with every write: the
//! sequence up to which it needs no results.
//!
//! # What can go wrong
//!
//! 1. One slow write holds the mark back while thousands after it finish, and the replicas' memory
//!    for the session overflows. The *window* prevents this: no new write starts more than
//!    [`WINDOW`] ahead of the mark.
//! 2. A caller gives up (drops the future, or reaches its deadline). That write will not be
//!    repeated, so its sequence counts as finished; otherwise the mark would never move again. This
//!    is safe. Once a later write has carried the mark past it, the replicas even refuse a delayed
//!    copy of the abandoned write as stale.
//! 3. The replicas drop the session (they keep at most 10,000). A write that was never sent can use
//!    a new session. If a write may have been applied, its result is lost and its outcome unknown.

use std::collections::BTreeSet;

use bytes::Bytes;

use kvraft_kv::{Command, SessionId, SessionStamp};
use kvraft_simplex::keys::ClientKey;
use kvraft_types::LogIndex;

/// Maximum distance between a sequence and the mark. The replicas keep 1,024 results.
pub(super) const WINDOW: u64 = 1_000;

/// Numbering of the writes in a session.
#[derive(Debug)]
pub(super) struct Session {
    id: SessionId,
    /// Key that signs the writes, if nodes may lie.
    key: Option<ClientKey>,
    opened_at: LogIndex,
    /// Sequence of the next write.
    next: u64,
    /// The mark: every sequence up to here is finished.
    acknowledged: u64,
    /// Finished sequences after the mark.
    finished: BTreeSet<u64>,
}

impl Session {
    /// Creates a session that no replica knows yet. `opened_at` is the applied index that some
    /// replica has just reported.
    pub(super) fn open(opened_at: LogIndex) -> Session {
        let id = SessionId(rand::random::<u128>().max(1));
        Session { id, key: None, opened_at, next: 1, acknowledged: 0, finished: BTreeSet::new() }
    }

    /// Same as [`Session::open`], with a new key that determines the session's id.
    pub(super) fn open_signed(opened_at: LogIndex) -> Session {
        let key = ClientKey::new(rand::random());
        Session { id: SessionId(key.session()), key: Some(key), ..Session::open(opened_at) }
    }

    /// Encodes a command of this session, and signs it if the session has a key.
    pub(super) fn encode(&self, command: &Command) -> Bytes {
        let bytes = command.encode();
        self.key.as_ref().map(|key| key.sign(&bytes)).unwrap_or(bytes)
    }

    pub(super) fn is_signed(&self) -> bool {
        self.key.is_some()
    }

    /// True if a write is in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.acknowledged + 1 < self.next
    }

    pub(super) fn id(&self) -> SessionId {
        self.id
    }

    /// True if another write may start.
    pub(super) fn has_room(&self) -> bool {
        self.next - self.acknowledged <= WINDOW
    }

    /// Assigns the next sequence to a write.
    pub(super) fn begin(&mut self) -> SessionStamp {
        let sequence = self.next;
        self.next += 1;
        SessionStamp {
            id: self.id,
            sequence,
            acknowledged: self.acknowledged,
            opened_at: self.opened_at,
        }
    }

    /// Records that the write `sequence` of session `id` will not be sent again.
    pub(super) fn finish(&mut self, id: SessionId, sequence: u64) {
        if id != self.id {
            return; // the session was replaced in the meantime
        }
        self.finished.insert(sequence);
        while self.finished.remove(&(self.acknowledged + 1)) {
            self.acknowledged += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_moves_only_over_a_gapless_prefix() {
        let mut session = Session::open(LogIndex(7));
        let stamps: Vec<SessionStamp> = (0..4).map(|_| session.begin()).collect();
        assert_eq!(stamps.iter().map(|s| s.sequence).collect::<Vec<_>>(), [1, 2, 3, 4]);
        assert!(stamps.iter().all(|s| s.acknowledged == 0 && s.opened_at == LogIndex(7)));
        session.finish(session.id(), 2);
        session.finish(session.id(), 3);
        assert_eq!(session.begin().acknowledged, 0);
        session.finish(session.id(), 1);
        assert_eq!(session.begin().acknowledged, 3);
    }

    #[test]
    fn one_slow_write_stops_the_others_before_the_replicas_memory_overflows() {
        let mut session = Session::open(LogIndex(0));
        let slow = session.begin();
        while session.has_room() {
            let stamp = session.begin();
            session.finish(stamp.id, stamp.sequence);
        }
        assert_eq!(session.begin().sequence, WINDOW + 1);
        session.finish(slow.id, slow.sequence);
        assert!(session.has_room());
        assert_eq!(session.begin().acknowledged, WINDOW);
    }

    #[test]
    fn a_write_of_an_older_session_does_not_move_the_mark() {
        let mut session = Session::open(LogIndex(0));
        session.begin();
        session.finish(SessionId(session.id().0 ^ 2), 1);
        assert_eq!(session.begin().acknowledged, 0);
    }
}
