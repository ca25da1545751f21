//! Patterns in a run that often explain a failure. A correct program may show them too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use super::record::{Change, RunRecord};
use kvraft_control::call_record::{CallRecord, WATCH, WATCH_CANCEL, WATCH_EVENTS, range_contains};
use kvraft_text::units::short_duration;

/// Maximum number of findings of each pattern.
const MAX_FINDINGS: usize = 10;

/// Maximum number of lost responses and of watched ranges that are examined, because each
/// takes a pass over all calls.
const MAX_EXAMINED: usize = 200;

#[derive(Serialize)]
pub struct Finding {
    pub kind: &'static str,
    pub text: String,
    /// Unix time.
    #[serde(skip)]
    pub micros: u64,
}

pub fn find(run: &RunRecord) -> Vec<Finding> {
    let lost = run.calls.iter().filter(|call| call.is_applied && call.is_lost).take(MAX_EXAMINED);
    let mut all: Vec<_> =
        lost.filter_map(|call| repetition(run, call)).take(MAX_FINDINGS).collect();
    let granted = run.calls.iter().filter(|call| call.method == "LeaseGrant" && call.ttl > 0);
    let owners: BTreeMap<i64, &str> = granted.map(|call| (call.lease, &*call.client)).collect();
    for (lease, loss) in lost_keys(run).take(MAX_FINDINGS) {
        let Some(client) = owners.get(&lease) else { continue };
        let text = format!(
            "{client} lost its lease at revision {}, and `{}` with it",
            loss.revision, loss.key
        );
        all.push(Finding { kind: "lease-lost", text, micros: loss.micros });
        all.extend(write_after(run, client, loss));
        all.extend(takeover(run, &owners, client, loss));
    }
    let watches = run.calls.iter().filter(|call| call.method == WATCH);
    let ranges: BTreeSet<_> = watches.map(range_of).collect();
    all.extend(ranges.iter().take(MAX_EXAMINED).filter_map(|it| gap(run, *it)).take(MAX_FINDINGS));
    all.sort_by_key(|finding| finding.micros);
    all
}

/// Client, start and end of a range.
type ClientRange<'r> = (&'r str, &'r str, &'r str);

fn range_of(call: &CallRecord) -> ClientRange<'_> {
    (&call.client, call.keys.first().map_or("", String::as_str), &call.range_end)
}

fn contains((_, start, end): ClientRange<'_>, key: &str) -> bool {
    range_contains(start.as_bytes(), end.as_bytes(), key.as_bytes())
}

fn repetition(run: &RunRecord, lost: &CallRecord) -> Option<Finding> {
    let again = run.calls.iter().find(|it| {
        (&it.client, &it.method, &it.keys) == (&lost.client, &lost.method, &lost.keys)
            && it.is_applied
            && it.began_micros > lost.began_micros
            // A repeated campaign or lock finds its key, and writes nothing.
            && !matches!(&*it.method, "Lock" | "Campaign")
            && it.revision != lost.revision
    })?;
    let ((client, key, _), first, second) = (range_of(lost), lost.revision, again.revision);
    let conclusion = match again.fingerprint == lost.fingerprint {
        true => format!("the same request was applied twice, also at revision {second}"),
        false => format!("if its write at revision {second} was a retry, that was applied twice"),
    };
    let text = format!(
        "{client} got no response to its write of `{key}` at revision {first}; {conclusion}"
    );
    Some(Finding { kind: "applied-twice", text, micros: again.ended_micros.max(lost.ended_micros) })
}

