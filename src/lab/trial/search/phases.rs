//! Phases of a client, as its calls in a run without faults show them.
//!
//! A fault means something else in each phase. A cut that only delays a client while it connects
//! takes its lock away while it holds one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::program_link::is_successful;
use crate::search::record::RunRecord;
use kvraft_chaos::client::Method;
use kvraft_chaos::scenario::program::CallCondition;
use kvraft_control::call_record::CallRecord;

/// Longest lease that a fault outlasts. A longer one is revoked instead.
pub const MAX_TTL: Duration = Duration::from_secs(10);

/// Longest lease that a suite revokes. The test is held until its client's next renewal.
pub const MAX_REVOKED_TTL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Until the first response.
    Connecting,
    /// The client gets a lease, a lock or a leased key.
    Acquiring,
    /// It has a key with a lease that it means to keep.
    Holding,
    Watching,
    Writing,
    Reading,
    Releasing,
    /// It uses the native protocol, whose calls the relay does not read.
    Running,
}

kvraft_text::impl_words!(Phase: Connecting = "connecting", Acquiring = "acquiring",
    Holding = "holding", Watching = "watching", Writing = "writing", Reading = "reading",
    Releasing = "releasing", Running = "running");

/// Part of a key that the next run probably shares. Numbers and ids tend to differ.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keys {
    Any,
    Key(String),
    Prefix(String),
}

impl Keys {
    pub fn of_call(call: &CallRecord) -> Keys {
        Keys::of(call.keys.first().map_or("", String::as_str))
    }

    pub fn of(key: &str) -> Keys {
        match key.find(|c: char| !c.is_ascii_alphabetic() && !"/_.:-".contains(c)) {
            _ if key.is_empty() || key.starts_with('-') => Keys::Any,
            None => Keys::Key(key.to_owned()),
            Some(end) => {
                key[..end].rfind('/').map_or(Keys::Any, |it| Keys::Prefix(key[..=it].into()))
            }
        }
    }

    pub fn selects(&self, call: &CallRecord) -> bool {
        match self {
            Keys::Any => true,
            Keys::Key(key) => call.keys.contains(key),
            Keys::Prefix(prefix) => call.keys.iter().any(|key| key.starts_with(prefix)),
        }
    }
}

/// Calls of one method on similar keys, within one phase.
pub struct CallGroup {
    pub phase: Phase,
    pub method: Method,
    pub keys: Keys,
    /// Positions in [`ClientProfile::calls`].
    pub calls: Vec<usize>,
}

impl CallGroup {
    /// Returns true if the calls change the store, and a fault can select them.
    pub fn has_writes(&self) -> bool {
        matches!(self.phase, Phase::Acquiring | Phase::Writing | Phase::Releasing)
            && self.method.is_proposal()
            && self.method.is_selectable()
    }

    pub fn is_like(&self, other: &CallGroup) -> bool {
        (self.phase, &self.method, &self.keys) == (other.phase, &other.method, &other.keys)
    }
}

/// Time in which a client sends no request.
pub struct IdleTime {
    /// Position of the call before it.
    pub after: usize,
    /// Median of the times before requests of the same method. A single one varies with the load.
    pub usual: Duration,
}

/// Behaviour of one client in a run.
pub struct ClientProfile<'r> {
    pub name: &'r str,
    /// Successful calls in the order of their end.
    pub calls: Vec<&'r CallRecord>,
    /// The largest groups come first.
    pub groups: Vec<CallGroup>,
    pub hold: Option<Hold>,
    /// Position from which the client only cleans up.
    pub teardown: usize,
    run: &'r RunRecord,
}

/// First time that a client has a lock or a leased key. One with a short lease takes precedence.
pub struct Hold {
    /// Position of the call that acquires it.
    pub call: usize,
    pub keys: Keys,
    /// False for a plain put, which registers the client and excludes nobody.
    pub is_lock: bool,
    /// Time until the client revokes its lease, or the run ends.
    pub lasted: Duration,
    pub ttl: Duration,
    /// True if any lease that the client keeps is longer than [`MAX_TTL`].
    pub has_long_lease: bool,
}

