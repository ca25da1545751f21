//! Client sessions, with which a retried write takes effect only once (§8; dissertation §6.3).
//!
//! # The problem
//!
//! 1. A client sends "add my order". The leader replicates the command, applies it, and crashes
//!    before it answers.
//! 2. The client gets no response. It cannot know if the write took effect, so it sends the same
//!    request to another node.
//! 3. The log now holds the command twice. A state machine without a memory applies it twice.
//!
//! # The rule
//!
//! A client draws 128 random bits as the id of its session, and numbers its writes. For each
//! session, the state machine keeps the results that the client has not yet acknowledged. A number
//! with a stored result gets that result again. A number at or below the acknowledged one is
//! refused ([`StaleSequence`]: the client already has the result). Any other number is new, in
//! whatever order the numbers arrive. All of this is replicated state, so a client may retry at any
//! node.
//!
//! # Memory, and why forgetting is safe
//!
//! The number of clients has no limit, so sessions are forgotten. The least recently used one goes
//! first, by the log index of its last command: without a clock, and therefore alike on every
//! replica. The danger is that a forgotten session comes back, looks new, and has an old retry
//! applied a second time. So an unknown session must prove that it is new. Its commands carry the
//! applied index at which it was opened, and the table has a **floor**: the largest last-used index
//! of all sessions that it ever forgot. A session opened below the floor is refused
//! ([`SessionExpired`]).
//!
//! - *No forgotten session gets in.* It was opened at index A. Its first command came later, at an
//!   index above A. So its last-used index is above A, and the floor is at least that.
//! - *New sessions do get in.* The floor is as old as the least recently used sessions, which is
//!   thousands of sessions ago. A client would have to open its session and then wait that long.
//!   (If the floor were the index *of the eviction*, two clients that open a session at the same
//!   time on a full table would lock each other out.)
//!
//! A session with too many unacknowledged results is refused ([`SessionFull`]). A refusal means
//! "certainly no effect". This must stay true if a second copy of the refused command arrives
//! later, when there is room again. So the session remembers the highest number that it refused,
//! and never applies one at or below it afterwards. The client continues with higher numbers.
//!
//! *Idle sessions* go too, from the state machine's [version](super::version) 2 on, after a set
//! number of log entries without a command. They are forgotten like any others, so the floor rises
//! with them and the argument above holds: such a session was last used at or below the floor, and
//! opened before that.
//!
//! # Users
//!
//! While authentication is enabled, a session belongs to the first user that writes in it, so that
//! no other user can fetch its results. It also remembers the commands that were denied. Otherwise
//! a delayed copy could take effect after the user has been granted the right.
//!
//! # Cost
//!
//! Two ordered maps, O(log n) each; a clone is O(1). A session's results are a short queue, ordered
//! by number. A client that acknowledges results promptly has as many of them as in-flight
//! requests.
//!
//! [`StaleSequence`]: Refusal::StaleSequence
//! [`SessionExpired`]: Refusal::SessionExpired
//! [`SessionFull`]: Refusal::SessionFull

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::hash::{self, Digest};
use super::limits::{ITEM_OVERHEAD_BYTES, RESPONSE_OVERHEAD_BYTES, SESSION_LIMITS, SessionLimits};
use super::{
    KeyValue, OperationResult, Outcome, Refusal, ResponseOp, SessionId, SessionStamp,
    TransactionResult,
};
use kvraft_types::LogIndex;

/// Table of all sessions. A clone costs O(1) and shares everything until one side changes.
#[derive(Clone, Debug)]
pub struct Sessions {
    by_id: OrdMap<SessionId, Arc<Session>>,
    /// Sessions by last-used index; no two share one.
    by_use: OrdMap<LogIndex, SessionId>,
    /// Largest last-used index of all forgotten sessions.
    floor: LogIndex,
    /// Sum over all sessions.
    kept_bytes: usize,
    /// Sum of the hashes of all sessions and results.
    digest: Digest,
    limits: SessionLimits,
}

/// State of one session.
#[derive(Clone, Debug)]
struct Session {
    /// Index of its last command, even if that was refused.
    last_used: LogIndex,
    /// The client has all results up to this number.
    acknowledged: u64,
    /// Highest number that was refused because the session was full.
    full: u64,
    /// Results in ascending order of their numbers, all above `acknowledged`.
    results: VecDeque<(u64, Outcome)>,
    kept_bytes: usize,
    owner: Option<Box<SessionOwner>>,
}

/// User of a session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SessionOwner {
    user: String,
    /// Unacknowledged numbers of the commands that were denied.
    denied: Vec<u64>,
}

/// Session without its results, as a snapshot holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionMetadata {
    pub id: SessionId,
    pub last_used: LogIndex,
    pub acknowledged: u64,
    pub full: u64,
}

