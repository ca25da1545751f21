//! Retries of commands that are already in the log.
//!
//! # The problem
//! 1. A client sends a large write in a session. The leader appends it, and the followers are slow
//!    to store it.
//! 2. The client's request times out. The client correctly sends the same write again.
//! 3. If the leader appended every retry, each would be another large entry that the followers must
//!    store first. Waiting clients would add entries faster than the followers can store them, and
//!    no write would ever complete.
//!
//! # The rule
//! Every replica knows the session stamps of the unapplied commands in its log. If a leader
//! receives a command with a known stamp and the same caller, it appends nothing. The request waits
//! for the existing entry, as the first request does. That entry may come from an earlier leader.
//!
//! # Why every response is true
//! - A leader never removes entries from its log, so the entry exists for as long as the leader
//!   leads.
//! - If the entry is applied, every waiting request gets its outcome. The state machine would have
//!   returned the same outcome for a second entry with the same stamp.
//! - If another leader commits a different entry at that index, this one will never be committed,
//!   and the retry has written nothing.
//!
//! # Caveats
//! A replica does not know the stamps of the entries that were in its log when it started. If it
//! leads before it has applied them, it may append a command again. The session makes this
//! harmless.

use std::collections::btree_map::Entry::Occupied;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use kvraft_core_api::{Entry, Payload, Persist};
use kvraft_kv::auth::{Caller, Envelope};
use kvraft_kv::{Command, SessionId, SessionStamp};
use kvraft_types::{LogIndex, Term};

/// Maximum number of unindexed commands, and the maximum size of each. They stay in memory even if
/// the log has dropped them from its cache.
const MAX_UNINDEXED: usize = 1024;
const MAX_UNINDEXED_BYTES: usize = 4096;

/// Session and sequence number of a command.
type CommandId = (SessionId, u64);

/// Unapplied commands in the log that belong to sessions.
#[derive(Debug, Default)]
pub struct Unapplied {
    /// Position and stamp of each indexed command. Of several copies, only the last is listed.
    commands: BTreeMap<CommandId, (LogIndex, Term, (SessionStamp, Caller))>,
    /// The indexed commands in log order.
    entries: VecDeque<(LogIndex, CommandId)>,
    /// The commands after them. The next search indexes them, so followers rarely pay for it.
    unindexed: VecDeque<(LogIndex, Term, Bytes)>,
}

impl Unapplied {
    /// Updates the commands after a change of the log.
    pub fn log_changes<H>(&mut self, persist: &Persist<H>) {
        if persist.discard_log {
            *self = Unapplied::default();
        }
        if let Some(first) = persist.truncate_from {
            self.removed(first);
        }
        for Entry { index, term, payload } in &persist.entries {
            if let Payload::Command(command) = payload {
                self.appended(*index, *term, command);
            }
        }
    }

    /// Adds the command of the entry at `index`.
    fn appended(&mut self, index: LogIndex, term: Term, command: &Bytes) {
        self.unindexed.push_back((index, term, command.clone()));
        if self.unindexed.len() > MAX_UNINDEXED || command.len() > MAX_UNINDEXED_BYTES {
            self.update_index();
        }
    }

    fn update_index(&mut self) {
        for (index, term, command) in self.unindexed.drain(..) {
            if let Some(stamp) = stamp_and_caller(&command) {
                let key = (stamp.0.id, stamp.0.sequence);
                self.entries.push_back((index, key));
                self.commands.insert(key, (index, term, stamp));
            }
        }
    }

    /// Removes the commands of all entries from `index` on.
    fn removed(&mut self, index: LogIndex) {
        self.unindexed.retain(|(at, ..)| *at < index);
        while let Some((at, key)) = self.entries.pop_back_if(|(at, _)| *at >= index) {
            self.forget(at, key);
        }
    }

    /// Removes the commands of all entries up to `index`, which have been applied.
    pub fn applied(&mut self, index: LogIndex) {
        while self.unindexed.pop_front_if(|(at, ..)| *at <= index).is_some() {}
        while let Some((at, key)) = self.entries.pop_front_if(|(at, _)| *at <= index) {
            self.forget(at, key);
        }
    }

    fn forget(&mut self, index: LogIndex, key: CommandId) {
        if let Occupied(command) = self.commands.entry(key)
            && command.get().0 == index
        {
            command.remove();
        }
    }

