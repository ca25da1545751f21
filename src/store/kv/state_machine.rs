//! The state machine as the replica drives it. `apply.rs` has the application of commands.

use std::cell::Cell;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::auth::store::AuthStore;
use super::cluster_info::ClusterInfo;
use super::limits::{
    MAX_ANSWER_PAYLOAD_BYTES, SESSION_LIMITS, SMALL_QUERY_VISITS, STORED_ITEM_BYTES,
    STORED_LEASE_BYTES, SessionLimits,
};
use super::session::Sessions;
use super::store::{RevisionLog, Store};
use super::version::{
    CLUSTER_INFO_VERSION, FIRST_VERSION, LATEST_VERSION, PACED_SWEEP_VERSION,
    SESSION_EXPIRY_VERSION,
};
use super::{Answer, CancelCheck, Change, KeyValue, LeaseStatus, Query, Refusal, hash, sweep_pace};
use kvraft_types::known_bugs::EnabledBug;
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};

/// Replicated state. A clone costs O(1), so a snapshot does not block writes.
#[derive(Clone, Debug)]
pub struct StateMachine {
    pub(super) applied: LogIndex,
    pub(super) version: u16,
    pub(super) store: Store,
    pub(super) sessions: Sessions,
    pub(super) cluster_info: ClusterInfo,
    pub(super) auth: AuthStore,
    /// Version to which the log raised the machine and which this program does not know. Once it is
    /// set, the state is wrong.
    pub(super) outgrown: Option<u16>,
    pub(super) options: StateMachineOptions,
}

/// Returns the known bug of a machine's node, for the code that reads the machine.
pub fn enabled_bug(machine: &StateMachine) -> EnabledBug {
    machine.options.bugs
}

/// Settings that come from the program; none of them is replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateMachineOptions {
    /// Newest [`version`](super::version) that the program supports.
    pub supports: u16,
    /// Version of a cluster that cannot raise it, because its members may lie. All replicas must
    /// agree on it.
    pub fixed_version: u16,
    /// Limits of sessions. All replicas of a cluster must agree on them.
    pub sessions: SessionLimits,
    /// Known bugs that the simulator enables. See [`kvraft_types::known_bugs`].
    pub bugs: EnabledBug,
    /// Number of this replica, for a bug that makes replicas differ. Nothing else may use it.
    pub replica: u64,
}

impl Default for StateMachineOptions {
    fn default() -> StateMachineOptions {
        StateMachineOptions {
            supports: LATEST_VERSION,
            fixed_version: LATEST_VERSION,
            sessions: SESSION_LIMITS,
            bugs: EnabledBug::none(),
            replica: 0,
        }
    }
}

impl Default for StateMachine {
    fn default() -> StateMachine {
        StateMachine::new()
    }
}

impl StateMachine {
    /// Returns the state before the first entry of the log.
    pub fn new() -> StateMachine {
        StateMachine::with(StateMachineOptions::default())
    }

    /// Returns the initial state for a program that supports versions up to `version`.
    pub fn supporting(version: u16) -> StateMachine {
        StateMachine::with(StateMachineOptions {
            supports: version,
            ..StateMachineOptions::default()
        })
    }

    /// Returns the initial state for a program with these options.
    pub fn with(options: StateMachineOptions) -> StateMachine {
        StateMachine {
            applied: LogIndex(0),
            version: FIRST_VERSION,
            store: Store::default(),
            sessions: Sessions::with_limits(options.sessions),
            cluster_info: ClusterInfo::default(),
            auth: AuthStore::default(),
            outgrown: None,
            options,
        }
    }

    /// Skips an entry at `index` that does not concern the state machine: a leader's no-op or a
    /// configuration.
    ///
    /// # Panics
    ///
    /// If `index` is not the next one, as in [`StateMachine::apply`].
    pub fn skip(&mut self, index: LogIndex) {
        self.advance(index);
    }

    /// Sets the members, and the voters among them, as of the last entry. The replica must call
    /// this after each entry that changes them, and after the raise to [`CLUSTER_INFO_VERSION`].
    /// They follow from the log, so all replicas pass the same.
    pub fn set_members(&mut self, members: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) {
        if self.version >= CLUSTER_INFO_VERSION {
            self.cluster_info.set_members(members, voters);
        }
    }

    pub(super) fn advance(&mut self, index: LogIndex) {
        assert_eq!(
            index,
            self.applied.next(),
            "entries must be applied one after another, and the last one was {}",
            self.applied
        );
        self.applied = index;
        self.expire_sessions();
        if self.version >= PACED_SWEEP_VERSION {
            self.store.advance_deletions();
            self.store.sweep_changes(sweep_pace::PER_ENTRY);
        } else {
            self.store.sweep();
        }
    }