/// Decision about a session's command.
enum SequenceDecision {
    Apply,
    /// Repeat the outcome, or the denial.
    Repeat(Option<Outcome>),
    Refuse(Refusal),
}

/// Returns the memory that a stored result takes, in bytes.
pub fn result_bytes(outcome: &Outcome) -> usize {
    const RESULT: usize = 128;
    match &outcome.effect {
        OperationResult::Unchanged { found: Some(found) } => {
            RESULT + found.key.len() + found.value.len()
        }
        OperationResult::Transaction(result) => RESULT + transaction_bytes(result),
        _ => RESULT,
    }
}

fn transaction_bytes(result: &TransactionResult) -> usize {
    let of_items = |items: &[KeyValue]| -> usize {
        items.iter().map(|kv| kv.key.len() + kv.value.len() + ITEM_OVERHEAD_BYTES).sum()
    };
    let of_response = |response: &ResponseOp| match response {
        ResponseOp::Range { items, .. } => of_items(items),
        ResponseOp::Put { prev } => of_items(prev.as_slice()),
        ResponseOp::DeleteRange { prev, .. } => of_items(prev),
        ResponseOp::Transaction(inner) => transaction_bytes(inner),
    };
    result.responses.iter().map(|it| RESPONSE_OVERHEAD_BYTES + of_response(it)).sum()
}

impl Default for Sessions {
    /// Returns an empty table with the default limits.
    fn default() -> Sessions {
        Sessions {
            by_id: OrdMap::new(),
            by_use: OrdMap::new(),
            floor: LogIndex(0),
            kept_bytes: 0,
            digest: Digest::default(),
            limits: SESSION_LIMITS,
        }
    }
}

impl Sessions {
    /// Returns the number of sessions.
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    pub fn floor(&self) -> LogIndex {
        self.floor
    }

    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Calls `apply` if the command of `user` at `index` is new, and stores its result. Otherwise
    /// returns the stored result, or the reason for the refusal. An outcome of `None` means that
    /// the command is denied.
    pub(super) fn once(
        &mut self,
        index: LogIndex,
        stamp: &SessionStamp,
        user: Option<&str>,
        apply: impl FnOnce() -> Option<Outcome>,
    ) -> Result<Option<Outcome>, Refusal> {
        match self.by_id.get(&stamp.id).map(|session| session.owner.as_ref().zip(user)) {
            None => self.open(index, stamp)?,
            Some(Some((owner, user))) if owner.user != user => return Ok(None),
            Some(_) => {}
        }
        let (digest, kept, limits) = (&mut self.digest, &mut self.kept_bytes, self.limits);
        let slot = self.by_id.get_mut(&stamp.id).expect("the session exists or was just opened");
        let session = Arc::make_mut(slot);
        digest.remove(session.hash(stamp.id));
        *kept -= session.kept_bytes;
        self.by_use.remove(&session.last_used);
        self.by_use.insert(index, stamp.id);
        session.last_used = index;
        if let (None, Some(user)) = (&session.owner, user) {
            session.owner = Some(Box::new(SessionOwner { user: user.into(), denied: Vec::new() }));
        }
        session.acknowledge(stamp, digest);
        let result = match session.check_sequence(stamp.sequence, limits) {
            SequenceDecision::Repeat(outcome) => Ok(outcome),
            SequenceDecision::Refuse(refusal) => Err(refusal),
            SequenceDecision::Apply => {
                let outcome = apply();
                match (&outcome, &mut session.owner) {
                    (Some(it), _) => {
                        session.store_result(stamp.id, stamp.sequence, it.clone(), digest)
                    }
                    (None, Some(owner)) => owner.denied.push(stamp.sequence),
                    (None, None) => {}
                }
                Ok(outcome)
            }
        };
        digest.add(session.hash(stamp.id));
        *kept += session.kept_bytes;
        // This session is the most recently used one, and its own limit is below the total.
        while self.kept_bytes > limits.total_bytes && self.by_id.len() > 1 {
            self.evict_oldest();
        }
        result
    }

    pub(super) fn contains(&self, id: SessionId) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Returns what [`Sessions::once`] would return for a command that is not new.
    pub(super) fn repeated(&self, stamp: &SessionStamp) -> Option<Result<Outcome, Refusal>> {
        let session = self.by_id.get(&stamp.id)?;
        if stamp.sequence <= session.acknowledged {
            return Some(Err(Refusal::StaleSequence));
        }
        let at = session.results.binary_search_by_key(&stamp.sequence, |it| it.0).ok()?;
        Some(Ok(session.results[at].1.clone()))
    }

