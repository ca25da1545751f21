//! Leases that a client has lost, and what it and the others did next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Finding, FindingKind, MAX_FINDINGS, had_time_to_recover, range_of};
use crate::search::phases::{Keys, MAX_TTL, held_leases, lease_ttls};
use crate::search::record::{Change, RunRecord};
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_text::units::short_duration;

/// Returns the client that has granted each lease.
fn owners(run: &RunRecord) -> BTreeMap<i64, &str> {
    let granted = run.calls.iter().filter(|call| call.method == Method::LeaseGrant && call.ttl > 0);
    granted.map(|call| (call.lease, &*call.client)).collect()
}

pub fn losses(run: &RunRecord, reference: &RunRecord) -> Vec<Finding> {
    let (owners, ttls) = (owners(run), lease_ttls(run));
    let mut all = Vec::new();
    for (lease, loss) in lost_keys(run).take(MAX_FINDINGS) {
        let Some(client) = owners.get(&lease) else { continue };
        let Change { revision, key, micros, .. } = loss;
        let text = format!("{client} lost its lease at revision {revision}, and `{key}` with it");
        all.push(Finding {
            kind: FindingKind::LeaseLost,
            text,
            suspicious: false,
            micros: *micros,
        });
        let takeover = takeover(run, &owners, client, loss);
        for write in writes_after(run, client, loss).take(1) {
            let key = range_of(write).1;
            let revision = write.revision;
            let text = format!(
                "{client} wrote `{key}` at revision {revision}, after it had lost its lease"
            );
            let micros = write.ended_micros;
            all.push(Finding {
                kind: FindingKind::WriteAfterLostLease,
                text,
                suspicious: false,
                micros,
            });
        }
        if let Some((successor, finding)) = takeover {
            all.push(finding);
            all.extend(two_holders(run, reference, client, successor, loss));
        }
        if should_have_returned(run, loss, ttls.get(&lease).copied().unwrap_or_default()) {
            all.extend(never_returned(run, reference, client, loss));
        }
    }
    all
}

/// Returns the first deletion for each lease that a client meant to keep, and lost.
pub fn lost_keys(run: &RunRecord) -> impl Iterator<Item = (i64, &Change)> {
    let held = held_leases(&run.calls);
    let deletes = |it: &CallRecord| {
        matches!(it.method, Method::DeleteRange | Method::Txn | Method::Unlock | Method::Resign)
    };
    let own = run.calls.iter().filter(|it| it.is_applied && deletes(it));
    let own: BTreeSet<i64> = own.map(|it| it.revision).collect();
    let revocations = run.calls.iter().rev().filter(|it| it.method == Method::LeaseRevoke);
    let revoked: BTreeMap<i64, u64> = revocations.map(|it| (it.lease, it.began_micros)).collect();
    let mut leases = BTreeMap::new();
    let mut reported = BTreeSet::new();
    run.changes.iter().filter_map(move |change| {
        let lease = leases.insert(&change.key, change.lease).filter(|it| *it != 0)?;
        let is_voluntary = own.contains(&change.revision)
            || revoked.get(&lease).is_some_and(|micros| *micros < change.micros);
        let is_lost = change.is_delete && !is_voluntary && held.contains(&lease);
        (is_lost && reported.insert(lease)).then_some((lease, change))
    })
}

fn is_data_write(call: &&CallRecord) -> bool {
    call.is_applied
        && call.lease == 0
        && matches!(call.method, Method::Put | Method::DeleteRange | Method::Txn)
}

/// Returns the writes that took effect after `loss`, and that `client` sent before it had a new
/// lease.
fn writes_after<'r>(
    run: &'r RunRecord,
    client: &'r str,
    loss: &'r Change,
) -> impl Iterator<Item = &'r CallRecord> {
    let later =
        || run.calls.iter().filter(move |it| it.client == client && it.revision >= loss.revision);
    let renewed = later().find(|it| it.ttl > 0).map_or(u64::MAX, |it| it.ended_micros);
    later().filter(is_data_write).filter(move |it| it.began_micros < renewed)
}

/// Returns the keys that went with the lease.
fn deleted_with<'r>(run: &'r RunRecord, loss: &Change) -> BTreeSet<&'r str> {
    let lost = run.changes.iter().filter(|it| it.revision == loss.revision);
    lost.map(|it| &*it.key).collect()
}

/// Returns the client that has got the lost key or lock next.
fn takeover<'r>(
    run: &'r RunRecord,
    owners: &BTreeMap<i64, &'r str>,
    client: &str,
    loss: &Change,
) -> Option<(&'r str, Finding)> {
    let lost = deleted_with(run, loss);
    let next = run.changes.iter().find(|it| it.revision > loss.revision && lost.contains(&*it.key));
    let created = next.and_then(|it| Some((*owners.get(&it.lease)?, &*it.key, it.micros)));
    let has_won = |it: &&CallRecord| match it.method {
        Method::Lock | Method::Campaign => lost.iter().any(|key| key.starts_with(range_of(it).1)),
        // The waiter for a lock of etcd's own libraries watches the key of its predecessor.
        Method::WatchEvents => {
            let key = range_of(it).1;
            let next = || owners.get(&next_in_queue(run, key, loss)?).copied();
            it.range_end.is_empty() && lost.contains(key) && next() == Some(&it.client)
        }
        _ => false,
    };
    let won = run.calls.iter().filter(|it| it.revision >= loss.revision).find(has_won);
    let (other, key, micros) =
        created.or(won.map(|it| (&*it.client, range_of(it).1, it.ended_micros)))?;
    let when = match Duration::from_micros(micros.saturating_sub(loss.micros)) {
        Duration::ZERO => "as soon as".to_owned(),
        time => format!("{} after", short_duration(time)),
    };
    let text = format!("{other} took over `{key}` {when} {client} had lost it with its lease");
    let micros = micros.max(loss.micros);
    (other != client).then_some((
        other,
        Finding { kind: FindingKind::Takeover, text, suspicious: false, micros },
    ))
}