    pub(super) fn expire_sessions(&mut self) {
        if self.version >= SESSION_EXPIRY_VERSION {
            self.sessions.expire(self.applied);
        }
    }

    /// Answers a query from the current state. An [invalid](Query::validate) query finds nothing.
    pub fn query(&self, query: &Query) -> Answer {
        self.store.query(query, MAX_ANSWER_PAYLOAD_BYTES, &|| true)
    }

    /// Answers a query if it visits at most [`SMALL_QUERY_VISITS`] keys and its answer is not cut
    /// for size. Otherwise returns `None` and discards the work.
    pub fn query_small(&self, query: &Query) -> Option<Answer> {
        let left = Cell::new(Some(SMALL_QUERY_VISITS));
        let keep_going = || {
            left.set(left.get().and_then(|left| left.checked_sub(1)));
            left.get().is_some()
        };
        let answer = self.store.query(query, MAX_ANSWER_PAYLOAD_BYTES, &keep_going);
        (left.get().is_some() && !query.is_cut_by(&answer)).then_some(answer)
    }

    /// Answers a query with the whole range, however large. This may take seconds, so call it on a
    /// copy, and not on the thread that drives the machine.
    pub fn query_whole(&self, query: &Query, keep_going: CancelCheck) -> Answer {
        self.store.query(query, usize::MAX, keep_going)
    }