    /// Adds an unknown session if it is certainly new.
    fn open(&mut self, index: LogIndex, stamp: &SessionStamp) -> Result<(), Refusal> {
        // No client can have seen this entry, or a later one, applied before it sent the command.
        // Such a session was opened on another log, and its commands could not be distinguished
        // from forgotten ones.
        let possible = stamp.opened_at < index;
        if stamp.opened_at < self.floor || !possible {
            return Err(Refusal::SessionExpired);
        }
        while self.by_id.len() >= self.limits.sessions {
            self.evict_oldest();
        }
        let session = Session {
            last_used: index,
            acknowledged: 0,
            full: 0,
            results: VecDeque::new(),
            kept_bytes: 0,
            owner: None,
        };
        self.digest.add(session.hash(stamp.id));
        self.by_use.insert(index, stamp.id);
        self.by_id.insert(stamp.id, Arc::new(session));
        Ok(())
    }

    /// Forgets the sessions that were not used for too many entries before `index`.
    pub fn expire(&mut self, index: LogIndex) {
        let idle = self.limits.idle_entries;
        while self.by_use.get_min().is_some_and(|(used, _)| used.distance_to(index) > idle) {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let Some(&(last_used, id)) = self.by_use.get_min() else { return };
        self.by_use.remove(&last_used);
        self.floor = self.floor.max(last_used);
        let Some(session) = self.by_id.remove(&id) else { return };
        self.kept_bytes -= session.kept_bytes;
        self.digest.remove(session.hash(id));
        for (sequence, outcome) in &session.results {
            self.digest.remove(hash::of_result(id, *sequence, outcome));
        }
    }

    /// Computes the digest from scratch, in time proportional to all that is stored.
    pub fn recompute_digest(&self) -> Digest {
        let mut digest = Digest::default();
        for (id, session) in &self.by_id {
            digest.add(session.hash(*id));
            for (sequence, outcome) in &session.results {
                digest.add(hash::of_result(*id, *sequence, outcome));
            }
        }
        digest
    }

    /// Returns an empty table with these limits.
    pub fn with_limits(limits: SessionLimits) -> Sessions {
        Sessions { limits, ..Sessions::default() }
    }

    /// Returns the sessions from `id` on, or all, in order, each with its results in order.
    pub fn from(
        &self,
        id: Option<SessionId>,
    ) -> impl Iterator<Item = (SessionMetadata, impl Iterator<Item = &(u64, Outcome)>)> {
        let lower = id.map_or(Bound::Unbounded, Bound::Included);
        self.by_id.range((lower, Bound::Unbounded)).map(|(id, session)| {
            let Session { last_used, acknowledged, full, .. } = **session;
            (SessionMetadata { id: *id, last_used, acknowledged, full }, session.results.iter())
        })
    }

    /// Returns an empty table with this floor, to be filled from a snapshot.
    pub fn restoring(limits: SessionLimits, floor: LogIndex) -> Sessions {
        Sessions { floor, ..Sessions::with_limits(limits) }
    }

    /// Restores a session from a snapshot of the state at index `applied`. Sessions must come in
    /// ascending order.
    pub fn restore(
        &mut self,
        metadata: SessionMetadata,
        applied: LogIndex,
    ) -> Result<(), &'static str> {
        let SessionMetadata { id, last_used, acknowledged, full } = metadata;
        if id.0 == 0 || self.by_id.get_max().is_some_and(|(last, _)| *last >= id) {
            return Err("the sessions are out of order");
        }
        if self.by_id.len() >= self.limits.sessions {
            return Err("there are more sessions than this cluster's limits allow");
        }
        let known = self.by_use.contains_key(&last_used);
        if last_used == LogIndex(0) || last_used > applied || known {
            return Err("a session has an impossible last-used index");
        }
        let results = VecDeque::new();
        let session =
            Session { last_used, acknowledged, full, results, kept_bytes: 0, owner: None };
        self.digest.add(session.hash(id));
        self.by_use.insert(last_used, id);
        self.by_id.insert(id, Arc::new(session));
        Ok(())
    }

    pub(super) fn owner(&self, id: SessionId) -> Option<&SessionOwner> {
        self.by_id.get(&id)?.owner.as_deref()
    }