impl<'r> ClientProfile<'r> {
    pub fn new(run: &'r RunRecord, name: &'r str) -> ClientProfile<'r> {
        let is_own = |call: &&CallRecord| call.client == name && is_successful(call);
        let calls: Vec<_> = run.calls.iter().filter(is_own).collect();
        let hold = find_hold(run, &calls);
        let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (index, call) in calls.iter().enumerate() {
            if let Some(phase) = phase_of(call, index, hold.as_ref()) {
                let group = (phase, call.method.clone(), Keys::of_call(call));
                groups.entry(group).or_default().push(index);
            }
        }
        let group = |((phase, method, keys), calls)| CallGroup { phase, method, keys, calls };
        let mut groups: Vec<_> = groups.into_iter().map(group).collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.calls.len()));
        let teardown = find_teardown(&calls);
        ClientProfile { name, calls, groups, hold, teardown, run }
    }

    /// Returns the times of more than `shortest` between two requests, from call `first` on. The
    /// first one belongs to the client's main loop: no other method is more often waited for.
    pub fn idle_times(&self, first: usize, shortest: Duration) -> Vec<IdleTime> {
        let is_request = |index: &usize| self.calls[*index].method != Method::WatchEvents;
        let requests = Vec::from_iter((first..self.calls.len()).filter(is_request));
        let mut by_next_method: BTreeMap<&Method, Vec<(Duration, usize)>> = BTreeMap::new();
        for pair in requests.windows(2) {
            let (after, next) = (pair[0], self.calls[pair[1]]);
            let time = self.run.offset(next.began_micros).saturating_sub(self.time_of(after));
            if time > shortest {
                by_next_method.entry(&next.method).or_default().push((time, after));
            }
        }
        let commonest = by_next_method.values().max_by_key(|times| times.len());
        let in_main_loop = commonest.and_then(|times| times.iter().map(|(_, after)| *after).min());
        let mut all = Vec::new();
        for mut times in by_next_method.into_values() {
            times.sort();
            let (usual, _) = times[(times.len() - 1) / 2];
            all.extend(times.into_iter().map(|(_, after)| IdleTime { after, usual }));
        }
        all.sort_by_key(|idle| (Some(idle.after) != in_main_loop, idle.after));
        all
    }

    /// Returns the time from the start of the run until the end of a call.
    pub fn time_of(&self, index: usize) -> Duration {
        self.run.offset(self.calls[index].ended_micros)
    }

    /// Returns the condition that is met when this call has ended.
    pub fn condition_after(&self, index: usize) -> CallCondition {
        condition_for(self.calls[index], &self.calls[..=index])
    }
}

/// Returns the condition that `last` meets, where `calls` are all that its client has made.
pub fn condition_for(last: &CallRecord, calls: &[&CallRecord]) -> CallCondition {
    let method = Some(last.method.clone()).filter(CallCondition::can_count);
    let counts = |call: &&&CallRecord| method.as_ref().is_none_or(|it| *it == call.method);
    let count = calls.iter().filter(counts).count() as u64;
    CallCondition { count, method, client: last.client.clone() }
}

/// Returns the leases that are meant to last. A key that is only put with a lease is a cache entry,
/// which is meant to expire.
pub fn held_leases<'c>(calls: impl IntoIterator<Item = &'c CallRecord>) -> BTreeSet<i64> {
    let holds = |call: &&CallRecord| {
        call.lease != 0
            && matches!(
                call.method,
                Method::LeaseKeepAlive | Method::Txn | Method::Lock | Method::Campaign
            )
    };
    calls.into_iter().filter(holds).map(|call| call.lease).collect()
}

/// Returns the time to live of each lease that a call has granted or renewed.
pub fn lease_ttls(run: &RunRecord) -> BTreeMap<i64, Duration> {
    let calls = run.calls.iter().filter(|call| call.ttl > 0);
    calls.map(|call| (call.lease, Duration::from_secs(call.ttl.unsigned_abs()))).collect()
}

/// Returns the position of the first deletion after the client's last work.
fn find_teardown(calls: &[&CallRecord]) -> usize {
    use Method::{LeaseKeepAlive, WatchCancel, WatchEvents};
    let is_work = |call: &&CallRecord| {
        !call.is_deletion && !matches!(call.method, LeaseKeepAlive | WatchCancel | WatchEvents)
    };
    let after_work = calls.iter().rposition(is_work).map_or(0, |index| index + 1);
    (after_work..calls.len()).find(|index| calls[*index].is_deletion).unwrap_or(calls.len())
}

fn find_hold(run: &RunRecord, calls: &[&CallRecord]) -> Option<Hold> {
    let held = held_leases(calls.iter().copied());
    let mut ttls = lease_ttls(run);
    ttls.retain(|lease, _| held.contains(lease));
    let acquisitions = calls.iter().enumerate().filter(|(_, call)| call.is_applied);
    let (index, acquired, ttl) = acquisitions
        .filter_map(|(index, call)| Some((index, *call, *ttls.get(&call.lease)?)))
        .min_by_key(|(_, _, ttl)| *ttl > MAX_TTL)?;
    let revoked =
        calls.iter().find(|it| it.lease == acquired.lease && it.method == Method::LeaseRevoke);
    let end = revoked.map_or(run.lasted, |call| run.offset(call.began_micros));
    let lasted = end.saturating_sub(run.offset(acquired.ended_micros));
    Some(Hold {
        call: index,
        keys: Keys::of_call(acquired),
        is_lock: acquired.method != Method::Put,
        lasted,
        ttl,
        has_long_lease: ttls.values().any(|ttl| *ttl > MAX_TTL),
    })
}

fn phase_of(call: &CallRecord, index: usize, hold: Option<&Hold>) -> Option<Phase> {
    Some(match call.method {
        Method::Watch | Method::WatchEvents => Phase::Watching,
        Method::WatchCancel => return None,
        Method::LeaseGrant | Method::Lock | Method::Campaign => Phase::Acquiring,
        _ if hold.is_some_and(|hold| hold.call == index) => Phase::Acquiring,
        Method::LeaseKeepAlive => Phase::Holding,
        Method::LeaseRevoke | Method::Unlock | Method::Resign => Phase::Releasing,
        _ if call.is_applied => Phase::Writing,
        _ if call.keys.is_empty() => Phase::Connecting,
        _ => Phase::Reading,
    })
}