    /// Returns the index and term of the entry that contains the same command.
    pub fn find(&mut self, command: &[u8]) -> Option<(LogIndex, Term)> {
        self.update_index();
        if self.commands.is_empty() {
            return None;
        }
        let stamp = stamp_and_caller(command)?;
        let (index, term, found) = self.commands.get(&(stamp.0.id, stamp.0.sequence))?;
        (*found == stamp).then_some((*index, *term))
    }
}

/// Returns what identifies a command across its retries, if it belongs to a session.
pub(crate) fn stamp_and_caller(entry: &[u8]) -> Option<(SessionStamp, Caller)> {
    let Envelope { caller, command, .. } = Envelope::open(entry);
    Some((Command::stamp(command)?, caller))
}

#[cfg(test)]
mod retries;
#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::Operation;
    use kvraft_types::WriteId;

    const TERM: Term = Term(2);

    fn command(session: u128, sequence: u64, acknowledged: u64) -> Bytes {
        let (id, opened_at) = (SessionId(session), LogIndex(0));
        let stamp = SessionStamp { id, sequence, acknowledged, opened_at };
        let operation = Operation::Put { key: "k".into(), value: "v".into() };
        Command { session: (session > 0).then_some(stamp), operation }.encode()
    }

    #[test]
    fn a_command_is_found_until_it_is_applied() {
        let mut unapplied = Unapplied::default();
        for (index, session, sequence) in [(5, 1, 1), (6, 1, 2), (7, 2, 1)] {
            unapplied.appended(LogIndex(index), TERM, &command(session, sequence, 0));
        }
        unapplied.appended(LogIndex(8), TERM, &command(0, 0, 0));
        let find = |unapplied: &mut Unapplied, session, sequence| {
            unapplied.find(&command(session, sequence, 0)).map(|(index, _)| index.0)
        };
        assert_eq!(find(&mut unapplied, 1, 2), Some(6));
        assert_eq!(find(&mut unapplied, 1, 3), None);
        assert_eq!(find(&mut unapplied, 0, 0), None, "without a session, each is a new one");
        assert_eq!(unapplied.find(&command(1, 2, 1)), None, "its stamp differs");
        unapplied.appended(LogIndex(9), TERM, &command(1, 1, 0));
        unapplied.applied(LogIndex(6));
        assert_eq!(find(&mut unapplied, 1, 1), Some(9), "the last copy");
        assert_eq!(find(&mut unapplied, 1, 2), None);
        unapplied.applied(LogIndex(9));
        assert!(unapplied.commands.is_empty() && unapplied.entries.is_empty());
    }

    #[test]
    fn a_follower_holds_a_bounded_number_of_commands_and_forgets_none() {
        let (mut unapplied, last) = (Unapplied::default(), 3 * MAX_UNINDEXED as u64);
        for index in 1..=last {
            unapplied.appended(LogIndex(index), TERM, &command(1, index, 0));
            assert!(unapplied.unindexed.len() <= MAX_UNINDEXED);
        }
        unapplied.applied(LogIndex(10));
        unapplied.removed(LogIndex(last / 2));
        let found = (1..=last).filter(|index| unapplied.find(&command(1, *index, 0)).is_some());
        assert!(found.eq(11..last / 2));
    }

    /// Another leader replaces the entries with its own.
    #[test]
    fn commands_that_are_removed_are_not_found() {
        let entry = |index, term, sequence| {
            let payload = Payload::Command(command(1, sequence, 0));
            Entry { index: LogIndex(index), term, payload }
        };
        let persist = |truncate_from, entries| Persist::<()> {
            seq: WriteId(1),
            snapshot: None,
            discard_log: false,
            hard_state: None,
            truncate_from,
            entries,
        };
        let mut unapplied = Unapplied::default();
        let first = vec![entry(4, TERM, 1), entry(5, TERM, 2), entry(6, TERM, 3)];
        unapplied.log_changes(&persist(None, first));
        unapplied.log_changes(&persist(Some(LogIndex(5)), vec![entry(5, Term(4), 4)]));
        let mut find = |sequence| unapplied.find(&command(1, sequence, 0));
        assert_eq!(find(1), Some((LogIndex(4), TERM)));
        assert_eq!((find(2), find(3)), (None, None));
        assert_eq!(find(4), Some((LogIndex(5), Term(4))));
        unapplied.log_changes(&Persist { discard_log: true, ..persist(None, Vec::new()) });
        assert!(unapplied.commands.is_empty() && unapplied.entries.is_empty());
    }
}