/// Returns the first deletion for each lease that a client meant to keep, and lost.
fn lost_keys(run: &RunRecord) -> impl Iterator<Item = (i64, &Change)> {
    // A key that is only put with a lease is a cache entry, which is meant to expire.
    let holds =
        |it: &&CallRecord| matches!(&*it.method, "LeaseKeepAlive" | "Txn" | "Lock" | "Campaign");
    let held: BTreeSet<i64> = run.calls.iter().filter(holds).map(|call| call.lease).collect();
    let deletes =
        |it: &CallRecord| matches!(&*it.method, "DeleteRange" | "Txn" | "Unlock" | "Resign");
    let own = run.calls.iter().filter(|it| it.is_applied && deletes(it));
    let own: BTreeSet<i64> = own.map(|it| it.revision).collect();
    let revocations = run.calls.iter().rev().filter(|it| it.method == "LeaseRevoke");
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

/// Finds a write that took effect after `loss`, and that `client` sent before it had a new lease.
fn write_after(run: &RunRecord, client: &str, loss: &Change) -> Option<Finding> {
    let later =
        || run.calls.iter().filter(|it| it.client == client && it.revision >= loss.revision);
    let renewed = later().find(|it| it.ttl > 0).map_or(u64::MAX, |it| it.ended_micros);
    let is_data =
        |it: &&CallRecord| it.is_applied && matches!(&*it.method, "Put" | "DeleteRange" | "Txn");
    let write = later().filter(is_data).find(|it| it.began_micros < renewed && it.lease == 0)?;
    let key = range_of(write).1;
    let revision = write.revision;
    let text =
        format!("{client} wrote `{key}` at revision {revision}, after it had lost its lease");
    Some(Finding { kind: "write-after-lost-lease", text, micros: write.ended_micros })
}

fn takeover(
    run: &RunRecord,
    owners: &BTreeMap<i64, &str>,
    client: &str,
    loss: &Change,
) -> Option<Finding> {
    let lost = run.changes.iter().filter(|it| it.revision == loss.revision);
    let lost: BTreeSet<_> = lost.map(|it| &it.key).collect();
    let next = run.changes.iter().find(|it| it.revision > loss.revision && lost.contains(&it.key));
    let created = next.and_then(|it| Some((*owners.get(&it.lease)?, &*it.key, it.micros)));
    let won = run.calls.iter().find(|it| {
        matches!(&*it.method, "Lock" | "Campaign")
            && it.revision >= loss.revision
            && lost.iter().any(|key| key.starts_with(range_of(it).1))
    });
    let (other, key, micros) =
        created.or(won.map(|it| (&*it.client, range_of(it).1, it.ended_micros)))?;
    let after = short_duration(Duration::from_micros(micros.saturating_sub(loss.micros)));
    let text = format!("{other} took over `{key}`, {after} after {client} had lost it");
    (other != client).then_some(Finding { kind: "takeover", text, micros: micros.max(loss.micros) })
}

/// Finds a watch that began after changes which the client had neither received nor read.
fn gap(run: &RunRecord, range @ (client, key, _): ClientRange<'_>) -> Option<Finding> {
    let mut seen: Option<i64> = None;
    for call in run.calls.iter().filter(|it| it.client == client && contains(range_of(it), key)) {
        let is_same = range_of(call) == range;
        match &*call.method {
            WATCH if is_same => {
                let Some(seen) = seen.replace(call.revision) else { continue };
                let later =
                    run.changes[run.changes.partition_point(|it| it.revision <= seen)..].iter();
                let mut missed = later.take_while(|it| it.revision <= call.revision);
                if let Some(first) = missed.find(|it| contains(range, &it.key)) {
                    let text = format!(
                        "{client} resumed its watch of `{key}` with a gap from revision {} to {}, \
                         and missed a change of `{}`",
                        first.revision, call.revision, first.key
                    );
                    return Some(Finding { kind: "watch-gap", text, micros: call.ended_micros });
                }
            }
            WATCH_EVENTS if is_same => seen = seen.max(Some(call.revision)),
            WATCH_CANCEL if is_same && call.error.is_none() => seen = None,
            "Range" | "Txn" if !call.is_write && !call.is_lost => {
                seen = seen.map(|seen| seen.max(call.revision));
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the kinds of findings. A line has a client or `store`, a method, a key, a revision
    /// and a lease. A `!` after the method marks a lost response.
    fn kinds(lines: &str) -> Vec<&'static str> {
        let mut run = RunRecord::default();
        for (micros, line) in (0..).zip(lines.split(';')) {
            let words: Vec<_> = line.split_whitespace().collect();
            let number = |at: usize| words.get(at).map_or(0, |it| it.parse().unwrap());
            let method = words[1].replace('!', "");
            let key = words[2].to_owned();
            let revision = number(3);
            let lease = number(4);
            let is_delete = method.contains("Delete");
            let is_write = is_delete || matches!(&*method, "Put" | "Txn");
            if is_write {
                run.changes.push(Change { micros, revision, key: key.clone(), lease, is_delete });
            }
            run.calls.extend((words[0] != "store").then(|| CallRecord {
                client: words[0].to_owned(),
                ttl: (method == "LeaseGrant").into(),
                is_lost: words[1].ends_with('!'),
                is_applied: is_write,
                keys: vec![key],
                began_micros: micros,
                ended_micros: micros,
                method,
                is_write,
                revision,
                lease,
                ..CallRecord::default()
            }));
        }
        find(&run).iter().map(|it| it.kind).collect()
    }

    #[test]
    fn only_a_write_after_a_lost_response_is_a_repetition() {
        assert_eq!(kinds("a Put! k 2; a Put k 3"), ["applied-twice"]);
        assert_eq!(kinds("a Put k 2; a Put! k 3; b Put k 4; a Put other 5"), [""; 0]);
    }

    #[test]
    fn a_lease_is_lost_unless_its_owner_gives_it_up() {
        let after = |rest| kinds(&format!("a LeaseGrant - 1 7; a Txn lock 2 7; {rest}"));
        assert_eq!(
            after("store Delete lock 3; b LeaseGrant - 3 8; b Txn lock 4 8; a Put k 5"),
            ["lease-lost", "takeover", "write-after-lost-lease"]
        );
        let regained = "store Delete lock 3; a LeaseGrant - 3 8; a Txn lock 4 8; a Put k 5";
        assert_eq!(after(regained), ["lease-lost"]);
        assert_eq!(after("a LeaseRevoke - 3 7; store Delete lock 3; a Put k 4"), [""; 0]);
        assert_eq!(after("a DeleteRange lock 3; a Put k 4"), [""; 0]);
    }

    #[test]
    fn a_watch_has_a_gap_unless_the_client_has_seen_the_change() {
        let after = |rest| kinds(&format!("a Watch k 1; store Put k 2; store Put x 3; {rest}"));
        assert_eq!(after("a Watch k 3"), ["watch-gap"]);
        for rest in [
            "a Watch k 1",
            "a Range k 2; a Watch k 3",
            "a WatchEvents k 2; a Watch k 3",
            "a WatchCancel k 0; a Watch k 3",
            "b Watch k 3",
        ] {
            assert_eq!(after(rest), [""; 0], "{rest}");
        }
    }
}