    /// Restores the user of the last restored session.
    pub(super) fn restore_owner(&mut self, owner: SessionOwner) -> Result<(), &'static str> {
        let last = self.by_id.get_max().map(|(id, _)| *id);
        let (id, slot) = last
            .and_then(|id| Some((id, self.by_id.get_mut(&id)?)))
            .filter(|(_, slot)| slot.owner.is_none() && owner.denied.len() <= self.limits.results)
            .ok_or("a session's user is impossible")?;
        self.digest.remove(slot.hash(id));
        Arc::make_mut(slot).owner = Some(Box::new(owner));
        self.digest.add(slot.hash(id));
        Ok(())
    }

    /// Restores a result of the last restored session. Results must come in ascending order.
    pub fn restore_result(&mut self, sequence: u64, outcome: Outcome) -> Result<(), &'static str> {
        let Some(id) = self.by_id.get_max().map(|(id, _)| *id) else {
            return Err("a result belongs to no session");
        };
        let Some(slot) = self.by_id.get_mut(&id) else {
            return Err("a result belongs to no session");
        };
        let session = Arc::make_mut(slot);
        let last = session.results.back().map_or(session.acknowledged, |(last, _)| *last);
        if sequence <= last {
            return Err("a session's results are out of order");
        }
        if session.results.len() >= self.limits.results
            || session.kept_bytes >= self.limits.session_bytes
        {
            return Err("a session keeps more results than this cluster's limits allow");
        }
        self.kept_bytes += result_bytes(&outcome);
        session.store_result(id, sequence, outcome, &mut self.digest);
        Ok(())
    }

    /// Panics if the parts contradict each other.
    #[cfg(test)]
    pub fn check(&self) {
        assert_eq!(self.by_id.len(), self.by_use.len());
        for (last_used, id) in &self.by_use {
            let session = &self.by_id[id];
            assert_eq!(session.last_used, *last_used);
            let results = &session.results;
            assert!(results.iter().zip(results.iter().skip(1)).all(|(a, b)| a.0 < b.0));
            assert!(results.iter().all(|(sequence, _)| *sequence > session.acknowledged));
            let bytes: usize = results.iter().map(|(_, outcome)| result_bytes(outcome)).sum();
            assert_eq!(bytes, session.kept_bytes);
            assert!(results.len() <= self.limits.results);
        }
        let bytes: usize = self.by_id.values().map(|session| session.kept_bytes).sum();
        assert_eq!(bytes, self.kept_bytes);
        assert!(self.by_id.len() <= self.limits.sessions);
        assert!(bytes <= self.limits.total_bytes || self.by_id.len() == 1);
    }
}

impl Session {
    fn hash(&self, id: SessionId) -> u128 {
        let owner = self.owner.as_ref().map(|it| hash::of_session_owner(id, &it.user, &it.denied));
        hash::of_session(id, self.last_used, self.acknowledged, self.full)
            .wrapping_add(owner.unwrap_or(0))
    }

    /// Drops the results that the client has acknowledged.
    fn acknowledge(&mut self, stamp: &SessionStamp, digest: &mut Digest) {
        self.acknowledged = self.acknowledged.max(stamp.acknowledged);
        if let Some(owner) = &mut self.owner {
            owner.denied.retain(|sequence| *sequence > self.acknowledged);
        }
        while let Some((sequence, outcome)) = self.results.front() {
            if *sequence > self.acknowledged {
                break;
            }
            self.kept_bytes -= result_bytes(outcome);
            digest.remove(hash::of_result(stamp.id, *sequence, outcome));
            self.results.pop_front();
        }
        // Frees the memory of a burst, which the session would otherwise hold for as long as it
        // lives.
        const SMALL: usize = 16;
        if self.results.capacity() > SMALL && self.results.len() < self.results.capacity() / 4 {
            self.results.shrink_to(self.results.len() * 2);
        }
    }

    fn check_sequence(&mut self, sequence: u64, limits: SessionLimits) -> SequenceDecision {
        if sequence <= self.acknowledged {
            return SequenceDecision::Refuse(Refusal::StaleSequence);
        }
        if let Ok(position) = self.position(sequence) {
            return SequenceDecision::Repeat(Some(self.results[position].1.clone()));
        }
        let denied = self.owner.as_ref().map_or(&[][..], |owner| &owner.denied);
        if denied.contains(&sequence) {
            return SequenceDecision::Repeat(None);
        }
        let room = self.results.len() + denied.len() < limits.results
            && self.kept_bytes < limits.session_bytes;
        if !room {
            self.full = self.full.max(sequence);
        }
        if sequence <= self.full {
            return SequenceDecision::Refuse(Refusal::SessionFull);
        }
        SequenceDecision::Apply
    }

    fn store_result(
        &mut self,
        id: SessionId,
        sequence: u64,
        outcome: Outcome,
        digest: &mut Digest,
    ) {
        digest.add(hash::of_result(id, sequence, &outcome));
        self.kept_bytes += result_bytes(&outcome);
        let position = self.position(sequence).unwrap_or_else(|position| position);
        self.results.insert(position, (sequence, outcome));
    }

    /// Returns the position of a result, or else the one at which to insert it.
    fn position(&self, sequence: u64) -> Result<usize, usize> {
        self.results.binary_search_by_key(&sequence, |(sequence, _)| *sequence)
    }
}