/// Returns the lease of the second oldest key in a lock's directory, if `key` was the oldest until
/// `loss`. A client further back in the queue only goes on waiting.
fn next_in_queue(run: &RunRecord, key: &str, loss: &Change) -> Option<i64> {
    let directory = &key[..=key.rfind('/')?];
    let mut queue: Vec<&Change> = Vec::new();
    let earlier = run.changes.iter().take_while(|it| it.revision < loss.revision);
    for change in earlier.filter(|it| it.key.starts_with(directory)) {
        if change.is_delete {
            queue.retain(|it| it.key != change.key);
        } else if change.lease != 0 && queue.iter().all(|it| it.key != change.key) {
            queue.push(change);
        }
    }
    match queue[..] {
        [holder, next, ..] if holder.key == key => Some(next.lease),
        _ => None,
    }
}

/// Finds a write of the former holder after one of its successor, to keys that only a holder
/// writes.
fn two_holders(
    run: &RunRecord,
    reference: &RunRecord,
    client: &str,
    successor: &str,
    loss: &Change,
) -> Option<Finding> {
    let writers = |keys: &Keys| {
        let writes = reference.calls.iter().filter(is_data_write);
        let alike = writes.filter(|it| Keys::of_call(it) == *keys);
        alike.map(|it| &it.client).collect::<BTreeSet<_>>().len()
    };
    let successors = run.calls.iter().filter(|it| it.client == successor).filter(is_data_write);
    let first = successors.into_iter().find(|it| it.revision > loss.revision)?;
    let keys = Keys::of_call(first);
    let late = writes_after(run, client, loss)
        .find(|it| it.revision > first.revision && Keys::of_call(it) == keys)
        .filter(|_| writers(&keys) == 1)?;
    let text = format!(
        "{client} and {successor} both acted as the holder of `{}`: {client} wrote `{}` at \
         revision {}, after it had lost its lease and {successor} had written at revision {}",
        loss.key,
        range_of(late).1,
        late.revision,
        first.revision
    );
    Some(Finding {
        kind: FindingKind::TwoHolders,
        text,
        suspicious: true,
        micros: late.ended_micros,
    })
}

/// Returns true if a fault has caused `loss`, and the client had time to write the key again.
fn should_have_returned(run: &RunRecord, loss: &Change, ttl: Duration) -> bool {
    let ttl_micros = u64::try_from(ttl.as_micros()).unwrap_or(u64::MAX);
    // A program that is ending lets its leases expire too. A new leader starts each lease again.
    let last_fault = run.faults.iter().filter_map(|fault| Some(fault.span?.1)).max();
    let since_faults = last_fault.map_or(0, |end| loss.micros.saturating_sub(end));
    // A client learns that its long lease was revoked only at its next renewal.
    let unnoticed = if ttl > MAX_TTL { ttl_micros / 2 } else { 0 };
    since_faults / 2 <= ttl_micros
        && had_time_to_recover(run, loss.micros.saturating_add(unnoticed))
}

/// Finds a lost key that is missing at the end, although it stays in the run without faults.
fn never_returned(
    run: &RunRecord,
    reference: &RunRecord,
    client: &str,
    loss: &Change,
) -> Option<Finding> {
    // The key may contain an id that differs from run to run.
    let has_similar = |run: &RunRecord, key: &str| {
        let keys = Keys::of(key);
        let is_similar =
            |other: &str| other == key || (keys != Keys::Any && Keys::of(other) == keys);
        let similar = run.changes.iter().filter(|change| is_similar(&change.key));
        let last_changes = BTreeMap::from_iter(similar.map(|change| (&change.key, change)));
        last_changes.values().any(|change| !change.is_delete)
    };
    let is_missing = |key: &&str| {
        let last = run.changes.iter().rfind(|change| change.key == *key);
        last.is_some_and(|change| change.revision == loss.revision)
            && (!has_similar(run, key) || reference.changes.iter().any(|it| it.key == *key))
            && has_similar(reference, key)
    };
    let key = deleted_with(run, loss).into_iter().find(is_missing)?;
    let text = format!(
        "{client} lost `{key}` with its lease at revision {}, and nobody wrote that key again",
        loss.revision
    );
    let finding = Finding {
        kind: FindingKind::KeyNeverReturned,
        text,
        suspicious: true,
        micros: loss.micros,
    };
    (!run.lacks_changes).then_some(finding)
}

/// Finds keys that one client has written while they had the lease of another.
pub fn overwritten_keys(run: &RunRecord) -> Vec<Finding> {
    let owners = owners(run);
    let held = held_leases(&run.calls);
    let mut leases = BTreeMap::new();
    let overwritten = run.changes.iter().filter_map(|change| {
        let before = leases.insert(&change.key, change.lease).filter(|it| held.contains(it))?;
        let holder = owners.get(&before)?;
        let writer = owners.get(&change.lease).filter(|it| *it != holder)?;
        let Change { key, revision, micros, .. } = change;
        let text =
            format!("{writer} overwrote `{key}` at revision {revision}, while {holder} held it");
        Some(Finding {
            kind: FindingKind::HeldKeyOverwritten,
            text,
            suspicious: true,
            micros: *micros,
        })
    });
    overwritten.take(MAX_FINDINGS).collect()
}