    /// Returns the store. Its versions are handles that share the stored bytes, so a list of them
    /// takes little memory.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns all changes from revision `from` on, in order, for watches. Refused if some of them
    /// were compacted.
    pub fn changes(&self, from: Revision) -> Result<impl Iterator<Item = Change> + '_, Refusal> {
        self.store.changes((from, 0))
    }

    /// Returns the key as it was before the change's revision, if it existed and is still known.
    pub fn previous(&self, change: &Change) -> Option<KeyValue> {
        self.store.previous(change)
    }

    /// Returns the state machine's version, part of the state: see [`version`](super::version).
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Returns the newest version that this program supports.
    pub fn supports(&self) -> u16 {
        self.options.supports
    }

    pub(super) fn session_limits(&self) -> SessionLimits {
        self.options.sessions
    }

    /// Returns the version to which the log raised the machine, if this program does not know it.
    /// The replica must then answer no more requests, and stop.
    pub fn outgrown(&self) -> Option<u16> {
        self.outgrown
    }

    /// Returns the revision of the key space.
    pub fn revision(&self) -> Revision {
        self.store.revision()
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> u64 {
        self.store.count() as u64
    }

    /// Returns the earliest revision that can be read or watched; zero if all can.
    pub fn compacted_revision(&self) -> Revision {
        self.store.history().map_or(Revision(0), RevisionLog::compacted)
    }

    /// True if a watch cannot begin at `revision`, because its changes may have been made before
    /// the machine kept a history.
    pub fn lacks_changes_at(&self, revision: Revision) -> bool {
        // Before there was a history, an entry made at most one revision. So a higher revision
        // comes from a bump, and has no changes.
        let may_have_changes = (2..=self.applied.0 + 1).contains(&revision.0);
        may_have_changes && self.store.history().is_some_and(|it| it.begins_after(revision))
    }

    /// Returns the revision of the last compaction, or else the one at which history begins. `None`
    /// if there is neither; zero if a client compacted at revision zero.
    pub fn last_compaction(&self) -> Option<Revision> {
        self.store.history().and_then(RevisionLog::last_compaction)
    }

    /// True if compaction left changes or versions that the next entries sweep.
    pub fn has_garbage(&self) -> bool {
        self.store.history().is_some_and(RevisionLog::has_garbage)
    }

    /// Returns the number of leases.
    pub fn leases(&self) -> u64 {
        self.store.leases().count()
    }

    /// Returns the status of a lease, without its keys.
    pub fn lease(&self, id: LeaseId) -> Option<LeaseStatus> {
        self.store.leases().get(id).map(|lease| lease.status(id))
    }

    /// Returns the status of all leases by id, without their keys.
    pub fn all_leases(&self) -> impl Iterator<Item = LeaseStatus> + '_ {
        self.leases_after(LeaseId(0))
    }

    /// Returns the status of all leases with an id above `id`, without their keys.
    pub fn leases_after(&self, id: LeaseId) -> impl Iterator<Item = LeaseStatus> + '_ {
        self.store.leases().after(id).map(|(id, lease)| lease.status(*id))
    }

    /// Returns the bytes of the keys and values of all past versions.
    pub fn past_bytes(&self) -> u64 {
        self.store.history().map_or(0, RevisionLog::bytes)
    }

    /// Returns the bytes of all past versions, plus [`STORED_ITEM_BYTES`] for each.
    pub fn past_size(&self) -> u64 {
        let past = self.store.history().map_or(0, |history| history.counts().1);
        self.past_bytes() + past * STORED_ITEM_BYTES
    }

    /// Returns the bytes of all current keys and values.
    pub fn bytes(&self) -> u64 {
        self.store.bytes()
    }

    /// Returns the stored bytes as a quota counts them: the keys and values of current and past
    /// versions, plus [`STORED_ITEM_BYTES`] for each version and [`STORED_LEASE_BYTES`] for each
    /// lease. Sessions have limits of their own. The deletions at the compacted revision do not
    /// count once the sweep is done: they remain only for watches.
    pub fn size(&self) -> u64 {
        let exempt = self.store.history().map_or(0, RevisionLog::exempt_size);
        self.present_size() + self.past_size().saturating_sub(exempt)
    }

    /// Returns the part of the size that no compaction frees.
    pub(crate) fn present_size(&self) -> u64 {
        self.bytes() + self.keys() * STORED_ITEM_BYTES + self.leases() * STORED_LEASE_BYTES
    }

    /// Returns the alarms and what the members have published.
    pub fn cluster_info(&self) -> &ClusterInfo {
        &self.cluster_info
    }

    /// Returns the number of client sessions.
    pub fn sessions(&self) -> u64 {
        self.sessions.count() as u64
    }

    /// Returns the index of the last entry that was applied or skipped; zero before the first.
    pub fn applied_index(&self) -> LogIndex {
        self.applied
    }

    /// Returns one hash of the whole replicated state, sessions included: see [`hash`]. Replicas
    /// must agree on it at the same applied index. It is zero while a deletion is
    /// [unfinished](StateMachine::is_finished), because computing it would take too long.
    pub fn state_hash(&self) -> u128 {
        if !self.is_finished() {
            return 0;
        }
        let (sessions, cluster_info) = (self.sessions.digest(), self.cluster_info.digest());
        self.sum([self.store.digest(), sessions, cluster_info, self.auth.digest()])
    }

    /// Computes the state hash from scratch, in time proportional to the state. If it differs from
    /// [`StateMachine::state_hash`] on a finished machine, this replica's memory is damaged.
    pub fn recompute_state_hash(&self) -> u128 {
        let (store, sessions) = (self.store.recompute_digest(), self.sessions.recompute_digest());
        self.sum([
            store,
            sessions,
            self.cluster_info.recompute_digest(),
            self.auth.recompute_digest(),
        ])
    }

    /// Returns a hash of the current keys alone. It is equal on every replica at the same revision,
    /// whatever was compacted.
    pub fn keys_hash(&self) -> u128 {
        self.store.keys_digest().value()
    }

    /// Returns the hash of up to `limit` keys from `start` on, as of `revision`, and the next key,
    /// if there are more. The hashes of all keys add up to [`StateMachine::keys_hash`] at that
    /// revision. Refused if the revision cannot be read.
    pub fn hash_of_keys_at(
        &self,
        revision: Revision,
        start: &Bytes,
        limit: usize,
    ) -> Result<(u128, Option<Bytes>), Refusal> {
        let mut digest = hash::Digest::default();
        let mut items = self.store.items_at(revision, start)?;
        items.by_ref().take(limit).for_each(|item| digest.add(hash::of_item_ref(item.fields())));
        Ok((digest.value(), items.next().map(|item| Bytes::copy_from_slice(item.key()))))
    }

    fn sum(&self, parts: [hash::Digest; 4]) -> u128 {
        let mut digest = hash::Digest::default();
        parts.iter().for_each(|part| digest.add(part.value()));
        digest.add(hash::of_counters(self.store.revision(), self.sessions.floor()));
        digest.add(hash::of_version(self.version));
        digest.value()
    }

    #[cfg(test)]
    pub(super) fn with_limits(sessions: SessionLimits) -> StateMachine {
        StateMachine::with(StateMachineOptions { sessions, ..StateMachineOptions::default() })
    }

    #[cfg(test)]
    pub(super) fn parts(&self) -> (&Store, &Sessions) {
        (&self.store, &self.sessions)
    }
}
